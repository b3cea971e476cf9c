/* The highest `revision:text`; rival texts of one revision are a set between bars. */
#include "../author.h"

PLUGIN("rival-texts", THREE("note/1", "3:call Bert", "5:call Bert today", "5:called Bert"));

RESOLVE {
    int64_t highest = 0, revision;
    list rivals = {0};
    EACH (i, siblings) {
        if (!parse_number(before(VALUE(i), ':'), &revision)) {
            return keep();
        }
        if (revision > highest) {
            highest = revision;
            rivals.length = 0;
        }
        if (revision == highest) {
            split(&rivals, after(VALUE(i), ':'), '|');
        }
    }
    write_number(highest);
    write_byte(':');
    write_list(set_of(rivals), '|');
    return merged();
}
