/* A value that three writers agree on, or else the latest; a merge turns several votes into one. */
#include "../author.h"

PLUGIN("quorum-of-equals", THREE("leader/eu", "node-a", "node-b", "node-c"));

enum { QUORUM = 3 };

RESOLVE {
    int32_t best = -1;
    EACH (i, siblings) {
        uint32_t votes = 0;
        EACH (j, siblings) {
            votes += equal(VALUE(i), VALUE(j));
        }
        if (votes >= QUORUM && (best < 0 || is_later(siblings, i, best))) {
            best = i;
        }
    }
    return rejoin_pick(best < 0 ? latest(siblings) : (uint32_t)best);
}
