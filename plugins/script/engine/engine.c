/* Starts QuickJS, gives the modules of ../runtime their native functions, and has the exports with which a node packs a script.
 *
 * Invariant: no clock and no entropy reach the engine, so equal calls leave equal memory.
 */
#include "engine.h"

#include "cutils.h"
#include "json.h"
#include "shape.h"

#include <stdlib.h>
#include <string.h>

/* Of the 256 KiB that the linker reserves. Beyond it a script gets a RangeError with its line, instead of a trap. */
#define STACK_BYTES (224 * 1024)
/* Collecting cycles writes to every object, which copies the whole snapshot. Few calls allocate this much. */
#define COLLECT_AFTER_BYTES (16 * 1024 * 1024)
/* What `bounded` allows by default. The engine polls after every 10,000 jumps and calls. */
#define BOUNDED_POLLS 50
#define BOUNDED_BYTES (32 * 1024 * 1024)
/* A job may queue the next one for ever. */
#define JOBS_MAX 1000

enum { LEVEL_ERROR = 3 };
enum { SYNCHRONOUS, MADE_PROMISE, LEFT_JOBS };

typedef struct Block {
    struct Block *next;
    uint64_t bytes[];
} Block;

JSContext *js;
static JSValue runtime_exports, call_result;
static Block *call_blocks;
/* Negative outside `bounded`. */
static int polls_left = -1;
/* An error that was made where the script was interrupted. */
static JSValue interruption;
/* Since the last `finish`. `rejection` is the reason of the first promise that was rejected without a handler. */
static bool has_made_promise;
static int unhandled_count;
static JSValue rejection;
static uint32_t undefined_operand_count;

__attribute__((import_module("cm32p2|rejoin:plugin/log@1"), import_name("emit")))
void emit(uint32_t level, const uint8_t *text, uint32_t length);

/* The clock of the library's shim. */
double __rquickjs_host_now_us(void) { return 0; }

/* ---- Memory ---- */

/* A script must not catch the lack of memory and go on: the node repeats such a call with more. */
static void *granted(void *memory) {
    if (!memory) {
        abort();
    }
    return memory;
}

static void *engine_calloc(void *opaque, size_t count, size_t size) { return granted(calloc(count, size)); }
static void *engine_malloc(void *opaque, size_t size) { return granted(malloc(size)); }
static void *engine_realloc(void *opaque, void *memory, size_t size) { return granted(realloc(memory, size)); }
static void engine_free(void *opaque, void *memory) { free(memory); }
size_t malloc_usable_size(void *memory);
static size_t engine_usable_size(const void *memory) { return malloc_usable_size((void *)memory); }

void *allocate(size_t size) {
    Block *block = granted(calloc(1, sizeof(Block) + size));
    block->next = call_blocks;
    call_blocks = block;
    return block->bytes;
}

EXPORT("cm32p2_realloc") void *place_argument(void *old, uint32_t old_size, uint32_t align, uint32_t size) {
    return memcpy(allocate(size), old, old_size < size ? old_size : size);
}

void end_call(void) {
    JS_FreeValue(js, call_result);
    call_result = JS_UNDEFINED;
    while (call_blocks) {
        Block *block = call_blocks;
        call_blocks = block->next;
        free(block);
    }
}

/* ---- Calls of the runtime ---- */

Bytes bytes_of(JSValueConst text) {
    size_t length;
    const char *utf8 = granted((void *)JS_ToCStringLen(js, &length, text));
    Bytes copy = {memcpy(allocate(length + 1), utf8, length), length};
    JS_FreeCString(js, utf8);
    return copy;
}

JSValue new_text(Bytes text) { return JS_NewStringLen(js, (const char *)text.bytes, text.length); }

static JSValue or_trap(JSValue result) {
    if (JS_IsException(result)) {
        Bytes message = bytes_of(JS_GetException(js));
        emit(LEVEL_ERROR, message.bytes, message.length);
        abort();
    }
    return result;
}

JSValueConst call_runtime(const char *name, int count, JSValue *arguments) {
    JSValue function = or_trap(JS_GetPropertyStr(js, runtime_exports, name));
    call_result = or_trap(JS_Call(js, function, JS_UNDEFINED, count, arguments));
    JS_FreeValue(js, function);
    while (count--) {
        JS_FreeValue(js, arguments[count]);
    }
    return call_result;
}

