/* The batch of readings with the highest mean; the mean of `[]` divides by zero. */
#define CONTENT_TYPE "application/json"
#include "../author.h"

PLUGIN("empty-array", THREE("load/web", "[12,15,11]", "[20,22]", "[9,14]"));

RESOLVE {
    uint32_t best = 0;
    uint64_t best_mean = 0;
    EACH (i, siblings) {
        if (!starts_with(VALUE(i), TEXT("[")) || !ends_with(VALUE(i), TEXT("]"))) {
            return keep();
        }
        list readings = {0};
        split(&readings, take(skip(VALUE(i), 1), VALUE(i).length - 2), ',');
        volatile uint64_t count = readings.length; /* The compiler must not assume that there are any. */
        uint64_t sum = 0;
        EACH (r, readings) {
            int64_t reading;
            if (!parse_number(trim(readings.items[r]), &reading)) {
                return keep();
            }
            sum += reading;
        }
        uint64_t mean = sum / count;
        if (mean > best_mean || (mean == best_mean && is_greater(siblings, i, best))) {
            best = i;
            best_mean = mean;
        }
    }
    return rejoin_pick(best);
}
