/* The union of tags between commas, trimmed and in lower case before they are compared. */
#include "../author.h"

PLUGIN("canonical-tags", THREE("tags/12", "Food, travel", "music", "art,food"));

RESOLVE {
    list given = {0}, tags = {0};
    EACH (i, siblings) {
        split(&given, lower_case(VALUE(i)), ',');
    }
    EACH (i, given) {
        text tag = trim(given.items[i]);
        if (tag.length) {
            push(&tags, tag);
        }
    }
    write_list(set_of(tags), ',');
    return merged();
}
