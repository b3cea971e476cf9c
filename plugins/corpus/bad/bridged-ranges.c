/* The union of ranges; a new range joins only the first that it touches, even if it bridges two. */
#include "../author.h"

PLUGIN("bridged-ranges", THREE("received/file", "0-99\n500-599", "50-149", "900-999"));

typedef struct {
    int64_t from, to;
} range;

RESOLVE {
    list all = lines_of(siblings);
    range *ranges = (range *)rejoin_allocate(8, all.length * sizeof(range));
    uint32_t count = 0;
    EACH (i, all) {
        range next;
        if (!parse_number(before(all.items[i], '-'), &next.from) || !parse_number(after(all.items[i], '-'), &next.to) ||
            next.to < next.from) {
            return keep();
        }
        uint32_t place = 0;
        while (place < count && ranges[place].to < next.from) {
            place++;
        }
        if (place < count && ranges[place].from <= next.to) {
            next.from = next.from < ranges[place].from ? next.from : ranges[place].from;
            next.to = maximum(next.to, ranges[place].to);
        } else {
            for (uint32_t j = count++; j > place; j--) {
                ranges[j] = ranges[j - 1];
            }
        }
        ranges[place] = next;
    }
    for (uint32_t i = 0; i < count; i++) {
        start_line();
        write_number(ranges[i].from);
        write_byte('-');
        write_number(ranges[i].to);
    }
    return merged();
}
