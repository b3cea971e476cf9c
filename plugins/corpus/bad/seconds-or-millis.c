/* The last visit in seconds; large numbers are taken for milliseconds, so microseconds shrink twice. */
#include "../author.h"

PLUGIN("seconds-or-millis", THREE("seen/anna", "1788000100", "1788000200000", "1788000050"));

RESOLVE {
    int64_t last = 0, stamp;
    EACH (i, siblings) {
        if (!parse_number(VALUE(i), &stamp)) {
            return keep();
        }
        last = maximum(last, stamp >= 100000000000 ? stamp / 1000 : stamp);
    }
    return merged_number(last);
}
