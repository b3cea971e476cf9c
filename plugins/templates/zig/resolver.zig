//! The resolver `stock-count`, for a bucket with edits. Its documents look like this:
//!
//!     {"items": [{"id": "tea", "qty": 2}, {"id": "jam", "qty": 1}], "minimum": 5, "total": 3}
//!
//! The node merges concurrent saves by the layout, asks `resolve` about `minimum`, and lets `finish` compute the total.
//!
//! Invariant: `finish` leaves a finished document unchanged, and the order of the siblings never matters to `resolve`.

const std = @import("std");
const rejoin = @import("rejoin.zig");

// The exports of the contract are in there.
comptime {
    _ = rejoin;
}

/// Items are matched by `id`, and changes of a `qty` add up. Under `latest` and `whole`, the later save wins.
const layout =
    \\{
    \\  "fields": {
    \\    "items": {"by": "id", "items": {"fields": {"qty": "sum"}, "others": "latest"}},
    \\    "minimum": "single",
    \\    "total": "whole"
    \\  },
    \\  "others": "latest"
    \\}
;

/// Returns the document to store, or the reason for refusing the save. An error refuses it too.
pub fn finish(save: rejoin.Save) !rejoin.Finished {
    var document = try parse(save.merged);
    const items = document.object.get("items") orelse .null;
    var total: i64 = 0;
    if (items == .array) for (items.array.items) |item| {
        total += quantity(item, "qty") orelse return .refuse("each item needs a qty, a whole number from 0 to 9999");
    };
    try document.object.put(rejoin.allocator, "total", .{ .integer = total });
    return .store(try std.json.Stringify.valueAlloc(rejoin.allocator, document, .{}));
}

/// If two writers change `minimum`, the higher one wins. The node asks only about conflicts that the layout
/// leaves open, and takes only those fields from the answer.
pub fn resolve(key: []const u8, siblings: []const rejoin.Sibling, _: ?[]const u8, params: []const u8) rejoin.Resolution {
    _ = .{ key, params };
    var highest: u32 = 0;
    for (siblings) |each| {
        const minimum = quantity(parse(each.value.slice()) catch .null, "minimum");
        highest = @max(highest, minimum orelse return .keepSiblings("stock-count merges only a minimum from 0 to 9999"));
    }
    return .merged(std.json.Stringify.valueAlloc(rejoin.allocator, .{ .minimum = highest }, .{}) catch @trap());
}

/// Numbers stay text, so that none is rounded.
fn parse(json: []const u8) !std.json.Value {
    return std.json.parseFromSliceLeaky(std.json.Value, rejoin.allocator, json, .{ .parse_numbers = false });
}

/// The field's value, if it is a whole number from 0 to 9999.
fn quantity(value: std.json.Value, name: []const u8) ?u32 {
    if (value != .object) return null;
    const field = value.object.get(name) orelse return null;
    if (field != .number_string) return null;
    const number = std.fmt.parseInt(u32, field.number_string, 10) catch return null;
    return if (number <= 9999) number else null;
}

pub const description: rejoin.Description = .{
    .name = .of("stock-count"),
    .version = .of("0.1.0"),
    .laws = rejoin.commutative | rejoin.associative | rejoin.idempotent,
    // The law check starts from these siblings.
    .samples = .of(&.{.{
        .key = .of("shop"),
        .siblings = .of(&.{ sibling("{\"minimum\":12}"), sibling("{\"minimum\":5}") }),
        .params = .of(""),
    }}),
    .extras = .of(&.{.{ .name = .of("fields"), .value = .of(layout) }}),
};

fn sibling(value: []const u8) rejoin.Sibling {
    return .{
        .value = .of(value),
        .content_type = .of("application/json"),
        .metadata = .of(&.{}),
        .written_at_ms = 1_700_000_000_000,
        .extras = .of(&.{}),
    };
}

/// A message if the params are not good.
pub fn checkParams(params: []const u8) ?[]const u8 {
    return if (params.len == 0) null else "stock-count takes no params; bind the bucket with empty params";
}
