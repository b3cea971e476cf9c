/* The exports of wit/updater-v1, for a data type written in C.
 *
 * Include it once, after rejoin_resolver.h, and define the three functions declared below. An answer
 * may point into the arguments, into static data, or into memory from `rejoin_allocate`.
 *
 * Invariant: many calls share one instance, so a function must not rely on what an earlier one left.
 */
#ifndef REJOIN_UPDATER_H
#define REJOIN_UPDATER_H

#include "rejoin_plugin.h"

/* Who applies an operation. The pair of `actor` and `counter` names one operation for ever. */
typedef struct {
    rejoin_bytes actor;
    uint64_t counter;
    uint64_t now_ms;
} rejoin_writer;

typedef struct {
    rejoin_bytes code;
    rejoin_bytes message;
} rejoin_refusal;

/* `result<applied, refusal>`. */
typedef struct {
    uint8_t is_refused;
    union {
        struct {
            rejoin_bytes delta;
            uint8_t needs_latest;
        } applied;
        rejoin_refusal refusal;
    } payload;
} rejoin_apply_result;

/* `result<shown, refusal>`. */
typedef struct {
    uint8_t is_refused;
    union {
        struct {
            rejoin_bytes value;
            rejoin_bytes content_type;
        } shown;
        rejoin_refusal refusal;
    } payload;
} rejoin_view_result;

typedef struct {
    const rejoin_bytes *items;
    uint32_t length;
} rejoin_operations;

#ifdef __wasm__
_Static_assert(sizeof(rejoin_apply_result) == 20, "the tag and two strings");
_Static_assert(sizeof(rejoin_view_result) == 20, "the tag and two strings");
#endif

/* Turns an operation into a delta. `state` is NULL if the key has no live value. */
static rejoin_apply_result apply(rejoin_bytes key, const rejoin_bytes *state, rejoin_bytes operation, rejoin_writer by,
                                 rejoin_bytes params);

/* What a reader sees. Refuses bytes that are not a state of this type. */
static rejoin_view_result view(rejoin_bytes key, rejoin_bytes state, rejoin_bytes params);

/* Typical operations, at most 32, for the law check. */
static rejoin_operations operations(rejoin_bytes params);

static inline rejoin_apply_result rejoin_applied(rejoin_bytes delta, bool needs_latest) {
    return (rejoin_apply_result){.payload.applied = {delta, needs_latest}};
}

static inline rejoin_apply_result rejoin_refuse_operation(rejoin_bytes code, rejoin_bytes message) {
    return (rejoin_apply_result){.is_refused = 1, .payload.refusal = {code, message}};
}

static inline rejoin_view_result rejoin_shown(rejoin_bytes value, rejoin_bytes content_type) {
    return (rejoin_view_result){.payload.shown = {value, content_type}};
}

static inline rejoin_view_result rejoin_refuse_state(rejoin_bytes code, rejoin_bytes message) {
    return (rejoin_view_result){.is_refused = 1, .payload.refusal = {code, message}};
}

REJOIN_EXPORT("cm32p2|rejoin:updater/updater@1|apply")
const rejoin_apply_result *rejoin_apply(const uint8_t *key, uint32_t key_length, uint32_t has_state,
                                        const uint8_t *state, uint32_t state_length, const uint8_t *operation,
                                        uint32_t operation_length, const uint8_t *actor, uint32_t actor_length,
                                        uint64_t counter, uint64_t now_ms, const uint8_t *params,
                                        uint32_t params_length) {
    static rejoin_apply_result answer;
    rejoin_bytes given = {state, state_length};
    rejoin_writer by = {{actor, actor_length}, counter, now_ms};
    answer = apply((rejoin_bytes){key, key_length}, has_state ? &given : NULL,
                   (rejoin_bytes){operation, operation_length}, by, (rejoin_bytes){params, params_length});
    return &answer;
}

REJOIN_EXPORT("cm32p2|rejoin:updater/updater@1|apply_post")
void rejoin_apply_post(const rejoin_apply_result *answer) {
    (void)answer;
    rejoin_free_all();
}

REJOIN_EXPORT("cm32p2|rejoin:updater/updater@1|view")
const rejoin_view_result *rejoin_view(const uint8_t *key, uint32_t key_length, const uint8_t *state,
                                      uint32_t state_length, const uint8_t *params, uint32_t params_length) {
    static rejoin_view_result answer;
    answer = view((rejoin_bytes){key, key_length}, (rejoin_bytes){state, state_length},
                  (rejoin_bytes){params, params_length});
    return &answer;
}

REJOIN_EXPORT("cm32p2|rejoin:updater/updater@1|view_post")
void rejoin_view_post(const rejoin_view_result *answer) {
    (void)answer;
    rejoin_free_all();
}

REJOIN_EXPORT("cm32p2|rejoin:updater/updater@1|operations")
const rejoin_operations *rejoin_list_operations(const uint8_t *params, uint32_t params_length) {
    static rejoin_operations answer;
    answer = operations((rejoin_bytes){params, params_length});
    return &answer;
}

REJOIN_EXPORT("cm32p2|rejoin:updater/updater@1|operations_post")
void rejoin_list_operations_post(const rejoin_operations *answer) {
    (void)answer;
    rejoin_free_all();
}

#endif
