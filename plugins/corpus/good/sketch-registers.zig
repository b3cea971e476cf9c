//! HyperLogLog sketches of one size: the greatest of each register of four bits.

const author = @import("root");

pub const name = "sketch-registers";
pub const samples = [_]author.Sample{
    .of("uniques/home", &.{ "\x10\x03\x21\x00", "\x02\x11\x20\x04", "\x30\x00\x12\x01" }),
};

pub fn resolve(_: []const u8, siblings: []const author.Sibling) ?[]const u8 {
    const sketch = author.zeroes(siblings[0].bytes().len);
    for (siblings) |sibling| {
        if (sibling.bytes().len != sketch.len) return null;
        for (sketch, sibling.bytes()) |*ours, theirs| {
            ours.* = @max(ours.* & 0xf0, theirs & 0xf0) | @max(ours.* & 0x0f, theirs & 0x0f);
        }
    }
    return sketch;
}
