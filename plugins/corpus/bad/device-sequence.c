/* Of `device,sequence,text` the higher sequence of one device, else the later write; the two orders can clash. */
#include "../author.h"

PLUGIN("device-sequence", TWO("status/anna", "phone,4,away", "phone,5,busy"),
       THREE("status/bert", "phone,9,home", "laptop,2,at work", "tablet,6,reading"));

RESOLVE {
    uint32_t best = 0;
    int64_t best_sequence = -1, sequence;
    EACH (i, siblings) {
        if (!parse_number(before(after(VALUE(i), ','), ','), &sequence)) {
            return keep();
        }
        bool by_sequence = equal(before(VALUE(i), ','), before(VALUE(best), ',')) && sequence != best_sequence;
        if (by_sequence ? sequence > best_sequence : is_later(siblings, i, best)) {
            best = i;
            best_sequence = sequence;
        }
    }
    return rejoin_pick(best);
}
