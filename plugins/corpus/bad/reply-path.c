/* The union of comments `id,parent,text`, unless replies form a cycle; the path that detects one has room for 100. */
#include "../author.h"

PLUGIN("reply-path", THREE("thread/5", "1,0,Hello\n2,1,Hi", "1,0,Hello\n3,1,Welcome", "1,0,Hello\n2,1,Hi\n4,2,Thanks"));

RESOLVE {
    list all = union_of(siblings);
    int64_t *ids = (int64_t *)rejoin_allocate(8, 8 * all.length), parent;
    uint32_t *parents = (uint32_t *)rejoin_allocate(4, 4 * all.length);
    EACH (i, all) {
        if (!parse_number(before(all.items[i], ','), &ids[i])) {
            return keep();
        }
    }
    EACH (i, all) {
        if (!parse_number(before(after(all.items[i], ','), ','), &parent)) {
            return keep();
        }
        for (parents[i] = 0; parents[i] < all.length && ids[parents[i]] != parent;) {
            parents[i]++;
        }
    }
    EACH (i, all) {
        uint32_t path[100], depth = 0;
        for (uint32_t at = i; at < all.length; at = parents[at]) {
            for (uint32_t step = 0; step < depth; step++) {
                if (path[step] == at) {
                    return keep();
                }
            }
            if (depth == COUNT(path)) {
                __builtin_trap(); /* As a checked index does. */
            }
            path[depth++] = at;
        }
    }
    return merged_lines(all);
}
