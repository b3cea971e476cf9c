/* The bytes that all values begin with, 4 KiB at most. */
#include "../author.h"

PLUGIN("common-prefix", THREE("scope/build", "src/core/ring", "src/core/hint", "src/client"));

RESOLVE {
    text prefix = take(VALUE(0), 4096);
    EACH (i, siblings) {
        prefix = take(prefix, VALUE(i).length);
        EACH (j, prefix) {
            if (prefix.bytes[j] != VALUE(i).bytes[j]) {
                prefix.length = j;
            }
        }
    }
    return merged_as(prefix);
}
