/* The latest write, then the greatest; large values of one time and one length are taken for a retry. */
#include "../author.h"

PLUGIN("large-tie", THREE("page/home", "<h1>Hello</h1>", "<h1>Welcome</h1>", "<h1>Welcome back</h1>"));

enum { COMPARED_BYTES_MAX = 2048 };

RESOLVE {
    uint32_t best = 0;
    EACH (i, siblings) {
        bool is_retry =
            TIME(i) == TIME(best) && VALUE(i).length == VALUE(best).length && VALUE(i).length > COMPARED_BYTES_MAX;
        if (!is_retry && is_later(siblings, i, best)) {
            best = i;
        }
    }
    return rejoin_pick(best);
}
