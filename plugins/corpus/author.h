/* What an author of resolvers in C has at hand: samples, text, numbers, lists and a place to write.
 *
 * A file includes this, names itself and its samples with PLUGIN, and defines RESOLVE. All claim all laws.
 * It may define THREE_WAY before the include to ask for the ancestor, and UPGRADE to export an upcaster.
 *
 * Invariant: nothing here has a fixed size or a mistake; a resolver's mistake is in its own file.
 */
#include "../abi/rejoin_resolver.h"

typedef rejoin_bytes text;

#define TEXT(literal) ((text)REJOIN_TEXT(literal))
#define COUNT(array) (sizeof(array) / sizeof *(array))
#define EACH(i, list) for (uint32_t i = 0; i < (list).length; i++)
#define VALUE(i) (siblings.items[i].value)
#define TIME(i) (siblings.items[i].written_at_ms)
#define UNUSED __attribute__((unused))

/* ---- The contract ---- */

#ifndef CONTENT_TYPE
#define CONTENT_TYPE "text/plain"
#endif

#ifdef THREE_WAY
#define EXTRAS {(const rejoin_pair[]){{REJOIN_TEXT("three-way"), REJOIN_TEXT("")}}, 1}
#else
#define EXTRAS {0}
#endif

/* The siblings of a sample are written one second after each other. */
#define SAMPLED(value_, second)                                                                                        \
    {.value = REJOIN_TEXT(value_),                                                                                     \
     .content_type = REJOIN_TEXT(CONTENT_TYPE),                                                                        \
     .written_at_ms = 1700000000000 + 1000 * (second)}
#define SAMPLE(key_, count, ...)                                                                                       \
    {                                                                                                                  \
        .key = REJOIN_TEXT(key_), .siblings = {(const rejoin_sibling[]){__VA_ARGS__}, count}                           \
    }
#define TWO(key, a, b) SAMPLE(key, 2, SAMPLED(a, 1), SAMPLED(b, 2))
#define THREE(key, a, b, c) SAMPLE(key, 3, SAMPLED(a, 1), SAMPLED(b, 2), SAMPLED(c, 3))

#define PLUGIN(name_, ...)                                                                                             \
    static const rejoin_sample SAMPLES[] = {__VA_ARGS__};                                                              \
    static const rejoin_description DESCRIPTION = {.name = REJOIN_TEXT(name_),                                         \
                                                   .version = REJOIN_TEXT("1.0.0"),                                    \
                                                   .laws =                                                             \
                                                       REJOIN_COMMUTATIVE | REJOIN_ASSOCIATIVE | REJOIN_IDEMPOTENT,    \
                                                   .samples = {SAMPLES, COUNT(SAMPLES)},                               \
                                                   .extras = EXTRAS}

#define RESOLVE                                                                                                        \
    static rejoin_resolution resolve(UNUSED text key, rejoin_siblings siblings, UNUSED rejoin_pairs extras,            \
                                     UNUSED text params)

/* The export of wit/upcaster-v1. All calls share an instance, so each must leave the place to write empty. */
#define UPGRADE                                                                                                        \
    static text upgrade(text value);                                                                                   \
    REJOIN_EXPORT("cm32p2|rejoin:upcaster/upcaster@1|upgrade")                                                         \
    const text *rejoin_upgrade(UNUSED const uint8_t *key, UNUSED uint32_t key_length, const uint8_t *value,            \
                               uint32_t value_length, UNUSED const uint8_t *params, UNUSED uint32_t params_length) {   \
        static text answer;                                                                                            \
        answer = upgrade((text){value, value_length});                                                                 \
        return &answer;                                                                                                \
    }                                                                                                                  \
    REJOIN_EXPORT("cm32p2|rejoin:upcaster/upcaster@1|upgrade_post")                                                    \
    void rejoin_upgrade_post(UNUSED const text *answer) {                                                              \
        written_length = written_capacity = 0;                                                                         \
        rejoin_free_all();                                                                                             \
    }                                                                                                                  \
    static text upgrade(text value)

static const rejoin_description DESCRIPTION;

static const rejoin_description *describe(void) {
    return &DESCRIPTION;
}

static rejoin_params_verdict check_params(text params) {
    return (rejoin_params_verdict){.is_error = params.length != 0, .error = REJOIN_TEXT("it takes no params")};
}

static inline rejoin_resolution keep(void) {
    return rejoin_keep_siblings(TEXT("there is no rule for these"));
}

static inline rejoin_resolution deleted(void) {
    return (rejoin_resolution){.tag = REJOIN_DELETED};
}

static inline rejoin_resolution merged_as(text value) {
    return (rejoin_resolution){.tag = REJOIN_MERGED, .payload.bytes = value};
}

/* ---- Text ---- */

static inline int compare(text a, text b) {
    return rejoin_compare_bytes(a, b);
}

static inline bool equal(text a, text b) {
    return a.length == b.length && compare(a, b) == 0;
}

/* At most the first `count` bytes. */
static inline text take(text whole, uint32_t count) {
    return (text){whole.bytes, count < whole.length ? count : whole.length};
}

