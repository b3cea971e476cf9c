/* The union of lines, whatever their case; the spelling that is met first stays. */
#include "../author.h"

PLUGIN("case-insensitive", TWO("group/a", "anna@example.org\nbert@example.org", "bert@example.org\ncarl@example.org"),
       THREE("group/b", "dora@example.org", "emil@example.org", "anna@example.org"));

RESOLVE {
    list all = lines_of(siblings), seen = {0}, kept = {0};
    EACH (i, all) {
        text lower = lower_case(all.items[i]);
        if (!contains(seen, lower)) {
            push(&seen, lower);
            push(&kept, all.items[i]);
        }
    }
    return merged_lines(set_of(kept));
}
