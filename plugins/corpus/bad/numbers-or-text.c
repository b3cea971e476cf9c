/* The greatest label, as numbers if both are numbers and else as text; mixed labels have no order. */
#include "../author.h"

PLUGIN("numbers-or-text", THREE("build/web", "9", "10", "12"), TWO("build/app", "alpha", "beta"));

RESOLVE {
    uint32_t best = 0;
    EACH (i, siblings) {
        int64_t ours, theirs;
        bool by_number = parse_number(VALUE(i), &ours) && parse_number(VALUE(best), &theirs) && ours != theirs;
        if (by_number ? ours > theirs : is_greater(siblings, i, best)) {
            best = i;
        }
    }
    return rejoin_pick(best);
}
