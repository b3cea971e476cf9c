/* The maxima of nested arrays, element by element; below the depth that protects the stack, the first array stays. */
#define CONTENT_TYPE "application/json"
#include "../author.h"

PLUGIN("recursion-guard", THREE("peaks/7", "[3,[1,8],2]", "[4,[2,5]]", "[1,[9,0,6],7]"));

enum { DEPTH_MAX = 32 };

/* Takes the next element from the inside of an array. */
static text next(text *rest) {
    uint32_t end = 0;
    for (int open = 0; end < rest->length && (open || rest->bytes[end] != ','); end++) {
        open += (rest->bytes[end] == '[') - (rest->bytes[end] == ']');
    }
    text element = take(*rest, end);
    *rest = skip(*rest, end + 1);
    return element;
}

static bool is_array(text element) {
    return element.length && element.bytes[0] == '[';
}

static bool is_valid(text value) {
    int open = 0;
    uint8_t last = ',';
    EACH (i, value) {
        uint8_t byte = value.bytes[i];
        bool is_digit = byte >= '0' && byte <= '9', starts = last == '[' || last == ',';
        bool fits = is_digit ? last != ']' : byte == '[' ? starts : (byte == ',' || byte == ']') && !starts;
        open += (byte == '[') - (byte == ']');
        if (!fits || (open == 0) != (i + 1 == value.length)) {
            return false;
        }
        last = byte;
    }
    return is_array(value);
}

/* An array is greater than a number, and either may be missing. */
static void join(text a, text b, int depth) {
    if (!is_array(a) || !is_array(b)) {
        int order = is_array(a) - is_array(b);
        order = order ? order : a.length != b.length ? (int)(a.length - b.length) : compare(a, b);
        write_text(order > 0 ? a : b);
        return;
    }
    if (depth == DEPTH_MAX) {
        write_text(a);
        return;
    }
    a = skip(take(a, a.length - 1), 1);
    b = skip(take(b, b.length - 1), 1);
    for (uint8_t mark = '['; a.length || b.length; mark = ',') {
        write_byte(mark);
        join(next(&a), next(&b), depth + 1);
    }
    write_byte(']');
}

RESOLVE {
    text all = {0};
    EACH (i, siblings) {
        if (!is_valid(VALUE(i))) {
            return keep();
        }
        written = NULL;
        written_length = written_capacity = 0;
        join(all, VALUE(i), 0);
        all = (text){written, written_length};
    }
    return merged();
}
