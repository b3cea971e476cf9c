//! The longest period that serves every wish: the greatest common divisor.

const author = @import("root");

pub const name = "common-period";
pub const samples = [_]author.Sample{
    .of("poll/feed", &.{ "60", "90", "3600" }),
};

pub fn resolve(_: []const u8, siblings: []const author.Sibling) ?[]const u8 {
    var period: u64 = 0;
    for (siblings) |sibling| {
        var wish = author.parseNumber(sibling.bytes()) orelse return null;
        while (wish != 0) {
            const rest = period % wish;
            period = wish;
            wish = rest;
        }
    }
    return author.decimal(period);
}
