#include "json.h"

#include "cutils.h"
#include "dtoa.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

/* Leaves most of the stack to a script that recurses over a value. */
#define DEPTH_MAX 128
/* A double holds every decimal number of so many digits. */
#define EXACT_DIGITS 15
#define SAFE_INTEGER_MAX 9007199254740991.0

typedef struct {
    const char *name;
    size_t length;
    /* Whether `name` points into the text that is being read. */
    bool is_borrowed;
    JSAtom atom;
    JSValue value;
} Field;

typedef struct {
    JSContext *js;
    const uint8_t *start, *at, *end;
    JSValueConst on_number;
} Parser;

/* The first byte that is a quote, a backslash, a control character or not ASCII. */
static const uint8_t *skip_plain(const uint8_t *at, const uint8_t *end) {
    const uint64_t ones = 0x0101010101010101;
    for (; end - at >= 8; at += 8) {
        /* Such a byte gets its top bit set. A borrow spoils only the bytes after it. */
        uint64_t word = get_u64(at);
        uint64_t marks = (word | (word - ones * ' ') | ((word ^ ones * '"') - ones) | ((word ^ ones * '\\') - ones)) & ones * 0x80;
        if (marks) {
            return at + ctz64(marks) / 8;
        }
    }
    while (at < end && *at >= ' ' && *at < 0x80 && *at != '"' && *at != '\\') {
        at++;
    }
    return at;
}

static int compare_fields(const void *left, const void *right, void *opaque) {
    const Field *a = left, *b = right;
    int order = memcmp(a->name, b->name, a->length < b->length ? a->length : b->length);
    return order ? order : (a->length > b->length) - (a->length < b->length);
}

/* Takes the atom and the value, and looks the name up unless it is borrowed. */
static void add_field(JSContext *js, DynBuf *fields, Field field) {
    if (!field.is_borrowed) {
        field.name = JS_AtomToCStringLen(js, &field.length, field.atom);
    }
    if (!field.name || dbuf_put(fields, (const uint8_t *)&field, sizeof field)) {
        abort();
    }
}

static size_t sort_fields(DynBuf *fields) {
    size_t count = fields->size / sizeof(Field);
    const Field *all = (const Field *)fields->buf;
    for (size_t i = 1; i < count; i++) {
        if (compare_fields(&all[i - 1], &all[i], NULL) > 0) {
            rqsort(fields->buf, count, sizeof(Field), compare_fields, NULL);
            break;
        }
    }
    return count;
}

static void free_fields(JSContext *js, DynBuf *fields) {
    for (size_t i = 0; i < fields->size / sizeof(Field); i++) {
        Field *field = (Field *)fields->buf + i;
        if (!field->is_borrowed) {
            JS_FreeCString(js, field->name);
        }
        JS_FreeAtom(js, field->atom);
        JS_FreeValue(js, field->value);
    }
    dbuf_free(fields);
}

/* ---- Reading ---- */

static JSValue parse_value(Parser *parser, int depth);

static JSValue unexpected(Parser *parser) {
    if (parser->at == parser->end) {
        return JS_ThrowSyntaxError(parser->js, "it is not JSON: it ends early");
    }
    return JS_ThrowSyntaxError(parser->js, "it is not JSON: see byte %d", (int)(parser->at - parser->start) + 1);
}

static int peek(Parser *parser) { return parser->at < parser->end ? *parser->at : -1; }

static bool take(Parser *parser, int byte) {
    bool is_next = peek(parser) == byte;
    parser->at += is_next;
    return is_next;
}

static void skip_space(Parser *parser) {
    for (int byte = peek(parser); byte == ' ' || byte == '\n' || byte == '\r' || byte == '\t'; byte = peek(parser)) {
        parser->at++;
    }
}

static bool take_mark(Parser *parser, int mark) {
    if (peek(parser) <= ' ') {
        skip_space(parser);
    }
    return take(parser, mark);
}

static bool take_word(Parser *parser, const char *word) {
    size_t length = strlen(word);
    bool is_next = (size_t)(parser->end - parser->at) >= length && !memcmp(parser->at, word, length);
    parser->at += is_next ? length : 0;
    return is_next;
}

static int take_digits(Parser *parser) {
    const uint8_t *first = parser->at;
    while (peek(parser) >= '0' && peek(parser) <= '9') {
        parser->at++;
    }
    return (int)(parser->at - first);
}

/* Has the engine read the token that ends here. */
static JSValue parse_token(Parser *parser, const uint8_t *first) {
    size_t length = (size_t)(parser->at - first);
    char *token = js_strndup(parser->js, (const char *)first, length);
    JSValue value = token ? JS_ParseJSON(parser->js, token, length, "value") : JS_EXCEPTION;
    js_free(parser->js, token);
    if (JS_IsException(value)) {
        parser->at = first;
        return unexpected(parser);
    }
    return value;
}

