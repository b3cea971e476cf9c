//! The validator `owner-only`: each value names its owner, and only the owner may change or delete it.

const std = @import("std");
const rejoin = @import("rejoin.zig");
const validator = @import("rejoin_validator.zig");

// The exports of the contract are in there.
comptime {
    _ = rejoin;
    _ = validator;
}

pub const description: rejoin.Description = .{
    .name = .of("owner-only"),
    .version = .of("0.1.0"),
    .laws = 0,
    .samples = .of(&.{}),
    // The level. Without it, a node shows no caller, no previous value and no deletes.
    .extras = .of(&.{.{ .name = .of("validates"), .value = .of("stored") }}),
};

pub fn validate(write: validator.Write) validator.Verdict {
    // These two come from the cluster itself, so there is no caller to check.
    if (write.action == .merge or write.action == .check) return .accept;
    if (write.caller.len == 0) return .refuse("no-caller", "this bucket needs an authenticated caller");
    if (write.is_document) return .refuse("not-json", "a binary document cannot name an owner");
    if (write.previous) |previous| {
        if (!std.mem.eql(u8, textField(previous.data, "owner"), write.caller)) {
            return .refuse("not-owner", "only the owner may change this key");
        }
    }
    const next = write.next orelse return .accept; // The owner deletes the key.
    if (!std.mem.eql(u8, textField(next.data, "owner"), write.caller)) {
        return .refuse("wrong-owner", "the value must be JSON whose `owner` is the caller");
    }

    // The rest shows the other parts of a write. If you delete it, delete the fixtures named example-* too.
    const closed = textField(write.params, "closed");
    if (closed.len > 0 and std.mem.startsWith(u8, write.key, closed)) {
        return .refuse("closed", "keys with this prefix take no new values");
    }
    if (write.operation.len > 500) return .refuse("large-operation", "an operation may have 500 bytes");
    if (next.expires_at_ms) |at| {
        const keeps_expiry = if (write.previous) |previous| previous.expires_at_ms == at else false;
        if (!keeps_expiry and at < write.now_ms + 60_000) {
            return .refuse("short-life", "a new expiry must be at least a minute away");
        }
    }
    if (write.previous) |previous| {
        if (!std.mem.eql(u8, previous.content_type, next.content_type)) {
            return .refuse("content-type", "the content type may not change");
        }
        if (!std.mem.eql(u8, previous.metadata.get("origin") orelse "", next.metadata.get("origin") orelse "")) {
            return .refuse("origin", "the metadata `origin` may not change");
        }
    }
    return .accept;
}

/// Runs when the validator is bound to a bucket, and says what is wrong with the params.
pub fn checkParams(params: []const u8) ?[]const u8 {
    if (params.len == 0 or textField(params, "closed").len > 0) return null;
    return "the params must be empty, or JSON with a key prefix in the field `closed`";
}

/// A string field of a JSON object. Empty if there is no such field, or the value is not JSON.
fn textField(json: []const u8, name: []const u8) []const u8 {
    const value = std.json.parseFromSliceLeaky(std.json.Value, rejoin.allocator, json, .{}) catch return "";
    if (value != .object) return "";
    const field = value.object.get(name) orelse return "";
    return if (field == .string) field.string else "";
}
