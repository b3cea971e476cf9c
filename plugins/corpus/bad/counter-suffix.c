/* The peak of a gauge, but keys that end in `_total` are added up, so what is seen twice counts twice. */
#include "../author.h"

PLUGIN("counter-suffix", THREE("queue_depth", "12", "40", "7"), TWO("open_files", "310", "295"));

RESOLVE {
    bool is_counter = ends_with(key, TEXT("_total"));
    uint64_t result = 0;
    EACH (i, siblings) {
        int64_t number;
        if (!parse_number(VALUE(i), &number)) {
            return keep();
        }
        result = is_counter ? result + number : (uint64_t)maximum(result, number);
    }
    return merged_number(result);
}
