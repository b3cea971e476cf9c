/* The validator `owner-only`: each value names its owner, and only the owner may change or delete it. */
#include "rejoin_validator.h"

/* A string field of a JSON object. Empty if there is no such field, or the value is not JSON. */
static rejoin_bytes text_field(const rejoin_json *object, const char *name) {
    return rejoin_json_string(rejoin_json_field(object, name));
}

static rejoin_verdict validate(const rejoin_write *write) {
    /* These two come from the cluster itself, so there is no caller to check. */
    if (write->action == REJOIN_MERGE || write->action == REJOIN_CHECK) {
        return rejoin_accept();
    }
    if (write->caller.length == 0) {
        return rejoin_refuse("no-caller", "this bucket needs an authenticated caller");
    }
    if (write->is_document) {
        return rejoin_refuse("not-json", "a binary document cannot name an owner");
    }
    const rejoin_value *previous = write->previous, *next = write->next;
    if (previous && !rejoin_equal(text_field(rejoin_json_parse(previous->data), "owner"), write->caller)) {
        return rejoin_refuse("not-owner", "only the owner may change this key");
    }
    if (!next) {
        return rejoin_accept(); /* The owner deletes the key. */
    }
    if (!rejoin_equal(text_field(rejoin_json_parse(next->data), "owner"), write->caller)) {
        return rejoin_refuse("wrong-owner", "the value must be JSON whose `owner` is the caller");
    }

    /* The rest shows the other parts of a write. If you delete it, delete the fixtures named example-* too. */
    rejoin_bytes closed = text_field(rejoin_json_parse(write->params), "closed");
    if (closed.length > 0 && rejoin_starts_with(write->key, closed)) {
        return rejoin_refuse("closed", "keys with this prefix take no new values");
    }
    if (write->operation.length > 500) {
        return rejoin_refuse("large-operation", "an operation may have 500 bytes");
    }
    bool keeps_expiry = previous && previous->expires_at_ms == next->expires_at_ms;
    if (!keeps_expiry && next->expires_at_ms && next->expires_at_ms < write->now_ms + 60000) {
        return rejoin_refuse("short-life", "a new expiry must be at least a minute away");
    }
    if (previous && !rejoin_equal(previous->content_type, next->content_type)) {
        return rejoin_refuse("content-type", "the content type may not change");
    }
    if (previous && !rejoin_equal(text_field(previous->metadata, "origin"), text_field(next->metadata, "origin"))) {
        return rejoin_refuse("origin", "the metadata `origin` may not change");
    }
    return rejoin_accept();
}

/* Runs when the validator is bound to a bucket, and says what is wrong with the params. */
static rejoin_params_verdict check_params(rejoin_bytes params) {
    return (rejoin_params_verdict){
        .is_error = params.length > 0 && text_field(rejoin_json_parse(params), "closed").length == 0,
        .error = REJOIN_TEXT("the params must be empty, or JSON with a key prefix in the field `closed`")};
}

static const rejoin_description *describe(void) {
    /* The level. Without it, a node shows no caller, no previous value and no deletes. */
    static const rejoin_pair EXTRAS[] = {{REJOIN_TEXT("validates"), REJOIN_TEXT("stored")}};
    static const rejoin_description DESCRIPTION = {
        .name = REJOIN_TEXT("owner-only"),
        .version = REJOIN_TEXT("0.1.0"),
        .extras = {EXTRAS, sizeof EXTRAS / sizeof *EXTRAS}};
    return &DESCRIPTION;
}