/* What `take` leaves. */
static inline text skip(text whole, uint32_t count) {
    count = take(whole, count).length;
    return (text){whole.bytes + count, whole.length - count};
}

/* Up to the first separator; all if there is none. */
static inline text before(text whole, uint8_t separator) {
    EACH (i, whole) {
        if (whole.bytes[i] == separator) {
            return take(whole, i);
        }
    }
    return whole;
}

/* Behind the first separator; nothing if there is none. */
static inline text after(text whole, uint8_t separator) {
    return skip(whole, before(whole, separator).length + 1);
}

static inline bool starts_with(text whole, text start) {
    return equal(take(whole, start.length), start);
}

static inline bool ends_with(text whole, text end) {
    return whole.length >= end.length && equal(skip(whole, whole.length - end.length), end);
}

static inline bool is_space(uint8_t byte) {
    return byte == ' ' || byte == '\t' || byte == '\r' || byte == '\n';
}

static inline text trim(text whole) {
    while (whole.length && is_space(whole.bytes[0])) {
        whole = skip(whole, 1);
    }
    while (whole.length && is_space(whole.bytes[whole.length - 1])) {
        whole.length--;
    }
    return whole;
}

static inline text lower_case(text whole) {
    uint8_t *lower = rejoin_allocate(1, whole.length);
    EACH (i, whole) {
        uint8_t byte = whole.bytes[i];
        lower[i] = byte >= 'A' && byte <= 'Z' ? byte + ('a' - 'A') : byte;
    }
    return (text){lower, whole.length};
}

/* FNV-1a. */
static inline uint32_t hash(text whole) {
    uint32_t state = 2166136261u;
    EACH (i, whole) {
        state = (state ^ whole.bytes[i]) * 16777619u;
    }
    return state;
}

/* ---- Numbers ---- */

static inline int64_t maximum(int64_t a, int64_t b) {
    return a > b ? a : b;
}

/* One to eighteen decimal digits, without a sign. */
static inline bool parse_number(text digits, int64_t *number) {
    if (digits.length == 0 || digits.length > 18) {
        return false;
    }
    *number = 0;
    EACH (i, digits) {
        if (digits.bytes[i] < '0' || digits.bytes[i] > '9') {
            return false;
        }
        *number = *number * 10 + (digits.bytes[i] - '0');
    }
    return true;
}

/* `12` or `12.5`. */
static inline bool parse_decimal(text digits, double *number) {
    int64_t whole, fraction = 0;
    text places = after(digits, '.');
    if (!parse_number(before(digits, '.'), &whole) || (places.length && !parse_number(places, &fraction))) {
        return false;
    }
    double scale = 1;
    EACH (i, places) {
        scale *= 10;
    }
    *number = whole + fraction / scale;
    return true;
}

/* `major.minor.patch`. */
static inline bool parse_version(text version, int64_t parts[3]) {
    text rest = after(version, '.');
    return parse_number(before(version, '.'), &parts[0]) && parse_number(before(rest, '.'), &parts[1]) &&
           parse_number(after(rest, '.'), &parts[2]);
}

static inline int compare_versions(const int64_t a[3], const int64_t b[3]) {
    for (int i = 0; i < 3; i++) {
        if (a[i] != b[i]) {
            return a[i] < b[i] ? -1 : 1;
        }
    }
    return 0;
}

/* `2026-08-01T10:00:00` and then `Z` or an offset such as `+02:00`, as seconds since a day long ago. */
static inline bool parse_instant(text date, int64_t *seconds) {
    int64_t year, fields[5], zone_hours = 0, zone_minutes = 0;
    if (date.length < 20 || !parse_number(take(date, 4), &year)) {
        return false;
    }
    for (int i = 0; i < 5; i++) {
        if (date.bytes[4 + 3 * i] != "--T::"[i] || !parse_number(take(skip(date, 5 + 3 * i), 2), &fields[i])) {
            return false;
        }
    }
    text zone = skip(date, 19);
    bool has_offset = zone.length == 6 && (zone.bytes[0] == '+' || zone.bytes[0] == '-') &&
                      parse_number(before(skip(zone, 1), ':'), &zone_hours) &&
                      parse_number(after(zone, ':'), &zone_minutes);
    if (!has_offset && !equal(zone, TEXT("Z"))) {
        return false;
    }
    year -= fields[0] <= 2; /* Years begin in March, so that a leap day is the last. */
    int64_t days = year * 365 + year / 4 - year / 100 + year / 400 + (153 * ((fields[0] + 9) % 12) + 2) / 5 + fields[1];
    int64_t offset = (zone_hours * 60 + zone_minutes) * (zone.bytes[0] == '-' ? -1 : 1);
    *seconds = ((days * 24 + fields[2]) * 60 + fields[3] - offset) * 60 + fields[4];
    return true;
}

/* Takes a protobuf varint from the front. */
static inline bool read_varint(text *rest, uint64_t *number) {
    *number = 0;
    for (int shift = 0; shift < 64 && rest->length; shift += 7) {
        uint8_t byte = rest->bytes[0];
        *rest = skip(*rest, 1);
        *number |= (uint64_t)(byte & 0x7f) << shift;
        if (byte < 0x80) {
            return true;
        }
    }
    return false;
}

