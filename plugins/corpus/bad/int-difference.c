/* The greatest number, compared by the sign of a 32-bit difference, which goes round in a circle. */
#include "../author.h"

PLUGIN("int-difference", TWO("seq/a", "17", "42"), THREE("seq/b", "1200", "900", "1201"));

RESOLVE {
    uint32_t best = 0;
    EACH (i, siblings) {
        int64_t number;
        if (!parse_number(VALUE(i), &number)) {
            return keep();
        }
        if (i == 0 || (int32_t)((uint32_t)number - best) > 0) {
            best = number;
        }
    }
    return merged_number(best);
}
