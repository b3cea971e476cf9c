/* The highest price. The upcaster converts euros to cents, but cannot tell them apart and converts cents again. */
#include "../author.h"

PLUGIN("upgrade-twice", THREE("price/1", "12", "30", "7"));

UPGRADE {
    int64_t euros;
    if (!parse_number(value, &euros)) {
        return value;
    }
    write_number(euros);
    write_text(TEXT("00"));
    return (text){written, written_length};
}

RESOLVE {
    int64_t highest = 0, cents;
    EACH (i, siblings) {
        if (!parse_number(VALUE(i), &cents)) {
            return keep();
        }
        highest = maximum(highest, cents);
    }
    return merged_number(highest);
}
