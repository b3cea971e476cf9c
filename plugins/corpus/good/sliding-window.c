/* The `second,event` rows of the hour before the newest; each row carries its own time. */
#include "../author.h"

PLUGIN("sliding-window", THREE("events/door", "1788000100,open", "1788000160,shut", "1787990000,open"));

RESOLVE {
    list rows = union_of(siblings);
    int64_t newest = 0, second;
    EACH (i, rows) {
        if (!parse_number(before(rows.items[i], ','), &second)) {
            return keep();
        }
        newest = maximum(newest, second);
    }
    EACH (i, rows) {
        if (parse_number(before(rows.items[i], ','), &second) && newest - second <= 3600) {
            write_line(rows.items[i]);
        }
    }
    return merged();
}
