/* The union of paths, compared without their percent escapes; the spelling that is met first stays. */
#include "../author.h"

PLUGIN("percent-escapes", THREE("bookmarks/anna", "/docs/intro\n/shop", "/files/my%20notes", "/blog\n/shop"));

static int hex_digit(uint8_t byte) {
    if (byte >= '0' && byte <= '9') {
        return byte - '0';
    }
    byte |= 0x20;
    return byte >= 'a' && byte <= 'f' ? byte - 'a' + 10 : -1;
}

static text decode(text path) {
    uint8_t *plain = rejoin_allocate(1, path.length);
    uint32_t length = 0;
    EACH (i, path) {
        const uint8_t *at = path.bytes + i;
        if (*at == '%' && i + 2 < path.length && hex_digit(at[1]) >= 0 && hex_digit(at[2]) >= 0) {
            plain[length++] = hex_digit(at[1]) * 16 + hex_digit(at[2]);
            i += 2;
        } else {
            plain[length++] = *at;
        }
    }
    return (text){plain, length};
}

RESOLVE {
    list all = lines_of(siblings), seen = {0}, kept = {0};
    EACH (i, all) {
        text plain = decode(all.items[i]);
        if (!contains(seen, plain)) {
            push(&seen, plain);
            push(&kept, all.items[i]);
        }
    }
    return merged_lines(set_of(kept));
}
