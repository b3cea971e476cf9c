/* The exports of wit/v1 and wit/updater-v1. Each passes its arguments to the function of the same name in ../runtime/plugin.js, and
 * lays out the array that it returns by the canonical ABI. A node removes the exports that a script has no function for.
 */
#include "engine.h"

/* Exports a function with its `_post`, which the host calls when it has read the answer. */
#define CONTRACT(interface, name, function)                                                      \
    EXPORT("cm32p2|rejoin:" interface "@1|" name "_post") void function##_post(void *answer) { \
        end_call();                                                                              \
    }                                                                                            \
    EXPORT("cm32p2|rejoin:" interface "@1|" name) void *function
#define CALL(name, ...) call_runtime(name, sizeof((JSValue[]){__VA_ARGS__}) / sizeof(JSValue), (JSValue[]){__VA_ARGS__})

typedef struct {
    void *items;
    uint32_t length;
} List;

typedef struct {
    Bytes name, value;
} Extra;

typedef struct {
    Bytes value, content_type;
    List metadata;
    uint64_t written_at_ms;
    List extras;
} Sibling;

typedef struct {
    Bytes key;
    List siblings;
    Bytes params;
} Sample;

typedef struct {
    Bytes name, version;
    uint8_t laws;
    List samples, extras;
} Description;

/* Every result and variant of the contract begins like this. */
typedef struct {
    uint8_t tag;
    Bytes first, second;
} Variant;

_Static_assert(sizeof(Sibling) == 40 && sizeof(Description) == 36 && sizeof(Variant) == 20, "the canonical ABI");

enum { ALL_LAWS = 7, OK = 0 };

static JSValue buffer(const uint8_t *bytes, uint32_t length) { return JS_NewArrayBufferCopy(js, bytes, length); }

static JSValue text(const uint8_t *bytes, uint32_t length) { return new_text((Bytes){bytes, length}); }

/* The array keeps it alive. */
static JSValueConst item(JSValueConst array, uint32_t index) {
    JSValue value = JS_GetPropertyUint32(js, array, index);
    JS_FreeValue(js, value);
    return value;
}

static List list_for(JSValueConst array, size_t item_size) {
    int64_t length = 0;
    JS_GetLength(js, array, &length);
    return (List){allocate((size_t)length * item_size), (uint32_t)length};
}

static JSValue by_name(const Extra *extras, uint32_t extra_count) {
    JSValue named = JS_NewObject(js);
    for (uint32_t i = 0; i < extra_count; i++) {
        JSAtom name = JS_NewAtomLen(js, (const char *)extras[i].name.bytes, extras[i].name.length);
        JS_DefinePropertyValue(js, named, name, buffer(extras[i].value.bytes, extras[i].value.length), JS_PROP_C_W_E);
        JS_FreeAtom(js, name);
    }
    return named;
}

/* From [tag, text, text]. */
static Variant *variant(JSValueConst answer) {
    Variant *result = allocate(sizeof *result);
    *result = (Variant){(uint8_t)JS_VALUE_GET_INT(item(answer, 0)), bytes_of(item(answer, 1)), bytes_of(item(answer, 2))};
    return result;
}

/* From [key, ...values]. */
static Sample sample(JSValueConst texts) {
    List siblings = list_for(texts, sizeof(Sibling));
    siblings.length--;
    for (uint32_t i = 0; i < siblings.length; i++) {
        ((Sibling *)siblings.items)[i] = (Sibling){.value = bytes_of(item(texts, i + 1)), .written_at_ms = 1};
    }
    return (Sample){.key = bytes_of(item(texts, 0)), .siblings = siblings};
}

CONTRACT("plugin/about", "describe", describe)(void) {
    JSValueConst answer = call_runtime("describe", 0, NULL), samples = item(answer, 2), extras = item(answer, 3);
    Description *result = allocate(sizeof *result);
    *result = (Description){bytes_of(item(answer, 0)), bytes_of(item(answer, 1)), JS_ToBool(js, item(answer, 4)) ? ALL_LAWS : 0,
                            list_for(samples, sizeof(Sample)), list_for(extras, sizeof(Extra))};
    for (uint32_t i = 0; i < result->samples.length; i++) {
        ((Sample *)result->samples.items)[i] = sample(item(samples, i));
    }
    for (uint32_t i = 0; i < result->extras.length; i++) {
        ((Extra *)result->extras.items)[i] = (Extra){bytes_of(item(item(extras, i), 0)), bytes_of(item(item(extras, i), 1))};
    }
    return result;
}

CONTRACT("plugin/about", "check-params", check_params)(const uint8_t *params, uint32_t params_length) {
    return variant(CALL("checkParams", buffer(params, params_length)));
}

CONTRACT("plugin/resolver", "resolve", resolve)(const uint8_t *key, uint32_t key_length, const Sibling *siblings, uint32_t sibling_count,
                                                const Extra *extras, uint32_t extra_count, const uint8_t *params,
                                                uint32_t params_length) {
    JSValue values = JS_NewArray(js);
    for (uint32_t i = 0; i < sibling_count; i++) {
        JS_SetPropertyUint32(js, values, i, buffer(siblings[i].value.bytes, siblings[i].value.length));
    }
    return variant(CALL("resolve", text(key, key_length), values, by_name(extras, extra_count), buffer(params, params_length)));
}

CONTRACT("plugin/validator", "validate", validate)(const uint8_t *key, uint32_t key_length, const uint8_t *value, uint32_t value_length,
                                                   const uint8_t *content_type, uint32_t content_type_length, const Extra *metadata,
                                                   uint32_t metadata_count, uint64_t written_at_ms, const Extra *value_extras,
                                                   uint32_t value_extra_count, const Extra *extras, uint32_t extra_count,
                                                   const uint8_t *params, uint32_t params_length) {
    return variant(CALL("validate", text(key, key_length), buffer(value, value_length), by_name(extras, extra_count),
                        buffer(params, params_length), buffer(key, key_length)));
}

CONTRACT("updater/updater", "apply", apply)(const uint8_t *key, uint32_t key_length, uint32_t has_state, const uint8_t *state,
                                            uint32_t state_length, const uint8_t *operation, uint32_t operation_length,
                                            const uint8_t *actor, uint32_t actor_length, uint64_t counter, uint64_t now_ms,
                                            const uint8_t *params, uint32_t params_length) {
    Variant *result = variant(CALL("apply", text(key, key_length), has_state ? buffer(state, state_length) : JS_UNDEFINED,
                                   buffer(operation, operation_length), text(actor, actor_length), JS_NewNumber(js, (double)counter),
                                   JS_NewNumber(js, (double)now_ms), buffer(params, params_length)));
    if (result->tag == OK) {
        *(uint8_t *)&result->second = 1; /* `needs-latest`: a script's operation may depend on anything in the state. */
    }
    return result;
}

CONTRACT("updater/updater", "view", view)(const uint8_t *key, uint32_t key_length, const uint8_t *state, uint32_t state_length,
                                          const uint8_t *params, uint32_t params_length) {
    return variant(CALL("view", text(key, key_length), buffer(state, state_length), buffer(params, params_length)));
}

CONTRACT("updater/updater", "operations", operations)(const uint8_t *params, uint32_t params_length) {
    JSValueConst texts = call_runtime("operations", 0, NULL);
    List *result = allocate(sizeof *result);
    *result = list_for(texts, sizeof(Bytes));
    for (uint32_t i = 0; i < result->length; i++) {
        ((Bytes *)result->items)[i] = bytes_of(item(texts, i));
    }
    return result;
}
