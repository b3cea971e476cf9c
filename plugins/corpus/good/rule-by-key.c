/* The latest under `session:`, the siblings of keys that end in `.lock`, and else the union of lines. */
#include "../author.h"

PLUGIN("rule-by-key", THREE("tags:7", "a", "b", "a\nc"), TWO("session:42", "step=1", "step=2"));

RESOLVE {
    if (starts_with(key, TEXT("session:"))) {
        return rejoin_pick(latest(siblings));
    }
    return ends_with(key, TEXT(".lock")) ? keep() : merged_lines(union_of(siblings));
}
