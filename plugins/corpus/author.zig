//! What an author of resolvers in Zig has at hand: the canonical ABI, memory and numbers.
//!
//! This is the root of each build. The resolver is the module `plugin` and defines `name`, `samples` and
//! `resolve`, whose answer is the merged value, or null to keep the siblings. All claim all laws.
//!
//! Invariant: a call lives in an instance of its own, so memory is handed out and never taken back.

const std = @import("std");
const plugin = @import("plugin");

pub const panic = std.debug.no_panic;

fn List(comptime Item: type) type {
    return extern struct {
        items: [*]const Item,
        length: u32,

        fn of(items: []const Item) @This() {
            return .{ .items = items.ptr, .length = items.len };
        }
    };
}

pub const Sibling = extern struct {
    value: List(u8),
    content_type: List(u8) = .of(""),
    metadata: [2]u32 = .{ 0, 0 },
    written_at_ms: u64,
    extras: [2]u32 = .{ 0, 0 },

    pub fn bytes(self: Sibling) []const u8 {
        return self.value.items[0..self.value.length];
    }
};

pub const Sample = extern struct {
    key: List(u8),
    siblings: List(Sibling),
    params: List(u8) = .of(""),

    /// The siblings are written one second after each other.
    pub fn of(comptime key: []const u8, comptime values: []const []const u8) Sample {
        var siblings: [values.len]Sibling = undefined;
        for (&siblings, values, 1..) |*sibling, value, second| {
            sibling.* = .{ .value = .of(value), .written_at_ms = 1_700_000_000_000 + @as(u64, 1000 * second) };
        }
        const constant = siblings;
        return .{ .key = .of(key), .siblings = .of(&constant) };
    }
};

pub fn zeroes(length: usize) []u8 {
    const bytes = cm32p2_realloc(0, 0, 1, length)[0..length];
    @memset(bytes, 0);
    return bytes;
}

/// One to eighteen decimal digits, without a sign.
pub fn parseNumber(digits: []const u8) ?u64 {
    if (digits.len == 0 or digits.len > 18) return null;
    var number: u64 = 0;
    for (digits) |digit| {
        if (!std.ascii.isDigit(digit)) return null;
        number = number *% 10 + (digit - '0');
    }
    return number;
}

pub fn decimal(number: u64) []const u8 {
    const digits = zeroes(20);
    var first = digits.len;
    var rest = number;
    while (true) {
        first -= 1;
        digits[first] = @intCast('0' + rest % 10);
        rest /= 10;
        if (rest == 0) return digits[first..];
    }
}

const Description = extern struct {
    name: List(u8),
    version: List(u8) = .of("1.0.0"),
    laws: u8 = 0b111,
    samples: List(Sample),
    extras: [2]u32 = .{ 0, 0 },
};

/// A `resolution` or a `result<_, string>`.
const Variant = extern struct { tag: u8, bytes: List(u8) };
const merged = 0;
const keep_siblings = 3;

const description: Description = .{ .name = .of(plugin.name), .samples = .of(&plugin.samples) };
var answer: Variant = undefined;
var heap_end: usize = 0;

/// The host knows the sizes of the arguments, so it never asks to grow.
export fn cm32p2_realloc(_: u32, _: u32, alignment: usize, size: usize) [*]u8 {
    const page_bytes = 65536;
    if (heap_end == 0) heap_end = @wasmMemorySize(0) * page_bytes;
    const start = (heap_end + alignment - 1) & ~(alignment - 1);
    heap_end = start + size;
    const missing = (heap_end / page_bytes + 1) -| @wasmMemorySize(0);
    if (missing > 0 and @wasmMemoryGrow(0, missing) < 0) @trap();
    return @ptrFromInt(start);
}

export fn @"cm32p2|rejoin:plugin/about@1|describe"() *const Description {
    return &description;
}

export fn @"cm32p2|rejoin:plugin/about@1|check-params"(_: u32, length: u32) *const Variant {
    answer = .{ .tag = @intFromBool(length != 0), .bytes = .of("it takes no params") };
    return &answer;
}

export fn @"cm32p2|rejoin:plugin/resolver@1|resolve"(
    key: [*]const u8,
    key_length: u32,
    siblings: [*]const Sibling,
    count: u32,
    _: u32,
    _: u32,
    _: u32,
    _: u32,
) *const Variant {
    answer = if (plugin.resolve(key[0..key_length], siblings[0..count])) |value|
        .{ .tag = merged, .bytes = .of(value) }
    else
        .{ .tag = keep_siblings, .bytes = .of("there is no rule for these") };
    return &answer;
}
