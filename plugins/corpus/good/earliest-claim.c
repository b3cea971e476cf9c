/* The earliest write, picked so that it keeps its own time. */
#include "../author.h"

PLUGIN("earliest-claim", THREE("seat/14c", "anna", "bert", "carl"));

RESOLVE {
    uint32_t first = 0;
    EACH (i, siblings) {
        if (is_later(siblings, first, i)) {
            first = i;
        }
    }
    return rejoin_pick(first);
}
