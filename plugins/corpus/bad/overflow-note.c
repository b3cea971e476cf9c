/* The first ten names and a line `and N more`, which the next merge takes for a name. */
#include "../author.h"

PLUGIN("overflow-note", THREE("likes/photo", "Anna\nBert", "Carl", "Bert\nDora"));

enum { SHOWN = 10 };

RESOLVE {
    list names = union_of(siblings);
    for (uint32_t i = 0; i < names.length && i < SHOWN; i++) {
        write_line(names.items[i]);
    }
    if (names.length > SHOWN) {
        write_line(TEXT("and "));
        write_number(names.length - SHOWN);
        write_text(TEXT(" more"));
    }
    return merged();
}
