//! The resolver `line-union`: the union of the lines of all siblings, sorted, each once.
//! If the bucket retains ancestors, a line that one sibling has removed stays removed.
//!
//! Invariant: the answer depends on the values alone, never on the order of the siblings.

const std = @import("std");
const rejoin = @import("rejoin.zig");

// The exports of the contract are in there.
comptime {
    _ = rejoin;
}

pub const description: rejoin.Description = .{
    .name = .of("line-union"),
    .version = .of("0.1.0"),
    .laws = rejoin.commutative | rejoin.associative | rejoin.idempotent,
    // Calls that the server tries the laws on, in canonical order: by value.
    .samples = .of(&.{
        .{ .key = .of("list"), .siblings = .of(&.{ sibling("apple\npear"), sibling("pear\nplum") }), .params = .of("") },
        .{ .key = .of("list"), .siblings = .of(&.{ sibling(""), sibling("apple"), sibling("quince") }), .params = .of("") },
    }),
    // Asks for the ancestor. Remove it if your rule does not use one.
    .extras = .of(&.{.{ .name = .of("three-way"), .value = .of("") }}),
};

fn sibling(value: []const u8) rejoin.Sibling {
    return .{
        .value = .of(value),
        .content_type = .of("text/plain"),
        .metadata = .of(&.{}),
        .written_at_ms = 1_700_000_000_000,
        .extras = .of(&.{}),
    };
}

/// A message if the params are not good.
pub fn checkParams(params: []const u8) ?[]const u8 {
    return if (params.len == 0) null else "line-union takes no params; bind the bucket with empty params";
}

pub fn resolve(key: []const u8, siblings: []const rejoin.Sibling, ancestor: ?[]const u8, params: []const u8) rejoin.Resolution {
    _ = key;
    _ = params;
    return .merged(merge(siblings, ancestor orelse "") catch @trap());
}

/// The rule itself.
fn merge(siblings: []const rejoin.Sibling, ancestor: []const u8) ![]const u8 {
    const old = try split(ancestor);
    var lines: std.ArrayList([]const u8) = .empty;
    var removed: std.BufSet = .init(rejoin.allocator);
    for (siblings) |each| {
        const own = try split(each.value.slice());
        try lines.appendSlice(rejoin.allocator, own);
        if (old.len == 0) continue;
        var kept: std.BufSet = .init(rejoin.allocator);
        for (own) |line| try kept.insert(line);
        for (old) |line| if (!kept.contains(line)) try removed.insert(line);
    }
    // A sort without worst cases: fuel is bounded.
    std.sort.heap([]const u8, lines.items, {}, before);
    var merged: std.ArrayList(u8) = .empty;
    for (lines.items, 0..) |line, i| {
        if (i > 0 and std.mem.eql(u8, line, lines.items[i - 1])) continue;
        if (removed.contains(line)) continue;
        if (merged.items.len > 0) try merged.append(rejoin.allocator, '\n');
        try merged.appendSlice(rejoin.allocator, line);
    }
    return merged.items;
}

/// An empty line is no line, so an empty value is an empty list.
fn split(value: []const u8) ![]const []const u8 {
    var lines: std.ArrayList([]const u8) = .empty;
    var rest = std.mem.tokenizeScalar(u8, value, '\n');
    while (rest.next()) |line| try lines.append(rejoin.allocator, line);
    return lines.items;
}

fn before(_: void, a: []const u8, b: []const u8) bool {
    return std.mem.lessThan(u8, a, b);
}
