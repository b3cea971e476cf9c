/* The resolver `line-union`: the union of the lines of all siblings, sorted, each once.
 * If the bucket retains ancestors, a line that one sibling has removed stays removed.
 *
 * Invariant: the answer depends on the values alone, never on the order of the siblings.
 */
#include "rejoin_bytes.h"
#include "rejoin_resolver.h"

#define SIBLING(text) \
    {.value = REJOIN_TEXT(text), .content_type = REJOIN_TEXT("text/plain"), .written_at_ms = 1700000000000}

/* Calls that the server tries the laws on, in canonical order: by value. */
static const rejoin_sibling SHARED[] = {SIBLING("apple\npear"), SIBLING("pear\nplum")};
static const rejoin_sibling EMPTY[] = {SIBLING(""), SIBLING("apple"), SIBLING("quince")};
static const rejoin_sample SAMPLES[] = {
    {.key = REJOIN_TEXT("list"), .siblings = {SHARED, 2}},
    {.key = REJOIN_TEXT("list"), .siblings = {EMPTY, 3}}};

/* Asks for the ancestor. Remove it if your rule does not use one. */
static const rejoin_pair EXTRAS[] = {{.name = REJOIN_TEXT("three-way")}};

static const rejoin_description *describe(void) {
    static const rejoin_description DESCRIPTION = {
        .name = REJOIN_TEXT("line-union"),
        .version = REJOIN_TEXT("0.1.0"),
        .laws = REJOIN_COMMUTATIVE | REJOIN_ASSOCIATIVE | REJOIN_IDEMPOTENT,
        .samples = {SAMPLES, sizeof SAMPLES / sizeof *SAMPLES},
        .extras = {EXTRAS, sizeof EXTRAS / sizeof *EXTRAS}};
    return &DESCRIPTION;
}

static rejoin_params_verdict check_params(rejoin_bytes params) {
    return (rejoin_params_verdict){
        .is_error = params.length != 0,
        .error = REJOIN_TEXT("line-union takes no params; bind the bucket with empty params")};
}

/* An empty line is no line, so an empty value is an empty list. */
static rejoin_list lines_of(rejoin_bytes value) {
    rejoin_list lines = {0};
    for (uint32_t start = 0, end = 0; start < value.length; start = end + 1) {
        for (end = start; end < value.length && value.bytes[end] != '\n'; end++) {
        }
        if (end > start) {
            rejoin_push(&lines, (rejoin_bytes){value.bytes + start, end - start});
        }
    }
    return lines;
}

static rejoin_resolution resolve(rejoin_bytes key, rejoin_siblings siblings, rejoin_pairs extras,
                                 rejoin_bytes params) {
    (void)key, (void)params;
    const rejoin_bytes *ancestor = rejoin_find(extras, "ancestor");
    rejoin_list old = lines_of(ancestor ? *ancestor : rejoin_text("")), all = {0}, removed = {0};
    for (uint32_t i = 0; i < siblings.length; i++) {
        rejoin_list own = lines_of(siblings.items[i].value);
        for (uint32_t j = 0; j < own.length; j++) {
            rejoin_push(&all, own.items[j]);
        }
        if (old.length > 0) {
            rejoin_sort(own);
        }
        for (uint32_t j = 0; j < old.length; j++) {
            if (!rejoin_contains(own, old.items[j])) {
                rejoin_push(&removed, old.items[j]);
            }
        }
    }
    rejoin_sort(all);
    rejoin_sort(removed);
    rejoin_buffer merged = {0};
    for (uint32_t i = 0; i < all.length; i++) {
        rejoin_bytes line = all.items[i];
        if ((i > 0 && rejoin_equal(all.items[i - 1], line)) || rejoin_contains(removed, line)) {
            continue;
        }
        if (merged.length > 0) {
            rejoin_extend(&merged, rejoin_text("\n"));
        }
        rejoin_extend(&merged, line);
    }
    return (rejoin_resolution){.tag = REJOIN_MERGED, .payload.bytes = {merged.bytes, merged.length}};
}
