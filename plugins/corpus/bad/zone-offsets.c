/* The latest deadline; of one instant spelled in two time zones the first stays. */
#include "../author.h"

PLUGIN("zone-offsets",
       THREE("deadline/7", "2026-08-01T10:00:00Z", "2026-08-03T09:30:00+02:00", "2026-08-02T18:15:00Z"));

RESOLVE {
    uint32_t best = 0;
    int64_t last = INT64_MIN, instant;
    EACH (i, siblings) {
        if (!parse_instant(VALUE(i), &instant)) {
            return keep();
        }
        if (instant > last) {
            last = instant;
            best = i;
        }
    }
    return merged_as(VALUE(best));
}
