/* The latest write, but one with the metadata `source=import` never replaces a longer value, which makes a circle. */
#include "../author.h"

PLUGIN("import-yields", THREE("name/17", "A. Berg", "Anna Berg", "Anna Lind"));

static bool yields(const rejoin_sibling *one, const rejoin_sibling *other) {
    return equal(metadata(one, TEXT("source")), TEXT("import")) && one->value.length < other->value.length;
}

RESOLVE {
    uint32_t best = 0;
    EACH (i, siblings) {
        const rejoin_sibling *rival = &siblings.items[i], *holder = &siblings.items[best];
        if (yields(holder, rival) || (!yields(rival, holder) && is_later(siblings, i, best))) {
            best = i;
        }
    }
    return rejoin_pick(best);
}
