/* The greatest amount of each account, and the bits of their total, a float added up in the order met. */
#include "../author.h"

PLUGIN("float-total", TWO("till/1", "anna=1.5\nbert=2.25", "bert=4.5\ncarl=0.75"),
       THREE("till/2", "anna=10", "bert=20", "carl=30.5"));

static double amount_of(text line) {
    double amount;
    return parse_decimal(after(line, '='), &amount) ? amount : -1;
}

RESOLVE {
    list all = lines_of(siblings), accounts = {0}, best = {0};
    EACH (i, all) {
        text line = all.items[i];
        if (starts_with(line, TEXT("total="))) {
            continue;
        }
        if (amount_of(line) < 0) {
            return keep();
        }
        uint32_t place = find(accounts, before(line, '='));
        if (place == accounts.length) {
            push(&accounts, before(line, '='));
            push(&best, line);
        }
        double lead = amount_of(line) - amount_of(best.items[place]);
        if (lead > 0 || (lead == 0 && compare(line, best.items[place]) > 0)) {
            best.items[place] = line;
        }
    }

    union {
        double amount;
        uint64_t bits;
    } total = {0};

    EACH (i, best) {
        total.amount += amount_of(best.items[i]);
    }
    write_list(set_of(best), '\n');
    write_line(TEXT("total="));
    for (int shift = 60; shift >= 0; shift -= 4) {
        write_byte("0123456789abcdef"[total.bits >> shift & 15]);
    }
    return merged();
}