static JSValue parse_string(Parser *parser) {
    const uint8_t *first = parser->at - 1;
    bool has_escapes = false;
    const uint8_t *at = skip_plain(parser->at, parser->end);
    for (; at < parser->end && *at != '"' && *at >= ' '; at++) {
        if (*at == '\\' && at + 1 < parser->end) {
            has_escapes = true;
            at++;
        }
    }
    parser->at = at;
    if (!take(parser, '"')) {
        return unexpected(parser);
    }
    if (has_escapes) {
        return parse_token(parser, first);
    }
    return JS_NewStringLen(parser->js, (const char *)first + 1, (size_t)(parser->at - first) - 2);
}

static JSValue parse_number(Parser *parser) {
    const uint8_t *first = parser->at;
    bool is_negative = take(parser, '-');
    int whole = take(parser, '0') ? 1 : take_digits(parser);
    bool has_fraction = whole && take(parser, '.');
    int fraction = has_fraction ? take_digits(parser) : 0;
    if (!whole || (has_fraction && !fraction)) {
        return unexpected(parser);
    }
    bool has_exponent = take(parser, 'e') || take(parser, 'E');
    if (has_exponent) {
        (void)(take(parser, '+') || take(parser, '-'));
        if (!take_digits(parser)) {
            return unexpected(parser);
        }
    }
    if (has_exponent || whole + fraction > EXACT_DIGITS) {
        JSValue text = JS_NewStringLen(parser->js, (const char *)first, (size_t)(parser->at - first));
        JSValue number = JS_Call(parser->js, parser->on_number, JS_UNDEFINED, 1, &text);
        JS_FreeValue(parser->js, text);
        return number;
    }
    /* Both operands of the division are exact, so its result is the nearest double. There is no negative zero among them. */
    int64_t digits = 0, scale = 1;
    for (const uint8_t *digit = first + is_negative; digit < parser->at; digit++) {
        digits = *digit == '.' ? digits : digits * 10 + (*digit - '0');
    }
    while (fraction--) {
        scale *= 10;
    }
    return JS_NewNumber(parser->js, (double)(is_negative ? -digits : digits) / (double)scale);
}

static JSValue parse_array(Parser *parser, int depth) {
    JSValue array = JS_NewArray(parser->js);
    if (take_mark(parser, ']')) {
        return array;
    }
    for (uint32_t index = 0;; index++) {
        JSValue item = parse_value(parser, depth);
        if (JS_IsException(item) || JS_DefinePropertyValueUint32(parser->js, array, index, item, JS_PROP_C_W_E) < 0) {
            break;
        }
        if (take_mark(parser, ']')) {
            return array;
        }
        if (!take(parser, ',')) {
            unexpected(parser);
            break;
        }
    }
    JS_FreeValue(parser->js, array);
    return JS_EXCEPTION;
}

static bool parse_name(Parser *parser, Field *field) {
    if (!take_mark(parser, '"')) {
        unexpected(parser);
        return false;
    }
    const uint8_t *end = skip_plain(parser->at, parser->end);
    /* JS_NewAtomLen is right only for ASCII. */
    if (end < parser->end && *end == '"') {
        *field = (Field){.name = (const char *)parser->at, .length = (size_t)(end - parser->at), .is_borrowed = true};
        field->atom = JS_NewAtomLen(parser->js, field->name, field->length);
        parser->at = end + 1;
    } else {
        JSValue name = parse_string(parser);
        *field = (Field){.atom = JS_IsException(name) ? JS_ATOM_NULL : JS_ValueToAtom(parser->js, name)};
        JS_FreeValue(parser->js, name);
    }
    return field->atom != JS_ATOM_NULL;
}

static bool parse_fields(Parser *parser, int depth, DynBuf *fields) {
    do {
        Field field;
        if (!parse_name(parser, &field)) {
            return false;
        }
        field.value = take_mark(parser, ':') ? parse_value(parser, depth) : unexpected(parser);
        if (JS_IsException(field.value)) {
            JS_FreeAtom(parser->js, field.atom);
            return false;
        }
        add_field(parser->js, fields, field);
    } while (take_mark(parser, ','));
    return take(parser, '}') || !JS_IsException(unexpected(parser));
}

