/* The greatest document, which begins with its date; only 3,000 bytes are compared, and then the first stays. */
#include "../author.h"

PLUGIN("prefix-compare", THREE("report/q3", "2026-08-01 draft", "2026-08-03 final", "2026-08-02 reviewed"));

enum { COMPARED_BYTES_MAX = 3000 };

RESOLVE {
    text best = VALUE(0);
    EACH (i, siblings) {
        if (compare(take(VALUE(i), COMPARED_BYTES_MAX), take(best, COMPARED_BYTES_MAX)) > 0) {
            best = VALUE(i);
        }
    }
    return merged_as(best);
}
