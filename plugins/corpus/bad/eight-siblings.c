/* The union of lines, with room for eight siblings; the others are not looked at. */
#include "../author.h"

PLUGIN("eight-siblings", THREE("palette/1", "red", "green", "blue\nred"), TWO("palette/2", "cyan\nred", "magenta"));

RESOLVE {
    text values[8];
    uint32_t count = 0;
    for (; count < siblings.length && count < COUNT(values); count++) {
        values[count] = VALUE(count);
    }
    list all = {0};
    for (uint32_t i = 0; i < count; i++) {
        split(&all, values[i], '\n');
    }
    return merged_lines(set_of(all));
}
