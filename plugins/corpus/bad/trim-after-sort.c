/* The union of tags between commas; blanks are trimmed only after sorting and removing doubles. */
#include "../author.h"

PLUGIN("trim-after-sort", THREE("tags/12", "food,travel", "music", "art,food"));

RESOLVE {
    list tags = {0};
    EACH (i, siblings) {
        split(&tags, VALUE(i), ',');
    }
    tags = set_of(tags);
    EACH (i, tags) {
        tags.items[i] = trim(tags.items[i]);
    }
    write_list(tags, ',');
    return merged();
}
