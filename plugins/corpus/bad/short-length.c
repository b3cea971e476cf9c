/* The longest transcript; the best length so far is kept in 16 bits and wraps at 64 KiB. */
#include "../author.h"

PLUGIN("short-length", THREE("call/81", "Hello.", "Hello. Who is there?", "Hello. Who"));

RESOLVE {
    uint32_t best = 0;
    uint16_t best_length = 0;
    EACH (i, siblings) {
        if (VALUE(i).length > best_length || (VALUE(i).length == best_length && is_greater(siblings, i, best))) {
            best = i;
            best_length = VALUE(i).length;
        }
    }
    return rejoin_pick(best);
}
