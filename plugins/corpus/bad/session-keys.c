/* The union of lines, but `session:` keys take the earliest write, which then carries the time of the latest. */
#include "../author.h"

PLUGIN("session-keys", TWO("user:anna", "role=admin", "role=user\nlang=de"), THREE("tags:7", "a", "b", "a\nc"));

RESOLVE {
    if (!starts_with(key, TEXT("session:"))) {
        return merged_lines(union_of(siblings));
    }
    uint32_t first = 0;
    EACH (i, siblings) {
        if (TIME(i) < TIME(first)) {
            first = i;
        }
    }
    return merged_as(VALUE(first));
}
