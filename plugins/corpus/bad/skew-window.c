/* The latest write, but within 250 ms the greater value; being close in time is not transitive. */
#include "../author.h"

PLUGIN("skew-window", THREE("theme/anna", "light", "dark", "system"));

enum { SKEW_MS = 250 };

RESOLVE {
    uint32_t best = latest(siblings);
    uint64_t now = TIME(best);
    EACH (i, siblings) {
        if (now - TIME(i) <= SKEW_MS && is_greater(siblings, i, best)) {
            best = i;
        }
    }
    return rejoin_pick(best);
}
