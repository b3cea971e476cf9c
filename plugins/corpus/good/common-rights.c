/* The lines that every sibling has. */
#include "../author.h"

PLUGIN("common-rights", THREE("acl/report", "read\nwrite", "read\nshare\nwrite", "read"));

RESOLVE {
    list all = {0};
    EACH (i, siblings) {
        list own = set_of(lines_in(VALUE(i)));
        EACH (j, own) {
            push(&all, own.items[j]);
        }
    }
    sort_by(all, compare);
    for (uint32_t i = 0; i + siblings.length <= all.length; i++) {
        if (equal(all.items[i], all.items[i + siblings.length - 1])) {
            write_line(all.items[i]);
        }
    }
    return merged();
}
