/* Precedes every source file, also those of QuickJS. A call costs checks of the stack, the fuel and the clock, so the smallest
 * functions are inlined. Optimizing everything for speed gains little more, and a node would compile for longer. */
#ifndef REJOIN_INLINING_H
#define REJOIN_INLINING_H

#define inline inline __attribute__((always_inline))

#include "quickjs.h"

#include <string.h>

/* QuickJS reads every operand of its bytecode with `memcpy`, which a freestanding compiler takes for an unknown function. */
#define memcpy(to, from, length) (__builtin_constant_p(length) ? __builtin_memcpy(to, from, length) : (memcpy)(to, from, length))

__attribute__((always_inline)) void JS_FreeValueRT(JSRuntime *runtime, JSValue value);

#endif
