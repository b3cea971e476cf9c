/* The latest JSON document, and a delete if that is `null`; an older document then comes back. */
#define CONTENT_TYPE "application/json"
#include "../author.h"

PLUGIN("null-deletes",
       THREE("prefs/anna", "{\"lang\":\"de\"}", "{\"lang\":\"en\"}", "{\"lang\":\"en\",\"mail\":false}"));

RESOLVE {
    uint32_t best = latest(siblings);
    return equal(trim(VALUE(best)), TEXT("null")) ? deleted() : rejoin_pick(best);
}
