/* The union of tags in the order of JavaScript's `sort`. */
#include "../author.h"

PLUGIN("utf16-sorted", THREE("tags/9", "beach\nsummer", "family", "café\nsummer"));

/* In UTF-16, the surrogates of U+10000 and above come before U+E000 to U+FFFF. */
static int weight(uint8_t byte) {
    return byte == 0xee || byte == 0xef ? byte + 0x100 : byte;
}

static int by_utf16(text a, text b) {
    for (uint32_t i = 0; i < a.length && i < b.length; i++) {
        if (a.bytes[i] != b.bytes[i]) {
            return weight(a.bytes[i]) - weight(b.bytes[i]);
        }
    }
    return (a.length > b.length) - (a.length < b.length);
}

RESOLVE {
    list all = union_of(siblings);
    sort_by(all, by_utf16);
    return merged_lines(all);
}
