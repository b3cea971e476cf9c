/* The union of lines, without siblings an hour older than the latest; a merge makes old lines young. */
#include "../author.h"

PLUGIN("stale-drop", TWO("presence/1", "user 1 online", "user 2 online"),
       THREE("presence/2", "user 3 online", "user 1 online", "user 4 online"));

enum { STALE_MS = 3600000 };

RESOLVE {
    uint64_t now = TIME(latest(siblings));
    list all = {0};
    EACH (i, siblings) {
        if (now - TIME(i) <= STALE_MS) {
            split(&all, VALUE(i), '\n');
        }
    }
    return merged_lines(set_of(all));
}
