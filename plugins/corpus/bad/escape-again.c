/* The latest title, made safe for HTML; what a merge has escaped is escaped again by the next. */
#include "../author.h"

PLUGIN("escape-again", THREE("title/4", "Summer sale", "Summer sale now on", "Autumn sale"));

RESOLVE {
    uint32_t best = latest(siblings);
    text title = VALUE(best);
    EACH (i, title) {
        if (title.bytes[i] == '&') {
            write_text(TEXT("&amp;"));
        } else if (title.bytes[i] == '<') {
            write_text(TEXT("&lt;"));
        } else {
            write_byte(title.bytes[i]);
        }
    }
    return merged();
}
