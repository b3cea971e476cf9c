/* Makes the exports of a validator from the plugin's function `validate`. Holds no policy.
 *
 * Include it once, and define `describe`, `check_params` and `validate`. A plugin that is also a
 * resolver includes rejoin_resolver.h first.
 *
 * Invariant: each validation has an instance of its own, so its memory is never freed.
 */
#ifndef REJOIN_VALIDATOR_H
#define REJOIN_VALIDATOR_H

#include "rejoin_json.h"

typedef enum { REJOIN_PUT, REJOIN_DELETE, REJOIN_APPLY, REJOIN_MERGE, REJOIN_CHECK } rejoin_action;

typedef struct {
    rejoin_bytes data;
    rejoin_bytes content_type;
    /* An object of strings, or NULL. */
    const rejoin_json *metadata;
    /* Zero if the value never expires. */
    uint64_t expires_at_ms;
} rejoin_value;

typedef struct {
    rejoin_bytes key;
    rejoin_action action;
    /* The client's name. Empty without authentication, and for a merge or a check. */
    rejoin_bytes caller;
    /* What a get will return after the write. Absent for a delete. */
    const rejoin_value *next;
    /* What a get returns now. Absent for a new key, a merge or a check. */
    const rejoin_value *previous;
    /* The operation on a data type. Empty for the other actions. */
    rejoin_bytes operation;
    /* The time of the write, in milliseconds since 1970. */
    uint64_t now_ms;
    /* Whether the values and the operation are binary documents, such as those of Yjs. */
    bool is_document;
    rejoin_bytes params;
} rejoin_write;

/* `result<_, refusal>`. */
typedef struct {
    uint8_t is_refused;
    rejoin_bytes code;
    rejoin_bytes message;
} rejoin_verdict;

static inline rejoin_verdict rejoin_accept(void) { return (rejoin_verdict){0}; }

/* The code is for programs, and the message for people. Neither may lie on the stack. */
static inline rejoin_verdict rejoin_refuse(const char *code, const char *message) {
    return (rejoin_verdict){1, rejoin_text(code), rejoin_text(message)};
}

/* A rule that ends without a verdict could accept the write by chance. */
#pragma GCC diagnostic error "-Wreturn-type"

static rejoin_verdict validate(const rejoin_write *write);

#ifndef REJOIN_RESOLVER_H
static const rejoin_description *describe(void);
static rejoin_params_verdict check_params(rejoin_bytes params);

REJOIN_EXPORT("cm32p2|rejoin:plugin/about@1|describe")
const rejoin_description *rejoin_describe(void) { return describe(); }

REJOIN_EXPORT("cm32p2|rejoin:plugin/about@1|check-params")
const rejoin_params_verdict *rejoin_check_params(const uint8_t *params, uint32_t params_length) {
    static rejoin_params_verdict answer;
    answer = check_params((rejoin_bytes){params, params_length});
    return &answer;
}
#endif

static rejoin_bytes rejoin_extra(rejoin_pairs extras, const char *name) {
    const rejoin_bytes *found = rejoin_find(extras, name);
    return found ? *found : rejoin_text("");
}

static uint64_t rejoin_extra_number(rejoin_pairs extras, const char *name) {
    rejoin_bytes digits = rejoin_extra(extras, name);
    uint64_t number = 0;
    for (uint32_t i = 0; i < digits.length; i++) {
        number = 10 * number + (digits.bytes[i] - '0');
    }
    return number;
}

static rejoin_action rejoin_extra_action(rejoin_pairs extras) {
    static const char *const NAMES[] = {"put", "delete", "apply", "merge", "check"};
    const rejoin_bytes *name = rejoin_find(extras, "action");
    for (rejoin_action action = REJOIN_PUT; action <= REJOIN_CHECK; action++) {
        if (!name || rejoin_equal(*name, rejoin_text(NAMES[action]))) {
            return action;
        }
    }
    __builtin_trap(); /* Refuses an action that the rule cannot know. */
}

REJOIN_EXPORT("cm32p2|rejoin:plugin/validator@1|validate")
const rejoin_verdict *rejoin_validate(const uint8_t *key, uint32_t key_length,
                                      const uint8_t *value, uint32_t value_length,
                                      const uint8_t *content_type, uint32_t content_type_length,
                                      const rejoin_pair *metadata, uint32_t metadata_length,
                                      uint64_t written_at_ms,
                                      const rejoin_pair *value_extras, uint32_t value_extras_length,
                                      const rejoin_pair *extras_list, uint32_t extras_length,
                                      const uint8_t *params, uint32_t params_length) {
    (void)metadata, (void)metadata_length, (void)written_at_ms, (void)value_extras, (void)value_extras_length;
    rejoin_pairs extras = {extras_list, extras_length};
    rejoin_action action = rejoin_extra_action(extras);
    rejoin_value next = {
        .data = {value, value_length},
        .content_type = {content_type, content_type_length},
        .metadata = rejoin_json_parse(rejoin_extra(extras, "metadata")),
        .expires_at_ms = rejoin_extra_number(extras, "expires-at-ms")};
    rejoin_value previous = {
        .data = rejoin_extra(extras, "previous"),
        .content_type = rejoin_extra(extras, "previous-content-type"),
        .metadata = rejoin_json_parse(rejoin_extra(extras, "previous-metadata")),
        .expires_at_ms = rejoin_extra_number(extras, "previous-expires-at-ms")};
    static rejoin_verdict answer;
    answer = validate(&(rejoin_write){
        .key = {key, key_length},
        .action = action,
        .caller = rejoin_extra(extras, "caller"),
        .next = action == REJOIN_DELETE ? NULL : &next,
        .previous = rejoin_find(extras, "previous") ? &previous : NULL,
        .operation = rejoin_extra(extras, "operation"),
        .now_ms = rejoin_extra_number(extras, "now-ms"),
        .is_document = rejoin_find(extras, "document") != NULL,
        .params = {params, params_length}});
    return &answer;
}

#endif
