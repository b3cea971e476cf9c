//! The highest score, halved for each full week of age; every merge forgets the part of a week.

const author = @import("root");

pub const name = "decaying-score";
pub const samples = [_]author.Sample{
    .of("trend/rust", &.{ "800", "640", "910" }),
};

const week_ms = 7 * 24 * 60 * 60 * 1000;

pub fn resolve(_: []const u8, siblings: []const author.Sibling) ?[]const u8 {
    var now: u64 = 0;
    for (siblings) |sibling| now = @max(now, sibling.written_at_ms);
    var best: u64 = 0;
    for (siblings) |sibling| {
        const score = author.parseNumber(sibling.bytes()) orelse return null;
        const weeks: u6 = @min((now - sibling.written_at_ms) / week_ms, 63);
        best = @max(best, score >> weeks);
    }
    return author.decimal(best);
}
