/* Lines `actor=number`: of each actor the greatest number, which only that actor raises. */
#define CONTENT_TYPE ""
#include "../author.h"

PLUGIN("grow-only-counter", THREE("key", "a=1\nb=2", "a=3", "c=1"));

/* At most 15 digits, perhaps after a minus. */
static bool parse_count(text count, int64_t *number) {
    bool is_negative = starts_with(count, TEXT("-"));
    text digits = skip(count, is_negative);
    if (digits.length > 15 || !parse_number(digits, number)) {
        return false;
    }
    *number = is_negative ? -*number : *number;
    return true;
}

RESOLVE {
    list all = union_of(siblings);
    for (uint32_t i = 0; i < all.length;) {
        text actor = before(all.items[i], '=');
        int64_t best = INT64_MIN, number;
        for (; i < all.length && equal(before(all.items[i], '='), actor); i++) {
            if (!parse_count(after(all.items[i], '='), &number)) {
                return keep();
            }
            best = maximum(best, number);
        }
        write_line(actor);
        write_text(best < 0 ? TEXT("=-") : TEXT("="));
        write_number(best < 0 ? -best : best);
    }
    return merged();
}
