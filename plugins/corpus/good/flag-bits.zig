//! Every bit that is set in a sibling, without zero bytes at the end.

const author = @import("root");

pub const name = "flag-bits";
pub const samples = [_]author.Sample{
    .of("flags/anna", &.{ "\x01\x10", "\x04", "\x01\x00\x80" }),
};

pub fn resolve(_: []const u8, siblings: []const author.Sibling) ?[]const u8 {
    var length: usize = 0;
    for (siblings) |sibling| length = @max(length, sibling.bytes().len);
    const bits = author.zeroes(length);
    for (siblings) |sibling| {
        for (sibling.bytes(), 0..) |byte, i| bits[i] |= byte;
    }
    while (length > 0 and bits[length - 1] == 0) length -= 1;
    return bits[0..length];
}
