/* The union of notes, up to a quota of 256 KiB; those that are met after it is full are dropped. */
#include "../author.h"

PLUGIN("result-quota", THREE("notes/anna", "buy milk\ncall Bert", "water the plants", "call Bert\npay rent"));

enum { QUOTA = 256 * 1024 };

RESOLVE {
    list kept = {0};
    uint32_t size = 0;
    EACH (i, siblings) {
        list known = set_of(kept), notes = set_of(lines_in(VALUE(i)));
        uint32_t at = 0;
        kept = known;
        EACH (n, notes) {
            while (at < known.length && compare(known.items[at], notes.items[n]) < 0) {
                at++;
            }
            bool is_new = at == known.length || !equal(known.items[at], notes.items[n]);
            if (is_new && size + notes.items[n].length < QUOTA) {
                size += notes.items[n].length + 1;
                push(&kept, notes.items[n]);
            }
        }
    }
    return merged_lines(set_of(kept));
}
