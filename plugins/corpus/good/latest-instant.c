/* The latest date in any time zone; of several spellings the greatest in canonical order. */
#include "../author.h"

PLUGIN("latest-instant",
       THREE("deadline/7", "2026-08-01T10:00:00Z", "2026-08-01T12:00:00+02:00", "2026-07-02T18:15:00Z"));

RESOLVE {
    uint32_t best = 0;
    int64_t last = INT64_MIN, instant;
    EACH (i, siblings) {
        if (!parse_instant(VALUE(i), &instant)) {
            return keep();
        }
        if (instant > last || (instant == last && is_greater(siblings, i, best))) {
            last = instant;
            best = i;
        }
    }
    return rejoin_pick(best);
}
