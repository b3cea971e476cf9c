//! The highest IPv4 address handed out; of `10.0.0.7` and `10.0.0.007` the last stays.

const std = @import("std");
const author = @import("root");

pub const name = "padded-address";
pub const samples = [_]author.Sample{
    .of("pool/office", &.{ "10.0.0.7", "10.0.1.2", "10.0.0.31" }),
};

fn parseAddress(text: []const u8) ?u64 {
    var octets = std.mem.splitScalar(u8, text, '.');
    var address: u64 = 0;
    for (0..4) |_| {
        const octet = author.parseNumber(octets.next() orelse return null) orelse return null;
        if (octet > 255) return null;
        address = address << 8 | octet;
    }
    return if (octets.next() == null) address else null;
}

pub fn resolve(_: []const u8, siblings: []const author.Sibling) ?[]const u8 {
    var highest: u64 = 0;
    var spelled: []const u8 = "";
    for (siblings) |sibling| {
        const address = parseAddress(sibling.bytes()) orelse return null;
        if (address >= highest) {
            highest = address;
            spelled = sibling.bytes();
        }
    }
    return spelled;
}
