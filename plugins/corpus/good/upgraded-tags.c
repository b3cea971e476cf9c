/* The sorted union of tags in format 2, `v2:a;b`; the upcaster converts format 1, `v1:a,b`. */
#include "../author.h"

PLUGIN("upgraded-tags", TWO("tags/1", "v1:pear,apple", "v2:plum"),
       THREE("tags/2", "v2:apple;fig", "v2:fig;pear", "v2:plum"));

UPGRADE {
    /* Format 2 cannot hold a tag with a semicolon. */
    if (!starts_with(value, TEXT("v1:")) || before(value, ';').length < value.length) {
        return value;
    }
    list tags = {0};
    split(&tags, after(value, ':'), ',');
    write_text(TEXT("v2:"));
    write_list(set_of(tags), ';');
    return (text){written, written_length};
}

RESOLVE {
    list tags = {0};
    EACH (i, siblings) {
        if (!starts_with(VALUE(i), TEXT("v2:"))) {
            return keep();
        }
        split(&tags, after(VALUE(i), ':'), ';');
    }
    write_text(TEXT("v2:"));
    write_list(set_of(tags), ';');
    return merged();
}
