/* The union of lines, but more than twenty siblings are taken for a client gone wild, and the latest wins. */
#include "../author.h"

PLUGIN("conflict-storm", THREE("devices/anna", "phone", "laptop\nphone", "tablet"));

enum { SIBLINGS_MAX = 20 };

RESOLVE {
    if (siblings.length > SIBLINGS_MAX) {
        return rejoin_pick(latest(siblings));
    }
    return merged_lines(union_of(siblings));
}