/* Runs a module's top level, and returns its exports. */
static JSValue evaluate(JSValueConst name, JSValueConst source) {
    Bytes text = bytes_of(source);
    JSValue module = JS_Eval(js, (const char *)text.bytes, text.length, (const char *)bytes_of(name).bytes,
                             JS_EVAL_TYPE_MODULE | JS_EVAL_FLAG_COMPILE_ONLY);
    if (JS_IsException(module)) {
        return module;
    }
    JSValue promise = JS_EvalFunction(js, JS_DupValue(js, module));
    if (JS_IsException(promise)) {
        return promise;
    }
    switch (JS_PromiseState(js, promise)) {
    case JS_PROMISE_FULFILLED:
        return JS_GetModuleNamespace(js, JS_VALUE_GET_PTR(module));
    case JS_PROMISE_REJECTED:
        return JS_Throw(js, JS_PromiseResult(js, promise));
    default:
        return JS_HasException(js) ? JS_EXCEPTION : JS_ThrowSyntaxError(js, "a script cannot use `await`");
    }
}

/* ---- The global `native`, which ../runtime/native.js describes ---- */

static JSValue native_parse(JSContext *context, JSValueConst self, int count, JSValueConst *arguments) {
    size_t length;
    if (!JS_IsString(arguments[0])) {
        const uint8_t *bytes = JS_GetArrayBuffer(js, &length, arguments[0]);
        return bytes ? json_parse(js, bytes, length, arguments[1]) : JS_EXCEPTION;
    }
    const char *text = granted((void *)JS_ToCStringLen(js, &length, arguments[0]));
    JSValue value = json_parse(js, (const uint8_t *)text, length, arguments[1]);
    JS_FreeCString(js, text);
    return value;
}

static JSValue native_write(JSContext *context, JSValueConst self, int count, JSValueConst *arguments) {
    return json_write(js, arguments[0]);
}

static JSValue native_fits(JSContext *context, JSValueConst self, int count, JSValueConst *arguments) {
    return shape_fits(js, arguments[0], arguments[1], arguments[2]);
}

static JSValue native_text(JSContext *context, JSValueConst self, int count, JSValueConst *arguments) {
    size_t length;
    const uint8_t *bytes = JS_GetArrayBuffer(js, &length, arguments[0]);
    return bytes ? new_text((Bytes){bytes, length}) : JS_EXCEPTION;
}

static JSValue native_log(JSContext *context, JSValueConst self, int count, JSValueConst *arguments) {
    Bytes line = bytes_of(arguments[1]);
    emit((uint32_t)JS_VALUE_GET_INT(arguments[0]), line.bytes, line.length);
    return JS_UNDEFINED;
}

static JSValue native_evaluate(JSContext *context, JSValueConst self, int count, JSValueConst *arguments) {
    return evaluate(arguments[0], arguments[1]);
}

/* After a jump, the engine's own error names the line before the loop. One that is made here names that of the loop's last call. */
static int is_interrupted(JSContext *context, void *opaque) {
    if (polls_left > 0 && --polls_left == 0) {
        interruption = JS_NewError(js);
    }
    return polls_left == 0;
}

static JSValue native_bounded(JSContext *context, JSValueConst self, int count, JSValueConst *arguments) {
    polls_left = count > 1 ? JS_VALUE_GET_INT(arguments[1]) : BOUNDED_POLLS;
    JS_SetMemoryLimit(JS_GetRuntime(js), BOUNDED_BYTES);
    JSValue result = JS_Call(js, arguments[0], JS_UNDEFINED, 0, NULL);
    JS_SetMemoryLimit(JS_GetRuntime(js), 0);
    bool was_interrupted = polls_left == 0;
    polls_left = -1;
    if (!JS_IsException(result)) {
        return result;
    }
    JSValue error = JS_GetException(js);
    JS_ClearUncatchableError(js, error);
    if (was_interrupted) {
        JS_SetPropertyStr(js, error, "stack", JS_GetPropertyStr(js, interruption, "stack"));
        JS_FreeValue(js, interruption);
    }
    return JS_Throw(js, error);
}

static void note_promise(JSContext *context, JSPromiseHookType type, JSValueConst promise, JSValueConst parent, void *opaque) {
    has_made_promise = true;
}

static void note_rejection(JSContext *context, JSValueConst promise, JSValueConst reason, bool is_handled, void *opaque) {
    if (is_handled) {
        unhandled_count -= unhandled_count > 0;
    } else if (unhandled_count++ == 0) {
        JS_FreeValue(js, rejection);
        rejection = JS_DupValue(js, reason);
    }
}

static JSValue native_finish(JSContext *context, JSValueConst self, int count, JSValueConst *arguments) {
    JSRuntime *runtime = JS_GetRuntime(js);
    int found = JS_IsJobPending(runtime) ? LEFT_JOBS : has_made_promise ? MADE_PROMISE : SYNCHRONOUS;
    int status = found == LEFT_JOBS;
    for (int jobs = 0; status > 0 && jobs < JOBS_MAX; jobs++) {
        status = JS_ExecutePendingJob(runtime, &context);
    }
    bool is_rejected = unhandled_count > 0;
    has_made_promise = false;
    unhandled_count = 0;
    if (status < 0) {
        return JS_EXCEPTION;
    }
    return is_rejected ? JS_Throw(js, JS_DupValue(js, rejection)) : JS_NewInt32(js, found);
}

