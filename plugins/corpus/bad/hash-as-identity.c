/* The union of user names; to save comparisons, two with the same 32-bit hash count as one, and the first stays. */
#include "../author.h"

PLUGIN("hash-as-identity", THREE("likes/31", "anna\nbert", "carl", "bert\ndora"));

RESOLVE {
    list all = lines_of(siblings), kept = {0};
    uint32_t *seen = (uint32_t *)rejoin_allocate(4, 4 * all.length);
    EACH (i, all) {
        uint32_t at = 0;
        seen[kept.length] = hash(all.items[i]);
        while (seen[at] != seen[kept.length]) {
            at++;
        }
        if (at == kept.length) {
            push(&kept, all.items[i]);
        }
    }
    return merged_lines(set_of(kept));
}
