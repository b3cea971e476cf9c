/* The highest bid, turned into cents by cutting off a float; some amounts lose a cent in each merge. */
#include "../author.h"

PLUGIN("truncated-cents", THREE("bid/lot-4", "12.50", "14.25", "9.00"));

RESOLVE {
    int64_t cents = 0;
    EACH (i, siblings) {
        double bid;
        if (!parse_decimal(VALUE(i), &bid) || bid > 1e9) {
            return keep();
        }
        cents = maximum(cents, (int64_t)(bid * 100));
    }
    write_number(cents / 100);
    write_byte('.');
    write_number(cents / 10 % 10);
    write_number(cents % 10);
    return merged();
}