static JSValue parse_object(Parser *parser, int depth) {
    JSContext *js = parser->js;
    DynBuf fields;
    dbuf_init(&fields);
    JSValue object = take_mark(parser, '}') || parse_fields(parser, depth, &fields) ? JS_NewObject(js) : JS_EXCEPTION;
    size_t count = sort_fields(&fields);
    for (size_t i = 0; i < count && !JS_IsException(object); i++) {
        Field *field = (Field *)fields.buf + i;
        if (i > 0 && field[-1].atom == field->atom) {
            JS_FreeValue(js, object);
            object = JS_ThrowSyntaxError(js, "it has the field \"%.*s\" twice", min_int((int)field->length, 40), field->name);
        } else if (JS_DefinePropertyValue(js, object, field->atom, JS_DupValue(js, field->value), JS_PROP_C_W_E) < 0) {
            abort();
        }
    }
    free_fields(js, &fields);
    return object;
}

static JSValue parse_value(Parser *parser, int depth) {
    if (depth > DEPTH_MAX) {
        return JS_ThrowSyntaxError(parser->js, "it is nested more than %d deep", DEPTH_MAX);
    }
    if (take_mark(parser, '"')) return parse_string(parser);
    if (take(parser, '{')) return parse_object(parser, depth + 1);
    if (take(parser, '[')) return parse_array(parser, depth + 1);
    if (peek(parser) <= '9') return parse_number(parser);
    if (take_word(parser, "true")) return JS_TRUE;
    if (take_word(parser, "false")) return JS_FALSE;
    if (take_word(parser, "null")) return JS_NULL;
    return unexpected(parser);
}

JSValue json_parse(JSContext *js, const uint8_t *text, size_t length, JSValueConst on_number) {
    size_t characters, ascii = 0;
    while (length - ascii >= 8 && !(get_u64(text + ascii) & 0x8080808080808080)) {
        ascii += 8;
    }
    if (utf8_scan((const char *)text + ascii, length - ascii, &characters) & UTF8_HAS_ERRORS) {
        return JS_ThrowSyntaxError(js, "it is not UTF-8");
    }
    Parser parser = {js, text, text, text + length, on_number};
    take_word(&parser, "\xef\xbb\xbf");
    JSValue value = parse_value(&parser, 0);
    skip_space(&parser);
    if (JS_IsException(value) || parser.at == parser.end) {
        return value;
    }
    JS_FreeValue(js, value);
    return unexpected(&parser);
}

/* ---- Writing ---- */

static bool write_value(JSContext *js, DynBuf *out, JSValueConst value, int depth);

static bool refuse(JSContext *js, const char *what) {
    JS_ThrowTypeError(js, "JSON cannot hold %s", what);
    return false;
}

/* The engine gives an unpaired surrogate as three bytes, which are not UTF-8. */
static void write_quoted(DynBuf *out, const char *text, size_t length) {
    const uint8_t *at = (const uint8_t *)text, *plain = at, *end = at + length;
    dbuf_putc(out, '"');
    for (at = skip_plain(at, end); at < end; at++) {
        bool is_surrogate = *at == 0xed && at[1] >= 0xa0;
        if (*at >= ' ' && *at != '"' && *at != '\\' && !is_surrogate) {
            continue;
        }
        dbuf_put(out, plain, (size_t)(at - plain));
        static const char specials[] = "\"\\\b\f\n\r\t", letters[] = "\"\\bfnrt";
        const char *special = *at ? strchr(specials, *at) : NULL;
        if (special) {
            dbuf_putc(out, '\\');
            dbuf_putc(out, (uint8_t)letters[special - specials]);
        } else {
            dbuf_printf(out, "\\u%04x", is_surrogate ? 0xd000 | (at[1] & 63) << 6 | (at[2] & 63) : *at);
            at += is_surrogate ? 2 : 0;
        }
        plain = at + 1;
    }
    dbuf_put(out, plain, (size_t)(end - plain));
    dbuf_putc(out, '"');
}

static bool write_text(JSContext *js, DynBuf *out, JSValueConst value, bool is_quoted) {
    size_t length;
    const char *text = JS_IsException(value) ? NULL : JS_ToCStringLen(js, &length, value);
    if (!text) {
        return false;
    }
    if (is_quoted) {
        write_quoted(out, text, length);
    } else {
        dbuf_put(out, (const uint8_t *)text, length);
    }
    JS_FreeCString(js, text);
    return true;
}

static JSValue invoke(JSContext *js, JSValueConst value, const char *method) {
    JSAtom atom = JS_NewAtom(js, method);
    JSValue result = JS_Invoke(js, value, atom, 0, NULL);
    JS_FreeAtom(js, atom);
    return result;
}

