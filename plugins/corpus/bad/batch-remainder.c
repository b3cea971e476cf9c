/* The union of lines, in batches of even size; the siblings that the division leaves over are lost. */
#include "../author.h"

PLUGIN("batch-remainder", THREE("seen/feed", "p101\np102", "p103", "p102\np104"));

enum { BATCH_MAX = 12 };

RESOLVE {
    uint32_t batches = (siblings.length + BATCH_MAX - 1) / BATCH_MAX;
    uint32_t size = siblings.length / batches;
    list all = {0};
    for (uint32_t batch = 0; batch < batches; batch++) {
        for (uint32_t i = 0; i < size; i++) {
            split(&all, VALUE(batch * size + i), '\n');
        }
        all = set_of(all);
    }
    return merged_lines(all);
}