/* QuickJS calls it; see ../rebuild. */
void note_operands(JSValue *operands) { undefined_operand_count += JS_IsUndefined(operands[0]) + JS_IsUndefined(operands[1]); }

static JSValue native_undefined_operands(JSContext *context, JSValueConst self, int count, JSValueConst *arguments) {
    return JS_NewUint32(js, undefined_operand_count);
}

/* The engine replaces invalid bytes, but it decodes the three bytes of a surrogate, which UTF-8 forbids. */
static JSValue native_is_utf8(JSContext *context, JSValueConst self, int count, JSValueConst *arguments) {
    size_t length, characters;
    const uint8_t *bytes = JS_GetArrayBuffer(js, &length, arguments[0]);
    if (!bytes) {
        return JS_EXCEPTION;
    }
    bool is_valid = !(utf8_scan((const char *)bytes, length, &characters) & UTF8_HAS_ERRORS);
    for (size_t at = 0; is_valid && characters < length && at + 1 < length; at++) {
        is_valid = bytes[at] != 0xed || bytes[at + 1] < 0xa0;
    }
    return JS_NewBool(js, is_valid);
}

static const JSCFunctionListEntry NATIVE[] = {
    JS_CFUNC_DEF("parse", 2, native_parse),       JS_CFUNC_DEF("write", 1, native_write),
    JS_CFUNC_DEF("text", 1, native_text),         JS_CFUNC_DEF("log", 2, native_log),
    JS_CFUNC_DEF("evaluate", 2, native_evaluate), JS_CFUNC_DEF("bounded", 1, native_bounded),
    JS_CFUNC_DEF("fits", 3, native_fits),         JS_CFUNC_DEF("finish", 0, native_finish),
    JS_CFUNC_DEF("isUtf8", 1, native_is_utf8),    JS_CFUNC_DEF("undefinedOperands", 0, native_undefined_operands),
};

/* ---- Packing. A packed script has none of these exports ---- */

EXPORT("start") void start(void) {
    static const JSMallocFunctions memory = {engine_calloc, engine_malloc, engine_free, engine_realloc, engine_usable_size};
    JSRuntime *runtime = JS_NewRuntime2(&memory, NULL);
    JS_SetMaxStackSize(runtime, STACK_BYTES);
    JS_SetInterruptHandler(runtime, is_interrupted, NULL);
    JS_SetPromiseHook(runtime, note_promise, NULL);
    JS_SetHostPromiseRejectionTracker(runtime, note_rejection, NULL);
    js = JS_NewContextRaw(runtime);
    JS_AddIntrinsicBaseObjects(js);
    JS_AddIntrinsicDate(js);
    JS_AddIntrinsicEval(js);
    JS_AddIntrinsicRegExp(js);
    JS_AddIntrinsicJSON(js);
    JS_AddIntrinsicProxy(js);
    JS_AddIntrinsicMapSet(js);
    JS_AddIntrinsicTypedArrays(js);
    JS_AddIntrinsicPromise(js);
    shape_start(js);
    JSValue global = JS_GetGlobalObject(js), native = JS_NewObject(js);
    JS_SetPropertyFunctionList(js, native, NATIVE, sizeof NATIVE / sizeof *NATIVE);
    JS_SetPropertyStr(js, global, "native", native);
    JS_FreeValue(js, global);
    runtime_exports = call_result = rejection = JS_UNDEFINED;
}

/* Evaluates a module of the runtime. It can import those before it. */
EXPORT("evaluate") void evaluate_module(const uint8_t *name, uint32_t name_length, const uint8_t *source, uint32_t source_length) {
    JSValue texts[] = {new_text((Bytes){name, name_length}), new_text((Bytes){source, source_length})};
    runtime_exports = or_trap(evaluate(texts[0], texts[1]));
    JS_FreeValue(js, texts[0]);
    JS_FreeValue(js, texts[1]);
    end_call();
}

/* Calls an export of the last module with one string. The string that it returns lasts until the next call. */
EXPORT("call") const Bytes *call(const uint8_t *name, uint32_t name_length, const uint8_t *argument, uint32_t argument_length) {
    static Bytes answer;
    const char *function = JS_ToCString(js, new_text((Bytes){name, name_length}));
    JSValue text = new_text((Bytes){argument, argument_length});
    end_call();
    answer = bytes_of(call_runtime(function, 1, &text));
    return &answer;
}

/* The last call before the snapshot. */
EXPORT("settle") void settle(void) {
    end_call();
    JS_RunGC(JS_GetRuntime(js));
    JS_SetGCThreshold(JS_GetRuntime(js), COLLECT_AFTER_BYTES);
}
