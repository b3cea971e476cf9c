/* The latest appointment in Central European time. In the hour that spring skips, two clock times are one instant; the first stays. */
#include "../author.h"

PLUGIN("summer-time", THREE("visit/3", "2026-06-10 14:00", "2026-06-12 09:30", "2026-11-17 16:15"));

/* Day 0 is a Wednesday. */
static int64_t day_number(int64_t year, int64_t month, int64_t day) {
    year -= month <= 2;
    return year * 365 + year / 4 - year / 100 + year / 400 + (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
}

/* The minute at which clocks show 03:00 on the last Sunday of a month of 31 days. */
static int64_t change(int64_t year, int64_t month) {
    int64_t last = day_number(year, month, 31);
    return ((last - (last + 3) % 7) * 24 + 3) * 60;
}

static bool parse_local(text time, int64_t *minutes) {
    int64_t year, fields[4];
    if (time.length != 16 || !parse_number(take(time, 4), &year) || year == 0) {
        return false;
    }
    for (int i = 0; i < 4; i++) {
        if (time.bytes[4 + 3 * i] != "-- :"[i] || !parse_number(take(skip(time, 5 + 3 * i), 2), &fields[i])) {
            return false;
        }
    }
    int64_t month = fields[0], day = day_number(year, month, fields[1]);
    if (month < 1 || month > 12 || fields[1] < 1 || day >= day_number(year + month / 12, month % 12 + 1, 1) ||
        fields[2] > 23 || fields[3] > 59) {
        return false;
    }
    int64_t local = (day * 24 + fields[2]) * 60 + fields[3];
    *minutes = local - (local >= change(year, 3) && local < change(year, 10) ? 120 : 60);
    return true;
}

RESOLVE {
    uint32_t best = 0;
    int64_t last = INT64_MIN, instant;
    EACH (i, siblings) {
        if (!parse_local(VALUE(i), &instant)) {
            return keep();
        }
        if (instant > last) {
            last = instant;
            best = i;
        }
    }
    return merged_as(VALUE(best));
}
