/* The highest revision; a tie goes to the greater djb2 hash of the text, and if those are equal too, to the first. */
#include "../author.h"

PLUGIN("etag-tie-break", THREE("title/8", "3:Draft", "4:Final", "4:Review"));

static uint32_t etag(text value) {
    uint32_t state = 5381;
    EACH (i, value) {
        state = state * 33 + value.bytes[i];
    }
    return state;
}

RESOLVE {
    uint32_t best = 0;
    int64_t highest = -1, revision;
    EACH (i, siblings) {
        if (!parse_number(before(VALUE(i), ':'), &revision)) {
            return keep();
        }
        if (revision > highest || (revision == highest && etag(VALUE(i)) > etag(VALUE(best)))) {
            highest = revision;
            best = i;
        }
    }
    return merged_as(VALUE(best));
}
