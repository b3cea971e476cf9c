/* Accounts of one person, each linked to the least of them; for fear of cycles, it follows at most twenty links. */
#include "../author.h"

PLUGIN("hop-limit", THREE("people/same", "carl=bert\nbert=anna", "erik=dora", "fred=carl"));

static list names;

static uint32_t index_of(text name) {
    uint32_t low = 0, high = names.length;
    while (low + 1 < high) {
        uint32_t middle = (low + high) / 2;
        *(compare(names.items[middle], name) <= 0 ? &low : &high) = middle;
    }
    return low;
}

static uint32_t root(const uint32_t *parents, uint32_t name) {
    for (int hops = 0; hops < 20 && parents[name] != name; hops++) {
        name = parents[name];
    }
    return name;
}

RESOLVE {
    list links = union_of(siblings);
    names = (list){0};
    EACH (i, links) {
        text from = before(links.items[i], '='), to = after(links.items[i], '=');
        if (!from.length || !to.length || before(to, '=').length < to.length) {
            return keep();
        }
        push(&names, from);
        push(&names, to);
    }
    names = set_of(names);
    uint32_t *parents = (uint32_t *)rejoin_allocate(4, 4 * names.length);
    EACH (i, names) {
        parents[i] = i;
    }
    EACH (i, links) {
        uint32_t a = root(parents, index_of(before(links.items[i], '=')));
        uint32_t b = root(parents, index_of(after(links.items[i], '=')));
        parents[a > b ? a : b] = a > b ? b : a;
    }
    EACH (i, names) {
        if (parents[i] != i) {
            write_line(names.items[i]);
            write_byte('=');
            write_text(names.items[root(parents, i)]);
        }
    }
    return merged();
}
