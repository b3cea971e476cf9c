//! Makes the exports of a validator from the plugin's function `validate`. Holds no policy.

const std = @import("std");
const rejoin = @import("rejoin.zig");
const plugin = @import("validator.zig");

pub const Write = struct {
    key: []const u8,
    action: Action,
    /// The client's name. Empty without authentication, and for a merge or a check.
    caller: []const u8,
    /// What a get will return after the write. Absent for a delete.
    next: ?Value,
    /// What a get returns now. Absent for a new key, a merge or a check.
    previous: ?Value,
    /// The operation on a data type. Empty for the other actions.
    operation: []const u8,
    /// The time of the write, in milliseconds since 1970.
    now_ms: u64,
    /// Whether the values and the operation are binary documents, such as those of Yjs.
    is_document: bool,
    params: []const u8,
};

pub const Action = enum { put, delete, apply, merge, check };

pub const Value = struct {
    data: []const u8,
    content_type: []const u8,
    metadata: @FieldType(Metadata, "map"),
    /// Null if the value never expires.
    expires_at_ms: ?u64,
};

const Metadata = std.json.ArrayHashMap([]const u8);

/// `result<_, refusal>`.
pub const Verdict = extern struct {
    is_refused: u8,
    code: rejoin.Bytes,
    message: rejoin.Bytes,

    pub const accept: Verdict = .{ .is_refused = 0, .code = .of(""), .message = .of("") };

    /// The code is for programs, and the message for people.
    pub fn refuse(code: []const u8, message: []const u8) Verdict {
        return .{ .is_refused = 1, .code = .of(code), .message = .of(message) };
    }
};

fn readNumber(extras: []const rejoin.Pair, name: []const u8) ?u64 {
    return std.fmt.parseInt(u64, rejoin.find(extras, name) orelse return null, 10) catch @trap();
}

fn readValue(extras: []const rejoin.Pair, comptime prefix: []const u8, data: []const u8) Value {
    const json = rejoin.find(extras, prefix ++ "metadata") orelse "{}";
    const metadata = std.json.parseFromSliceLeaky(Metadata, rejoin.allocator, json, .{}) catch @trap();
    return .{
        .data = data,
        .content_type = rejoin.find(extras, prefix ++ "content-type") orelse "",
        .metadata = metadata.map,
        .expires_at_ms = readNumber(extras, prefix ++ "expires-at-ms"),
    };
}

var verdict: Verdict = undefined;

export fn @"cm32p2|rejoin:plugin/validator@1|validate"(
    key: [*]const u8,
    key_length: u32,
    value: [*]const u8,
    value_length: u32,
    // The other fields of the incoming sibling, which the extras repeat.
    _: u32,
    _: u32,
    _: u32,
    _: u32,
    _: u64,
    _: u32,
    _: u32,
    extras_list: [*]const rejoin.Pair,
    extras_length: u32,
    params: [*]const u8,
    params_length: u32,
) *const Verdict {
    const extras = extras_list[0..extras_length];
    const action = std.meta.stringToEnum(Action, rejoin.find(extras, "action") orelse "put") orelse @trap();
    verdict = plugin.validate(.{
        .key = key[0..key_length],
        .action = action,
        .caller = rejoin.find(extras, "caller") orelse "",
        .next = if (action == .delete) null else readValue(extras, "", value[0..value_length]),
        .previous = if (rejoin.find(extras, "previous")) |data| readValue(extras, "previous-", data) else null,
        .operation = rejoin.find(extras, "operation") orelse "",
        .now_ms = readNumber(extras, "now-ms") orelse 0,
        .is_document = rejoin.find(extras, "document") != null,
        .params = params[0..params_length],
    });
    return &verdict;
}
