/* The highest version, a release above its candidates, and then canonical order. */
#include "../author.h"

PLUGIN("highest-version", THREE("firmware/7", "1.4.2", "1.10.0-rc1", "1.10.0"));

static bool is_release(text version) {
    return after(version, '-').length == 0;
}

RESOLVE {
    uint32_t best = 0;
    EACH (i, siblings) {
        int64_t ours[3], theirs[3];
        if (!parse_version(before(VALUE(i), '-'), ours) || !parse_version(before(VALUE(best), '-'), theirs)) {
            return keep();
        }
        int order = compare_versions(ours, theirs);
        order = order ? order : is_release(VALUE(i)) - is_release(VALUE(best));
        if (order > 0 || (order == 0 && is_greater(siblings, i, best))) {
            best = i;
        }
    }
    return rejoin_pick(best);
}
