/* The latest write, but those with the metadata `role=operator` go before all others. */
#include "../author.h"

PLUGIN("operator-first", THREE("banner/home", "Welcome", "Closed today", "Open again"));

static bool is_operator(const rejoin_sibling *sibling) {
    return equal(metadata(sibling, TEXT("role")), TEXT("operator"));
}

RESOLVE {
    uint32_t best = 0;
    EACH (i, siblings) {
        int lead = is_operator(&siblings.items[i]) - is_operator(&siblings.items[best]);
        if (lead > 0 || (lead == 0 && is_later(siblings, i, best))) {
            best = i;
        }
    }
    return rejoin_pick(best);
}
