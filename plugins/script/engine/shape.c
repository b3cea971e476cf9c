#include "shape.h"

enum { ANY, BOOLEAN, INTEGER, NUMBER, STRING, ITEMS, FIELDS, REQUIRED, REST, PART_COUNT };
enum { ENUMERABLE = JS_GPN_STRING_MASK | JS_GPN_ENUM_ONLY };

static JSAtom part_names[PART_COUNT];
static JSClassID plain_class;
static JSValue plain_prototype;

void shape_start(JSContext *js) {
    static const char *const names[PART_COUNT] = {"any", "boolean", "integer", "number", "string", "items", "fields", "required", "rest"};
    for (int i = 0; i < PART_COUNT; i++) {
        part_names[i] = JS_NewAtom(js, names[i]);
    }
    JSValue object = JS_NewObject(js);
    plain_class = JS_GetClassID(object);
    plain_prototype = JS_GetPrototype(js, object);
    JS_FreeValue(js, object);
}

static bool fits(JSContext *js, JSValueConst value, JSValueConst shape, JSValueConst misfit);

/* Undefined for a getter, which is not called. */
static JSValue own_value(JSContext *js, JSValueConst object, JSAtom name) {
    JSPropertyDescriptor property;
    if (JS_GetOwnProperty(js, &property, object, name) <= 0) {
        return JS_UNDEFINED;
    }
    if (property.flags & JS_PROP_GETSET) {
        JS_FreeValue(js, property.getter);
        JS_FreeValue(js, property.setter);
    }
    return property.value;
}

static bool allows(JSContext *js, JSValueConst shape, int kind) {
    JSValue flag = JS_GetProperty(js, shape, part_names[kind]);
    JS_FreeValue(js, flag);
    return JS_IsBool(flag) && JS_VALUE_GET_BOOL(flag);
}

static bool member_fits(JSContext *js, JSValueConst object, JSAtom name, JSValueConst shape, JSValueConst misfit) {
    JSValue value = own_value(js, object, name);
    bool is_fit = JS_IsObject(shape) && !JS_IsUndefined(value) && fits(js, value, shape, misfit);
    JS_FreeValue(js, value);
    return is_fit;
}

static bool items_fit(JSContext *js, JSValueConst array, JSValueConst shape, JSValueConst misfit) {
    JSValue items = JS_GetProperty(js, shape, part_names[ITEMS]);
    int64_t length;
    bool is_fit = JS_IsObject(items) && JS_GetLength(js, array, &length) == 0;
    for (uint32_t i = 0; is_fit && i < length; i++) {
        JSAtom index = JS_NewAtomUInt32(js, i);
        is_fit = member_fits(js, array, index, items, misfit);
        JS_FreeAtom(js, index);
    }
    JS_FreeValue(js, items);
    return is_fit;
}

static bool has_required(JSContext *js, JSValueConst object, JSValueConst shape) {
    JSValue required = JS_GetProperty(js, shape, part_names[REQUIRED]);
    int64_t length = 0;
    bool has_all = JS_IsUndefined(required) || (JS_IsArray(required) && JS_GetLength(js, required, &length) == 0);
    for (uint32_t i = 0; has_all && i < length; i++) {
        JSValue text = JS_GetPropertyUint32(js, required, i);
        JSAtom name = JS_ValueToAtom(js, text);
        has_all = JS_GetOwnProperty(js, NULL, object, name) > 0;
        JS_FreeAtom(js, name);
        JS_FreeValue(js, text);
    }
    JS_FreeValue(js, required);
    return has_all;
}

static bool fields_fit(JSContext *js, JSValueConst object, JSValueConst shape, JSValueConst misfit) {
    JSPropertyEnum *names;
    uint32_t count;
    if (JS_GetOwnPropertyNames(js, &names, &count, object, ENUMERABLE) < 0) {
        return false;
    }
    JSValue fields = JS_GetProperty(js, shape, part_names[FIELDS]), rest = JS_GetProperty(js, shape, part_names[REST]);
    bool is_fit = JS_IsObject(fields);
    for (uint32_t i = 0; is_fit && i < count; i++) {
        JSValue field = own_value(js, fields, names[i].atom);
        is_fit = member_fits(js, object, names[i].atom, JS_IsUndefined(field) ? rest : field, misfit);
        JS_FreeValue(js, field);
    }
    JS_FreeValue(js, fields);
    JS_FreeValue(js, rest);
    JS_FreePropertyEnum(js, names, count);
    return is_fit && has_required(js, object, shape);
}

static bool is_plain(JSContext *js, JSValueConst object) {
    if (JS_GetClassID(object) != plain_class) {
        return false;
    }
    JSValue prototype = JS_GetPrototype(js, object);
    JS_FreeValue(js, prototype);
    return JS_IsNull(prototype) || JS_VALUE_GET_PTR(prototype) == JS_VALUE_GET_PTR(plain_prototype);
}

static bool is_common_scalar(JSContext *js, JSValueConst value, JSValueConst shape) {
    if (JS_VALUE_GET_TAG(value) == JS_TAG_INT) {
        return JS_VALUE_GET_INT(value) >= 0 && (allows(js, shape, NUMBER) || allows(js, shape, INTEGER));
    }
    if (JS_IsNumber(value)) return JS_VALUE_GET_FLOAT64(value) >= 0 && allows(js, shape, NUMBER);
    if (JS_IsString(value)) return allows(js, shape, STRING);
    return JS_IsBool(value) && allows(js, shape, BOOLEAN);
}

static bool fits(JSContext *js, JSValueConst value, JSValueConst shape, JSValueConst misfit) {
    if (is_common_scalar(js, value, shape) || allows(js, shape, ANY)) return true;
    if (JS_IsArray(value)) return items_fit(js, value, shape, misfit);
    if (JS_IsObject(value)) return is_plain(js, value) && fields_fit(js, value, shape, misfit);
    JSValue found = JS_Call(js, misfit, JS_UNDEFINED, 2, (JSValueConst[]){value, shape});
    JS_FreeValue(js, found);
    return JS_IsUndefined(found);
}

JSValue shape_fits(JSContext *js, JSValueConst value, JSValueConst shape, JSValueConst misfit) {
    /* `misfit` also visits the fields that a script has added to all objects. */
    JSPropertyEnum *inherited;
    uint32_t count;
    if (JS_GetOwnPropertyNames(js, &inherited, &count, plain_prototype, ENUMERABLE) < 0) {
        return JS_EXCEPTION;
    }
    JS_FreePropertyEnum(js, inherited, count);
    /* Only an exception of this check counts. */
    JS_FreeValue(js, JS_GetException(js));
    bool is_fit = count == 0 && fits(js, value, shape, misfit);
    return JS_HasException(js) ? JS_EXCEPTION : JS_NewBool(js, is_fit);
}
