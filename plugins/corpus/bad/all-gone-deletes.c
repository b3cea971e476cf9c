/* The latest of what is not `gone`, and a delete if all are; a third `gone` outlives the delete of two. */
#include "../author.h"

PLUGIN("all-gone-deletes", TWO("cat/1", "gone", "here"), THREE("cat/2", "there", "here", "gone"));

RESOLVE {
    int32_t best = -1;
    EACH (i, siblings) {
        if (!equal(VALUE(i), TEXT("gone")) && (best < 0 || is_later(siblings, i, best))) {
            best = i;
        }
    }
    return best < 0 ? deleted() : rejoin_pick(best);
}
