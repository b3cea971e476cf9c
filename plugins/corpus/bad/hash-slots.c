/* The union of lines in the order of a roomy hash table; of two that collide, the first met comes first. */
#include "../author.h"

PLUGIN("hash-slots", THREE("visitors/home", "u1001\nu1002", "u1003", "u1002\nu1004"));

enum { SLOTS = 4093 };

RESOLVE {
    static text table[SLOTS];
    list all = lines_of(siblings);
    if (all.length >= SLOTS) {
        return keep();
    }
    EACH (i, all) {
        uint32_t slot = hash(all.items[i]) % SLOTS;
        while (table[slot].length && !equal(table[slot], all.items[i])) {
            slot = (slot + 1) % SLOTS;
        }
        table[slot] = all.items[i];
    }
    for (uint32_t slot = 0; slot < SLOTS; slot++) {
        if (table[slot].length) {
            write_line(table[slot]);
        }
    }
    return merged();
}
