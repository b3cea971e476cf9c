/* A set in which `-item` removes `item` for good. */
#include "../author.h"

PLUGIN("lasting-tombstones", THREE("cart/anna", "bread\nmilk", "-milk", "eggs\nmilk"));

RESOLVE {
    list all = union_of(siblings), removed = {0};
    EACH (i, all) {
        if (all.items[i].bytes[0] == '-') {
            push(&removed, skip(all.items[i], 1));
        }
    }
    EACH (i, all) {
        if (all.items[i].bytes[0] == '-' || !contains(removed, all.items[i])) {
            write_line(all.items[i]);
        }
    }
    return merged();
}
