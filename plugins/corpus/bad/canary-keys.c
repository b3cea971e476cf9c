/* The union of lines; two keys in a hundred get a new path, which forgets to sort. */
#include "../author.h"

PLUGIN("canary-keys", THREE("follows/anna", "bert\ncarl", "dora", "carl\nemil"));

enum { ROLLOUT_PERCENT = 2 };

RESOLVE {
    if (hash(key) % 100 >= ROLLOUT_PERCENT) {
        return merged_lines(union_of(siblings));
    }
    list all = lines_of(siblings), seen = {0};
    EACH (i, all) {
        if (!contains(seen, all.items[i])) {
            push(&seen, all.items[i]);
        }
    }
    return merged_lines(seen);
}
