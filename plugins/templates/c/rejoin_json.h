/* Reads JSON into a tree, without a libc. To write JSON, copy each node's `source` with `rejoin_extend`.
 *
 * Invariant: only well-formed JSON in UTF-8 is read. The accessors take NULL, so calls can be nested.
 */
#ifndef REJOIN_JSON_H
#define REJOIN_JSON_H

#include "rejoin_bytes.h"

/* The parser recurses, and the stack has 64 KiB. */
enum { REJOIN_JSON_DEPTH_MAX = 128 };

typedef enum {
    REJOIN_JSON_NULL,
    REJOIN_JSON_FALSE,
    REJOIN_JSON_TRUE,
    REJOIN_JSON_NUMBER,
    REJOIN_JSON_STRING,
    REJOIN_JSON_ARRAY,
    REJOIN_JSON_OBJECT,
} rejoin_json_kind;

typedef struct rejoin_json {
    rejoin_json_kind kind;
    rejoin_bytes source;             /* The value as it was written. */
    rejoin_bytes string;             /* A string's contents, with the escapes decoded. */
    const struct rejoin_json *name;  /* For a field of an object, its name: a string. */
    const struct rejoin_json *first; /* The first item of an array, or field of an object. */
    const struct rejoin_json *next;  /* The item or field after this one. */
} rejoin_json;

static inline rejoin_json *rejoin_read_value(rejoin_bytes *rest, uint32_t depth);

/* NULL if the text is not JSON, or is nested too deeply. */
static inline const rejoin_json *rejoin_json_parse(rejoin_bytes text) {
    const rejoin_json *value = rejoin_read_value(&text, 0);
    return text.length == 0 ? value : NULL;
}

/* NULL if there is no such field. If the name occurs twice, the last one counts, as in JavaScript. */
static inline const rejoin_json *rejoin_json_field(const rejoin_json *object, const char *name) {
    const rejoin_json *found = NULL;
    for (const rejoin_json *field = object ? object->first : NULL; field; field = field->next) {
        if (field->name && rejoin_equal(field->name->string, rejoin_text(name))) {
            found = field;
        }
    }
    return found;
}

/* Empty if the value is not a string. */
static inline rejoin_bytes rejoin_json_string(const rejoin_json *value) {
    return value ? value->string : rejoin_text("");
}

/* False if the value is not a number, has a fraction or an exponent, or is too large. */
static inline bool rejoin_json_integer(const rejoin_json *value, int64_t *result) {
    if (!value || value->kind != REJOIN_JSON_NUMBER) {
        return false;
    }
    bool is_negative = value->source.bytes[0] == '-';
    int64_t number = 0;
    for (uint32_t i = is_negative; i < value->source.length; i++) {
        int digit = value->source.bytes[i] - '0';
        if (digit < 0 || digit > 9 || number > (INT64_MAX - digit) / 10) {
            return false;
        }
        number = 10 * number + digit;
    }
    *result = is_negative ? -number : number;
    return true;
}

/* ---- The parser. Each function takes what it reads from the front of `rest`. ---- */

static inline bool rejoin_read_range(rejoin_bytes *rest, uint8_t low, uint8_t high) {
    if (rest->length == 0 || rest->bytes[0] < low || rest->bytes[0] > high) {
        return false;
    }
    rest->bytes++, rest->length--;
    return true;
}

static inline bool rejoin_read_byte(rejoin_bytes *rest, uint8_t byte) { return rejoin_read_range(rest, byte, byte); }

static inline bool rejoin_read_any(rejoin_bytes *rest, const char *choices) {
    while (*choices && !rejoin_read_byte(rest, *choices)) {
        choices++;
    }
    return *choices != 0;
}

static inline bool rejoin_read_word(rejoin_bytes *rest, const char *word) {
    while (*word && rejoin_read_byte(rest, *word)) {
        word++;
    }
    return *word == 0;
}

static inline void rejoin_read_space(rejoin_bytes *rest) {
    while (rejoin_read_any(rest, " \t\r\n")) {
    }
}

static inline bool rejoin_read_digits(rejoin_bytes *rest) {
    uint32_t before = rest->length;
    while (rejoin_read_range(rest, '0', '9')) {
    }
    return rest->length < before;
}

static inline bool rejoin_read_number(rejoin_bytes *rest) {
    rejoin_read_byte(rest, '-');
    if (!rejoin_read_byte(rest, '0') && !rejoin_read_digits(rest)) {
        return false;
    }
    if (rejoin_read_byte(rest, '.') && !rejoin_read_digits(rest)) {
        return false;
    }
    if (!rejoin_read_any(rest, "eE")) {
        return true;
    }
    rejoin_read_any(rest, "+-");
    return rejoin_read_digits(rest);
}

/* Four hexadecimal digits, or -1. */
static inline int32_t rejoin_read_hex(rejoin_bytes *rest) {
    int32_t unit = 0;
    for (int i = 0; i < 4; i++) {
        if (!rejoin_read_any(rest, "0123456789abcdefABCDEF")) {
            return -1;
        }
        uint8_t digit = rest->bytes[-1];
        unit = 16 * unit + (digit <= '9' ? digit - '0' : (digit | 0x20) - 'a' + 10);
    }
    return unit;
}

