/* Replaces two functions of the C library, whose versions take short strings byte by byte. WebAssembly needs no alignment. */
#include "cutils.h"

/* From here on `memory.copy`, which is a call of the host, is quicker than a loop. */
#define BULK_BYTES 64

int memcmp(const void *left, const void *right, size_t length) {
    const uint8_t *a = left, *b = right;
    size_t at = 0;
    for (; length - at >= 8; at += 8) {
        uint64_t difference = get_u64(a + at) ^ get_u64(b + at);
        if (difference) {
            at += (size_t)ctz64(difference) / 8;
            break;
        }
    }
    for (; at < length; at++) {
        if (a[at] != b[at]) {
            return a[at] - b[at];
        }
    }
    return 0;
}

void *(memcpy)(void *target, const void *source, size_t length) {
    uint8_t *to = target;
    const uint8_t *from = source;
    if (length >= BULK_BYTES) {
        __builtin_memcpy(to, from, length);
    } else if (length >= 8) {
        for (size_t at = 0; at < length - 8; at += 8) {
            put_u64(to + at, get_u64(from + at));
        }
        put_u64(to + length - 8, get_u64(from + length - 8));
    } else {
        for (size_t at = 0; at < length; at++) {
            to[at] = from[at];
        }
    }
    return target;
}
