/* The latest write, by a difference of times in 32 bits, whose sign turns after 25 days. */
#include "../author.h"

PLUGIN("truncated-clock", THREE("address/anna", "1 Mill Lane", "22 High Street", "5 Park Road"));

RESOLVE {
    uint32_t best = 0;
    EACH (i, siblings) {
        int32_t ahead_ms = TIME(i) - TIME(best);
        if (ahead_ms > 0 || (ahead_ms == 0 && is_greater(siblings, i, best))) {
            best = i;
        }
    }
    return rejoin_pick(best);
}
