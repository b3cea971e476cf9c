/* The union of lines, but a value beyond 4 KiB is too dear to merge, and then the longest is taken. */
#include "../author.h"

PLUGIN("large-takes-longest", TWO("list/1", "milk\nbread", "eggs\nmilk"),
       THREE("list/2", "tea", "coffee", "tea\ncocoa"));

RESOLVE {
    text longest = VALUE(0);
    EACH (i, siblings) {
        if (VALUE(i).length > longest.length || (VALUE(i).length == longest.length && compare(VALUE(i), longest) > 0)) {
            longest = VALUE(i);
        }
    }
    return longest.length > 4096 ? merged_as(longest) : merged_lines(union_of(siblings));
}
