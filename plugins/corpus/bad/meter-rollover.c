/* The highest reading, but under `meter/` one near zero follows one near a million, which makes a circle. */
#include "../author.h"

PLUGIN("meter-rollover", THREE("odometer/van-2", "48210", "48377", "48302"), TWO("hours/pump", "912", "915"));

static bool has_rolled_over(int64_t from, int64_t to) {
    return from >= 990000 && from <= 999999 && to < 10000;
}

RESOLVE {
    bool can_roll = starts_with(key, TEXT("meter/"));
    int64_t best = -1, reading;
    EACH (i, siblings) {
        if (!parse_number(VALUE(i), &reading)) {
            return keep();
        }
        if (can_roll && i > 0 && has_rolled_over(reading, best)) {
            continue;
        }
        if (reading > best || (can_roll && has_rolled_over(best, reading))) {
            best = reading;
        }
    }
    return merged_number(best);
}
