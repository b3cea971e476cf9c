/* The resolver `stock-count`, for a bucket with edits. Its documents look like this:
 *
 *     {"items": [{"id": "tea", "qty": 2}, {"id": "jam", "qty": 1}], "minimum": 5, "total": 3}
 *
 * The node merges concurrent saves by the layout, asks `resolve` about `minimum`, and lets `finish` compute the total.
 *
 * Invariant: `finish` leaves a finished document unchanged, and the order of the siblings never matters to `resolve`.
 */
#include "rejoin_finisher.h"
#include "rejoin_json.h"
#include "rejoin_resolver.h"

#define JSON(...) #__VA_ARGS__

/* Items are matched by `id`, and changes of a `qty` add up. Under `latest` and `whole`, the later save wins. */
static const char LAYOUT[] = JSON({
  "fields": {
    "items": {"by": "id", "items": {"fields": {"qty": "sum"}, "others": "latest"}},
    "minimum": "single",
    "total": "whole"
  },
  "others": "latest"
});

/* The field's value if it is a whole number from 0 to 9999, and otherwise -1. */
static int32_t quantity(const rejoin_json *object, const char *name) {
    int64_t number;
    return rejoin_json_integer(rejoin_json_field(object, name), &number) && number >= 0 && number <= 9999 ? number : -1;
}

/* Returns the document to store, or the reason for refusing the save. */
static rejoin_finished finish(rejoin_save save) {
    const rejoin_json *document = rejoin_json_parse(save.merged);
    if (!document) {
        return (rejoin_finished){.is_refused = true, .bytes = REJOIN_TEXT("the document is nested too deeply")};
    }
    const rejoin_json *items = rejoin_json_field(document, "items");
    uint32_t total = 0;
    for (const rejoin_json *item = items ? items->first : NULL; item; item = item->next) {
        int32_t qty = quantity(item, "qty");
        if (qty < 0) {
            return (rejoin_finished){.is_refused = true,
                                     .bytes = REJOIN_TEXT("each item needs a qty, a whole number from 0 to 9999")};
        }
        total += qty;
    }

    rejoin_buffer finished = {0};
    rejoin_extend(&finished, rejoin_text("{"));
    for (const rejoin_json *field = document->first; field; field = field->next) {
        if (!rejoin_equal(field->name->string, rejoin_text("total"))) {
            rejoin_extend(&finished, field->name->source);
            rejoin_extend(&finished, rejoin_text(":"));
            rejoin_extend(&finished, field->source);
            rejoin_extend(&finished, rejoin_text(","));
        }
    }
    rejoin_message end = {0};
    rejoin_append(&end, "\"total\":");
    rejoin_append_number(&end, total);
    rejoin_append(&end, "}");
    rejoin_extend(&finished, rejoin_text_of(&end));
    return (rejoin_finished){.bytes = {finished.bytes, finished.length}};
}

/* If two writers change `minimum`, the higher one wins. The node asks only about conflicts that the layout
 * leaves open, and takes only those fields from the answer. */
static rejoin_resolution resolve(rejoin_bytes key, rejoin_siblings siblings, rejoin_pairs extras,
                                 rejoin_bytes params) {
    (void)key, (void)extras, (void)params;
    int32_t highest = 0;
    for (uint32_t i = 0; i < siblings.length; i++) {
        int32_t minimum = quantity(rejoin_json_parse(siblings.items[i].value), "minimum");
        if (minimum < 0) {
            return rejoin_keep_siblings(rejoin_text("stock-count merges only a minimum from 0 to 9999"));
        }
        highest = minimum > highest ? minimum : highest;
    }
    static rejoin_message answer;
    answer.length = 0;
    rejoin_append(&answer, "{\"minimum\":");
    rejoin_append_number(&answer, highest);
    rejoin_append(&answer, "}");
    return (rejoin_resolution){.tag = REJOIN_MERGED, .payload.bytes = rejoin_text_of(&answer)};
}

static const rejoin_description *describe(void) {
    /* The law check starts from these siblings. */
    static const rejoin_sibling SIBLINGS[] = {{.value = REJOIN_TEXT(JSON({"minimum":12}))},
                                              {.value = REJOIN_TEXT(JSON({"minimum":5}))}};
    static const rejoin_sample SAMPLES[] = {{.key = REJOIN_TEXT("shop"), .siblings = {SIBLINGS, 2}}};
    static const rejoin_pair EXTRAS[] = {{REJOIN_TEXT("fields"), REJOIN_TEXT(LAYOUT)}};
    static const rejoin_description DESCRIPTION = {
        .name = REJOIN_TEXT("stock-count"),
        .version = REJOIN_TEXT("0.1.0"),
        .laws = REJOIN_COMMUTATIVE | REJOIN_ASSOCIATIVE | REJOIN_IDEMPOTENT,
        .samples = {SAMPLES, sizeof SAMPLES / sizeof *SAMPLES},
        .extras = {EXTRAS, sizeof EXTRAS / sizeof *EXTRAS}};
    return &DESCRIPTION;
}

static rejoin_params_verdict check_params(rejoin_bytes params) {
    return (rejoin_params_verdict){
        .is_error = params.length != 0,
        .error = REJOIN_TEXT("stock-count takes no params; bind the bucket with empty params")};
}
