/* The greatest of each column of `views,likes`; further columns are copied from the last row that has any. */
#include "../author.h"

PLUGIN("csv-extra-columns", THREE("stats/post-1", "120,4", "118,6", "131,5"));

RESOLVE {
    int64_t most[2] = {0, 0};
    text further = TEXT("");
    EACH (i, siblings) {
        text rest = VALUE(i);
        for (uint32_t column = 0; column < COUNT(most); column++) {
            int64_t number;
            if (!parse_number(before(rest, ','), &number)) {
                return keep();
            }
            most[column] = maximum(most[column], number);
            rest = after(rest, ',');
        }
        if (rest.length) {
            further = rest;
        }
    }
    write_number(most[0]);
    write_byte(',');
    write_number(most[1]);
    if (further.length) {
        write_byte(',');
        write_text(further);
    }
    return merged();
}