/* A large double gets an exponent: as plain digits it would be read back as a BigInt. */
static bool write_number(JSContext *js, DynBuf *out, JSValueConst value) {
    if (JS_VALUE_GET_TAG(value) == JS_TAG_INT) {
        char digits[sizeof "-2147483648"];
        dbuf_put(out, (const uint8_t *)digits, i32toa(digits, JS_VALUE_GET_INT(value)));
        return true;
    }
    double number;
    JS_ToFloat64(js, &number, value);
    if (!isfinite(number)) {
        return refuse(js, isnan(number) ? "NaN" : "Infinity");
    }
    JSValue shown = fabs(number) > SAFE_INTEGER_MAX ? invoke(js, value, "toExponential") : value;
    bool is_written = write_text(js, out, shown, false);
    JS_FreeValue(js, shown);
    return is_written;
}

static bool write_array(JSContext *js, DynBuf *out, JSValueConst array, int depth) {
    int64_t length;
    bool is_written = JS_GetLength(js, array, &length) == 0;
    dbuf_putc(out, '[');
    for (uint32_t index = 0; is_written && index < length; index++) {
        if (index > 0) {
            dbuf_putc(out, ',');
        }
        JSValue item = JS_GetPropertyUint32(js, array, index);
        is_written = write_value(js, out, item, depth);
        JS_FreeValue(js, item);
    }
    dbuf_putc(out, ']');
    return is_written;
}

static bool write_object(JSContext *js, DynBuf *out, JSValueConst object, int depth) {
    JSPropertyEnum *names;
    uint32_t name_count;
    if (JS_GetOwnPropertyNames(js, &names, &name_count, object, JS_GPN_STRING_MASK | JS_GPN_ENUM_ONLY) < 0) {
        return false;
    }
    DynBuf fields;
    dbuf_init(&fields);
    bool is_written = true;
    for (uint32_t i = 0; is_written && i < name_count; i++) {
        JSValue value = JS_GetProperty(js, object, names[i].atom);
        is_written = !JS_IsException(value);
        if (is_written && !JS_IsUndefined(value)) {
            add_field(js, &fields, (Field){.atom = JS_DupAtom(js, names[i].atom), .value = value});
        }
    }
    JS_FreePropertyEnum(js, names, name_count);
    size_t count = sort_fields(&fields);
    dbuf_putc(out, '{');
    for (size_t i = 0; is_written && i < count; i++) {
        Field *field = (Field *)fields.buf + i;
        if (i > 0) {
            dbuf_putc(out, ',');
        }
        write_quoted(out, field->name, field->length);
        dbuf_putc(out, ':');
        is_written = write_value(js, out, field->value, depth);
    }
    dbuf_putc(out, '}');
    free_fields(js, &fields);
    return is_written;
}

static bool is_plain_object(JSContext *js, JSValueConst value) {
    static JSClassID plain;
    if (!plain) {
        JSValue object = JS_NewObject(js);
        plain = JS_GetClassID(object);
        JS_FreeValue(js, object);
    }
    return JS_GetClassID(value) == plain;
}

static bool write_value(JSContext *js, DynBuf *out, JSValueConst value, int depth) {
    if (JS_IsException(value)) return false;
    if (depth > DEPTH_MAX) return refuse(js, "a value that is nested so deeply, or contains itself");
    if (JS_IsString(value)) return write_text(js, out, value, true);
    if (JS_IsNumber(value)) return write_number(js, out, value);
    if (JS_IsBool(value) || JS_IsNull(value) || JS_IsBigInt(value)) return write_text(js, out, value, false);
    if (JS_IsArray(value)) return write_array(js, out, value, depth + 1);
    if (is_plain_object(js, value)) return write_object(js, out, value, depth + 1);
    if (JS_IsDate(value)) {
        JSValue text = invoke(js, value, "toISOString");
        bool is_written = write_text(js, out, text, true);
        JS_FreeValue(js, text);
        return is_written;
    }
    if (JS_IsUndefined(value)) return refuse(js, "undefined");
    if (JS_IsSet(value)) return refuse(js, "a Set; write [...set].sort()");
    if (JS_IsMap(value)) return refuse(js, "a Map; write Object.fromEntries(map)");
    if (JS_IsPromise(value)) return refuse(js, "a Promise; remove `async`");
    return refuse(js, "functions, iterators and other special objects");
}

JSValue json_write(JSContext *js, JSValueConst value) {
    DynBuf out;
    dbuf_init(&out);
    bool is_written = write_value(js, &out, value, 0);
    if (dbuf_error(&out)) {
        abort();
    }
    JSValue text = is_written ? JS_NewStringLen(js, (const char *)out.buf, out.size) : JS_EXCEPTION;
    dbuf_free(&out);
    return text;
}