/* The code point of what follows a backslash, or -1. Half of a surrogate pair has none. */
static inline int32_t rejoin_read_escape(rejoin_bytes *rest) {
    static const char LETTERS[] = "\"\\/bfnrt", MEANINGS[] = "\"\\/\b\f\n\r\t";
    for (int i = 0; LETTERS[i]; i++) {
        if (rejoin_read_byte(rest, LETTERS[i])) {
            return MEANINGS[i];
        }
    }
    int32_t high = rejoin_read_byte(rest, 'u') ? rejoin_read_hex(rest) : -1;
    if (high < 0xd800 || high > 0xdfff) {
        return high;
    }
    int32_t low = high < 0xdc00 && rejoin_read_word(rest, "\\u") ? rejoin_read_hex(rest) : -1;
    return low < 0xdc00 || low > 0xdfff ? -1 : 0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00);
}

/* One character of UTF-8 other than a control character. */
static inline bool rejoin_read_character(rejoin_bytes *rest) {
    if (!rejoin_read_range(rest, 0xc2, 0xf4)) {
        return rejoin_read_range(rest, 0x20, 0x7f);
    }
    /* The range of the second byte rules out overlong forms, surrogates and what lies beyond Unicode. */
    uint8_t lead = rest->bytes[-1];
    uint8_t low = lead == 0xe0 ? 0xa0 : lead == 0xf0 ? 0x90 : 0x80;
    uint8_t high = lead == 0xed ? 0x9f : lead == 0xf4 ? 0x8f : 0xbf;
    return rejoin_read_range(rest, low, high) && (lead < 0xe0 || rejoin_read_range(rest, 0x80, 0xbf)) &&
           (lead < 0xf0 || rejoin_read_range(rest, 0x80, 0xbf));
}

static inline void rejoin_extend_utf8(rejoin_buffer *buffer, uint32_t point) {
    static const uint8_t LEADS[] = {0x00, 0xc0, 0xe0, 0xf0};
    uint32_t last = (point >= 0x80) + (point >= 0x800) + (point >= 0x10000);
    uint8_t bytes[4];
    for (uint32_t i = last; i > 0; i--, point >>= 6) {
        bytes[i] = 0x80 | (point & 0x3f);
    }
    bytes[0] = LEADS[last] | point;
    rejoin_extend(buffer, (rejoin_bytes){bytes, last + 1});
}

static inline bool rejoin_read_string(rejoin_bytes *rest, rejoin_bytes *string) {
    rejoin_buffer decoded = {0};
    do {
        const uint8_t *start = rest->bytes;
        while (!rejoin_read_any(rest, "\"\\")) {
            if (!rejoin_read_character(rest)) {
                return false;
            }
        }
        rejoin_extend(&decoded, (rejoin_bytes){start, (uint32_t)(rest->bytes - start) - 1});
        if (rest->bytes[-1] == '"') {
            *string = (rejoin_bytes){decoded.bytes, decoded.length};
            return true;
        }
        int32_t point = rejoin_read_escape(rest);
        if (point < 0) {
            return false;
        }
        rejoin_extend_utf8(&decoded, point);
    } while (rest->length > 0);
    return false;
}

static inline bool rejoin_read_children(rejoin_bytes *rest, rejoin_json *parent, uint8_t closer, uint32_t depth) {
    rejoin_read_space(rest);
    if (rejoin_read_byte(rest, closer)) {
        return true;
    }
    const rejoin_json **link = &parent->first;
    do {
        const rejoin_json *name = NULL;
        if (parent->kind == REJOIN_JSON_OBJECT) {
            name = rejoin_read_value(rest, depth + 1);
            if (!name || name->kind != REJOIN_JSON_STRING || !rejoin_read_byte(rest, ':')) {
                return false;
            }
        }
        rejoin_json *child = rejoin_read_value(rest, depth + 1);
        if (!child) {
            return false;
        }
        child->name = name;
        *link = child;
        link = &child->next;
    } while (rejoin_read_byte(rest, ','));
    return rejoin_read_byte(rest, closer);
}

static inline bool rejoin_read_contents(rejoin_bytes *rest, rejoin_json *value, uint32_t depth) {
    switch (rejoin_read_any(rest, "\"{[tfn") ? rest->bytes[-1] : 0) {
    case '"':
        value->kind = REJOIN_JSON_STRING;
        return rejoin_read_string(rest, &value->string);
    case '{':
        value->kind = REJOIN_JSON_OBJECT;
        return rejoin_read_children(rest, value, '}', depth);
    case '[':
        value->kind = REJOIN_JSON_ARRAY;
        return rejoin_read_children(rest, value, ']', depth);
    case 't':
        value->kind = REJOIN_JSON_TRUE;
        return rejoin_read_word(rest, "rue");
    case 'f':
        value->kind = REJOIN_JSON_FALSE;
        return rejoin_read_word(rest, "alse");
    case 'n':
        value->kind = REJOIN_JSON_NULL;
        return rejoin_read_word(rest, "ull");
    default:
        value->kind = REJOIN_JSON_NUMBER;
        return rejoin_read_number(rest);
    }
}

static inline rejoin_json *rejoin_read_value(rejoin_bytes *rest, uint32_t depth) {
    rejoin_read_space(rest);
    rejoin_json *value = (rejoin_json *)rejoin_allocate(4, sizeof *value);
    *value = (rejoin_json){.source = *rest};
    if (depth > REJOIN_JSON_DEPTH_MAX || !rejoin_read_contents(rest, value, depth)) {
        return NULL;
    }
    value->source.length -= rest->length;
    rejoin_read_space(rest);
    return value;
}

#endif
