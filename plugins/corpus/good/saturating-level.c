/* The greatest number, but no more than 65,535. */
#include "../author.h"

PLUGIN("saturating-level", THREE("level/tank", "120", "4000", "87"));

enum { LEVEL_MAX = 65535 };

RESOLVE {
    int64_t best = 0, level;
    EACH (i, siblings) {
        if (!parse_number(trim(VALUE(i)), &level)) {
            return keep();
        }
        best = maximum(best, level);
    }
    return merged_number(best > LEVEL_MAX ? LEVEL_MAX : best);
}
