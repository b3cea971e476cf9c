/* The union of names, compared with their umlauts composed; the form that is met first stays. */
#include "../author.h"

PLUGIN("composed-umlauts", THREE("guests/12", "Anna\nJürgen", "Bert", "Anna\nKäthe"));

static text compose(text name) {
    static const uint8_t VOWELS[] = "aouAOU", UMLAUTS[] = {0xa4, 0xb6, 0xbc, 0x84, 0x96, 0x9c};
    uint8_t *composed = rejoin_allocate(1, name.length);
    uint32_t length = 0;
    EACH (i, name) {
        uint32_t vowel = before((text){VOWELS, 6}, name.bytes[i]).length;
        if (vowel < 6 && starts_with(skip(name, i + 1), TEXT("\xcc\x88"))) {
            composed[length++] = 0xc3;
            composed[length++] = UMLAUTS[vowel];
            i += 2;
        } else {
            composed[length++] = name.bytes[i];
        }
    }
    return (text){composed, length};
}

RESOLVE {
    list all = lines_of(siblings), seen = {0}, kept = {0};
    EACH (i, all) {
        text composed = compose(all.items[i]);
        if (!contains(seen, composed)) {
            push(&seen, composed);
            push(&kept, all.items[i]);
        }
    }
    return merged_lines(set_of(kept));
}