/* ---- Lists ---- */

typedef struct {
    text *items;
    uint32_t length, capacity;
} list;

static inline void push(list *all, text item) {
    if (all->length == all->capacity) {
        all->capacity = all->capacity * 2 + 16;
        text *moved = (text *)rejoin_allocate(4, all->capacity * sizeof item);
        EACH (i, *all) {
            moved[i] = all->items[i];
        }
        all->items = moved;
    }
    all->items[all->length++] = item;
}

/* The place of the item, or the length of the list. */
static inline uint32_t find(list all, text item) {
    EACH (i, all) {
        if (equal(all.items[i], item)) {
            return i;
        }
    }
    return all.length;
}

static inline bool contains(list all, text item) {
    return find(all, item) < all.length;
}

/* Adds the parts of a text; empty ones are left out. */
static inline void split(list *all, text rest, uint8_t separator) {
    while (rest.length) {
        text part = before(rest, separator);
        if (part.length) {
            push(all, part);
        }
        rest = skip(rest, part.length + 1);
    }
}

/* Shell sort, in place. */
static inline void sort_by(list all, int (*order)(text, text)) {
    for (uint32_t gap = all.length; gap > 1;) {
        gap = gap / 3 + 1;
        for (uint32_t i = gap; i < all.length; i++) {
            text item = all.items[i];
            uint32_t place = i;
            for (; place >= gap && order(all.items[place - gap], item) > 0; place -= gap) {
                all.items[place] = all.items[place - gap];
            }
            all.items[place] = item;
        }
    }
}

/* Sorted and each once, in the memory of the given list. */
static inline list set_of(list all) {
    sort_by(all, compare);
    uint32_t kept = 0;
    EACH (i, all) {
        if (kept == 0 || !equal(all.items[kept - 1], all.items[i])) {
            all.items[kept++] = all.items[i];
        }
    }
    all.length = kept;
    return all;
}

static inline list lines_in(text value) {
    list all = {0};
    split(&all, value, '\n');
    return all;
}

/* ---- Siblings ---- */

/* The lines of all siblings, in the order met. */
static inline list lines_of(rejoin_siblings siblings) {
    list all = {0};
    EACH (i, siblings) {
        split(&all, VALUE(i), '\n');
    }
    return all;
}

static inline list union_of(rejoin_siblings siblings) {
    return set_of(lines_of(siblings));
}

/* In canonical order. */
static inline bool is_greater(rejoin_siblings siblings, uint32_t a, uint32_t b) {
    return rejoin_compare_siblings(&siblings.items[a], &siblings.items[b]) > 0;
}

/* By write time, then in canonical order. */
static inline bool is_later(rejoin_siblings siblings, uint32_t a, uint32_t b) {
    return TIME(a) != TIME(b) ? TIME(a) > TIME(b) : is_greater(siblings, a, b);
}

static inline uint32_t latest(rejoin_siblings siblings) {
    uint32_t best = 0;
    EACH (i, siblings) {
        if (is_later(siblings, i, best)) {
            best = i;
        }
    }
    return best;
}

/* Empty if there is none of that name. */
static inline text metadata(const rejoin_sibling *sibling, text name) {
    EACH (i, sibling->metadata) {
        if (equal(sibling->metadata.items[i].name, name)) {
            return sibling->metadata.items[i].value;
        }
    }
    return TEXT("");
}

/* Null if the server gave none. */
static inline const text *ancestor_in(rejoin_pairs extras) {
    EACH (i, extras) {
        if (equal(extras.items[i].name, TEXT("ancestor"))) {
            return &extras.items[i].value;
        }
    }
    return NULL;
}

/* ---- Writing ---- */

static uint8_t *written;
static uint32_t written_length, written_capacity;

static inline void write_byte(uint8_t byte) {
    if (written_length == written_capacity) {
        written_capacity = written_capacity * 2 + 256;
        written = rejoin_realloc(written, written_length, 1, written_capacity);
    }
    written[written_length++] = byte;
}

static inline void write_text(text whole) {
    EACH (i, whole) {
        write_byte(whole.bytes[i]);
    }
}

static inline void write_number(uint64_t number) {
    if (number >= 10) {
        write_number(number / 10);
    }
    write_byte('0' + number % 10);
}

static inline void write_varint(uint64_t number) {
    for (; number >= 0x80; number >>= 7) {
        write_byte(number | 0x80);
    }
    write_byte(number);
}

static inline void start_line(void) {
    if (written_length) {
        write_byte('\n');
    }
}

static inline void write_line(text line) {
    start_line();
    write_text(line);
}

static inline void write_list(list all, uint8_t separator) {
    EACH (i, all) {
        if (i > 0) {
            write_byte(separator);
        }
        write_text(all.items[i]);
    }
}

static inline rejoin_resolution merged(void) {
    return merged_as((text){written, written_length});
}

static inline rejoin_resolution merged_lines(list all) {
    write_list(all, '\n');
    return merged();
}

static inline rejoin_resolution merged_number(uint64_t number) {
    write_number(number);
    return merged();
}
