//! The greatest offset as a varint; the answer has the five bytes of a 32-bit one and traps from 2^35 on.

const author = @import("root");

pub const name = "five-byte-varint";
pub const samples = [_]author.Sample{
    .of("offset/orders", &.{ "\x96\x01", "\x2a", "\xac\x02" }),
};

fn decode(bytes: []const u8) ?u64 {
    if (bytes.len == 0 or bytes.len > 9) return null;
    var number: u64 = 0;
    for (bytes, 0..) |byte, i| {
        if ((byte < 0x80) != (i == bytes.len - 1)) return null;
        number |= @as(u64, byte & 0x7f) << @intCast(7 * i);
    }
    return number;
}

pub fn resolve(_: []const u8, siblings: []const author.Sibling) ?[]const u8 {
    var offset: u64 = 0;
    for (siblings) |sibling| offset = @max(offset, decode(sibling.bytes()) orelse return null);
    const encoded = author.zeroes(5);
    var last: usize = 0;
    while (offset >= 0x80) : (last += 1) {
        encoded[last] = @truncate(offset | 0x80);
        offset >>= 7;
    }
    encoded[last] = @truncate(offset);
    return encoded[0 .. last + 1];
}
