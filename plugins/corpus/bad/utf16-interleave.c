/* The union of tags in the order of JavaScript's `sort`; the lists that it interleaves are sorted by their bytes instead. */
#include "../author.h"

PLUGIN("utf16-interleave", THREE("tags/9", "beach\nsummer", "family", "café\nsummer"));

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
    list all = {0};
    EACH (i, siblings) {
        list next = set_of(lines_in(VALUE(i))), both = {0};
        uint32_t a = 0, b = 0;
        while (a < all.length || b < next.length) {
            int order = a == all.length ? 1 : b == next.length ? -1 : by_utf16(all.items[a], next.items[b]);
            push(&both, order <= 0 ? all.items[a] : next.items[b]);
            a += order <= 0;
            b += order >= 0;
        }
        all = both;
    }
    return merged_lines(all);
}
