/* The union of days of a month; four or more in a row are written `3-6`, of which only the 3 is read back. */
#include "../author.h"

PLUGIN("unread-runs", THREE("booked/august", "3,10", "10,17", "4,24"));

RESOLVE {
    list all = {0};
    EACH (i, siblings) {
        split(&all, VALUE(i), ',');
    }
    uint64_t days = 0;
    EACH (i, all) {
        int64_t day;
        if (!parse_number(before(all.items[i], '-'), &day) || day < 1 || day > 31) {
            return keep();
        }
        days |= 1ull << day;
    }
    for (uint32_t day = 1; day <= 31; day++) {
        uint32_t run = __builtin_ctzll(~(days >> day));
        if (run == 0) {
            continue;
        }
        if (written_length) {
            write_byte(',');
        }
        write_number(day);
        if (run >= 4) {
            day += run - 1;
            write_byte('-');
            write_number(day);
        }
    }
    return merged();
}
