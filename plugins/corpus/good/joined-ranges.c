/* The union of ranges `from-to`; those that overlap or touch become one. */
#include "../author.h"

PLUGIN("joined-ranges", THREE("received/file", "0-99\n500-599", "50-149", "150-499"));

static int64_t bound(text digits) {
    int64_t number;
    return parse_number(digits, &number) ? number : -1;
}

static int64_t start_of(text range) {
    return bound(before(range, '-'));
}

static int64_t end_of(text range) {
    return bound(after(range, '-'));
}

static int by_start(text a, text b) {
    int64_t lead = start_of(a) - start_of(b);
    return (lead > 0) - (lead < 0);
}

RESOLVE {
    list all = lines_of(siblings);
    EACH (i, all) {
        if (start_of(all.items[i]) < 0 || end_of(all.items[i]) < start_of(all.items[i])) {
            return keep();
        }
    }
    sort_by(all, by_start);
    for (uint32_t i = 0; i < all.length;) {
        int64_t from = start_of(all.items[i]), to = from;
        for (; i < all.length && start_of(all.items[i]) <= to + 1; i++) {
            to = maximum(to, end_of(all.items[i]));
        }
        start_line();
        write_number(from);
        write_byte('-');
        write_number(to);
    }
    return merged();
}
