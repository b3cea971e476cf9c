//! The highest reading; of five or more the very highest is dropped as an outlier, of fewer it is not.

const author = @import("root");

pub const name = "trimmed-maximum";
pub const samples = [_]author.Sample{
    .of("sensor/4", &.{ "212", "215", "209" }),
};

pub fn resolve(_: []const u8, siblings: []const author.Sibling) ?[]const u8 {
    var highest: u64 = 0;
    var second: u64 = 0;
    for (siblings) |sibling| {
        const reading = author.parseNumber(sibling.bytes()) orelse return null;
        second = @max(second, @min(highest, reading));
        highest = @max(highest, reading);
    }
    return author.decimal(if (siblings.len >= 5) second else highest);
}
