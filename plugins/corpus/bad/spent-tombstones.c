/* A set in which `-item` removes `item`; a removal that has met its item is dropped, so the item can return. */
#include "../author.h"

PLUGIN("spent-tombstones", THREE("cart/anna", "bread\nmilk", "-tea\nmilk", "eggs"));

RESOLVE {
    list all = union_of(siblings), removed = {0};
    EACH (i, all) {
        if (all.items[i].bytes[0] == '-') {
            push(&removed, skip(all.items[i], 1));
        }
    }
    EACH (i, all) {
        text line = all.items[i];
        bool is_spent = line.bytes[0] == '-' ? contains(all, skip(line, 1)) : contains(removed, line);
        if (!is_spent) {
            write_line(line);
        }
    }
    return merged();
}
