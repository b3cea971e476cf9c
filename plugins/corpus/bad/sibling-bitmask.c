/* The rights that all siblings grant, with a bit for each sibling; the 33rd shares the bit of the first. */
#include "../author.h"

PLUGIN("sibling-bitmask", THREE("acl/report", "read\nwrite", "read\nshare\nwrite", "read"));

RESOLVE {
    list rights = union_of(siblings);
    EACH (r, rights) {
        uint32_t asked = 0, granted = 0;
        EACH (i, siblings) {
            uint32_t bit = 1u << (i & 31);
            asked |= bit;
            if (contains(lines_in(VALUE(i)), rights.items[r])) {
                granted |= bit;
            }
        }
        if (granted == asked) {
            write_line(rights.items[r]);
        }
    }
    return merged();
}
