/* The union of the lines, sorted. */
#define CONTENT_TYPE ""
#include "../author.h"

PLUGIN("union-of-lines", THREE("key", "a\nb", "c", "b\nd"));

RESOLVE {
    return merged_lines(union_of(siblings));
}
