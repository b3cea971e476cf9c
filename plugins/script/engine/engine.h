/* The one QuickJS context of an instance, and the memory of a call. */
#ifndef REJOIN_ENGINE_H
#define REJOIN_ENGINE_H

#include "quickjs.h"

#define EXPORT(name) __attribute__((export_name(name)))

typedef struct {
    const uint8_t *bytes;
    uint32_t length;
} Bytes;

extern JSContext *js;

/* Zeroed memory that lasts until `end_call`. */
void *allocate(size_t size);

/* Calls an export of the module that was evaluated last, and frees the arguments. Traps if it throws. The result lasts until
 * `end_call`. */
JSValueConst call_runtime(const char *name, int count, JSValue *arguments);

/* The UTF-8 of a string, until `end_call`. */
Bytes bytes_of(JSValueConst text);

JSValue new_text(Bytes text);

void end_call(void);

#endif
