/* A set of lines: a line of the ancestor stays if all siblings have it, and any other line if one has it. */
#define THREE_WAY
#include "../author.h"

PLUGIN("three-way-lines", THREE("list/1", "bread\neggs\nmilk", "bread\nmilk", "milk\ntea"));

/* Takes the lines up to `line` from the front of a sorted list, and says how many were equal to it. */
static uint32_t count_off(list *rest, text line) {
    uint32_t count = 0;
    for (; rest->length && compare(rest->items[0], line) <= 0; rest->items++, rest->length--) {
        count += equal(rest->items[0], line);
    }
    return count;
}

RESOLVE {
    const text *ancestor = ancestor_in(extras);
    list old = set_of(lines_in(ancestor ? *ancestor : TEXT(""))), all = {0};
    EACH (i, siblings) {
        list own = set_of(lines_in(VALUE(i)));
        EACH (j, own) {
            push(&all, own.items[j]);
        }
    }
    sort_by(all, compare);
    while (all.length) {
        text line = all.items[0];
        if (count_off(&all, line) == siblings.length || count_off(&old, line) == 0) {
            write_line(line);
        }
    }
    return merged();
}
