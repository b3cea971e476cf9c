/* The best rate `hits/tries`, compared by cross products, which overflow when counts reach billions. */
#include "../author.h"

PLUGIN("cross-multiplied", THREE("rate/cache", "45/50", "700/1000", "19/20"));

RESOLVE {
    uint32_t best = 0;
    uint64_t best_hits = 0, best_tries = 1;
    EACH (i, siblings) {
        int64_t hits, tries;
        if (!parse_number(before(VALUE(i), '/'), &hits) || !parse_number(after(VALUE(i), '/'), &tries) || tries == 0) {
            return keep();
        }
        uint64_t ours = hits * best_tries, theirs = best_hits * tries;
        if (ours > theirs || (ours == theirs && is_greater(siblings, i, best))) {
            best = i;
            best_hits = hits;
            best_tries = tries;
        }
    }
    return rejoin_pick(best);
}
