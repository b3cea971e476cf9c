/* The union of the lines written on the latest calendar day; a merge never moves a line to another day. */
#include "../author.h"

PLUGIN("same-day-union", THREE("present/office", "anna", "bert\ncarl", "anna\ndora"));

enum { DAY_MS = 86400000 };

RESOLVE {
    uint64_t today = TIME(latest(siblings)) / DAY_MS;
    list all = {0};
    EACH (i, siblings) {
        if (TIME(i) / DAY_MS == today) {
            split(&all, VALUE(i), '\n');
        }
    }
    return merged_lines(set_of(all));
}
