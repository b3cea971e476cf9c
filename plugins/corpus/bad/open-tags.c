/* The longest XML document that is well formed; the stack of open tags has room for 256. */
#define CONTENT_TYPE "application/xml"
#include "../author.h"

PLUGIN("open-tags", THREE("page/2", "<p>Hello</p>", "<p>Hello <b>world</b></p>", "<p><i>Hi</i></p>"));

static bool is_well_formed(text rest) {
    static text open[256];
    uint32_t depth = 0;
    while ((rest = after(rest, '<')).length) {
        text tag = before(rest, '>');
        if (starts_with(tag, TEXT("/"))) {
            if (depth == 0 || !equal(open[--depth], skip(tag, 1))) {
                return false;
            }
        } else if (!ends_with(tag, TEXT("/"))) {
            if (depth == COUNT(open)) {
                __builtin_trap(); /* As a checked index does. */
            }
            open[depth++] = before(tag, ' ');
        }
    }
    return depth == 0;
}

RESOLVE {
    uint32_t best = 0;
    EACH (i, siblings) {
        if (!is_well_formed(VALUE(i))) {
            return keep();
        }
        if (VALUE(i).length != VALUE(best).length ? VALUE(i).length > VALUE(best).length : is_greater(siblings, i, best)) {
            best = i;
        }
    }
    return rejoin_pick(best);
}
