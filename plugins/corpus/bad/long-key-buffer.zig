//! The greatest number, or the least under `min.` in any case; a key beyond 96 bytes overruns its buffer.

const std = @import("std");
const author = @import("root");

pub const name = "long-key-buffer";
pub const samples = [_]author.Sample{
    .of("max.latency", &.{ "120", "95", "240" }),
    .of("Min.latency", &.{ "12", "9" }),
};

pub fn resolve(key: []const u8, siblings: []const author.Sibling) ?[]const u8 {
    var buffer: [96]u8 = undefined;
    for (key, 0..) |byte, i| buffer[i] = std.ascii.toLower(byte);
    const wants_least = std.mem.startsWith(u8, buffer[0..key.len], "min.");
    var best: u64 = if (wants_least) std.math.maxInt(u64) else 0;
    for (siblings) |sibling| {
        const number = author.parseNumber(sibling.bytes()) orelse return null;
        best = if (wants_least) @min(best, number) else @max(best, number);
    }
    return author.decimal(best);
}
