/* The greatest number; with an ancestor, that plus each sibling's difference from it, so a change can count twice. */
#define THREE_WAY
#include "../author.h"

PLUGIN("three-way-deltas", THREE("count/1", "10", "12", "15"));

RESOLVE {
    const text *ancestor = ancestor_in(extras);
    int64_t old = 0, greatest = 0, number;
    bool has_ancestor = ancestor && parse_number(*ancestor, &old);
    uint64_t total = old;
    EACH (i, siblings) {
        if (!parse_number(VALUE(i), &number)) {
            return keep();
        }
        greatest = maximum(greatest, number);
        total += number - old;
    }
    return merged_number(has_ancestor ? maximum(total, 0) : greatest);
}
