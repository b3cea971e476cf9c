/* What shells and editors put around a JSON text: white space, and a UTF-8 byte order mark.
 *
 * Invariant: nothing inside the text is changed.
 */
#ifndef MAX_TEXT_H
#define MAX_TEXT_H

#include "../abi/rejoin_plugin.h"

static bool is_space(uint8_t byte) { return byte == ' ' || byte == '\n' || byte == '\r' || byte == '\t'; }

static rejoin_bytes trimmed(rejoin_bytes text) {
    if (text.length >= 3 && text.bytes[0] == 0xEF && text.bytes[1] == 0xBB && text.bytes[2] == 0xBF) {
        text.bytes += 3, text.length -= 3;
    }
    while (text.length > 0 && is_space(text.bytes[0])) {
        text.bytes++, text.length--;
    }
    while (text.length > 0 && is_space(text.bytes[text.length - 1])) {
        text.length--;
    }
    return text;
}

#endif
