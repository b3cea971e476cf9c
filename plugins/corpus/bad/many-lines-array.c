/* The union of lines in an array for 64; the rest is not looked at. */
#include "../author.h"

PLUGIN("many-lines-array", TWO("ids/1", "a\nb\nc", "c\nd"), THREE("ids/2", "e", "f", "e\ng"));

RESOLVE {
    text room[64];
    list all = lines_of(siblings), seen = {room, 0, COUNT(room)};
    EACH (i, all) {
        if (seen.length < COUNT(room) && !contains(seen, all.items[i])) {
            push(&seen, all.items[i]);
        }
    }
    return merged_lines(set_of(seen));
}
