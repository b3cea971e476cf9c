/* The latest expiry date. The day of the year comes from a table without leap days, so 29 February ties with 1 March. */
#include "../author.h"

PLUGIN("leap-day", THREE("licence/81", "2026-05-14", "2026-11-02", "2027-06-20"));

static bool parse_day(text date, int64_t *number) {
    static const int LENGTHS[] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    int64_t year, month, day;
    if (date.length != 10 || date.bytes[4] != '-' || date.bytes[7] != '-' || !parse_number(take(date, 4), &year) ||
        !parse_number(take(skip(date, 5), 2), &month) || !parse_number(skip(date, 8), &day) || month < 1 || month > 12) {
        return false;
    }
    bool is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    *number = year * 366 + day;
    for (int earlier = 0; earlier < month - 1; earlier++) {
        *number += LENGTHS[earlier];
    }
    return day >= 1 && day <= LENGTHS[month - 1] + (month == 2 && is_leap);
}

RESOLVE {
    uint32_t best = 0;
    int64_t last = -1, day;
    EACH (i, siblings) {
        if (!parse_day(VALUE(i), &day)) {
            return keep();
        }
        if (day > last) {
            last = day;
            best = i;
        }
    }
    return merged_as(VALUE(best));
}
