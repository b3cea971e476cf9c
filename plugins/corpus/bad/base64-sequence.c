/* The message with the highest sequence number, which is inside base64 inside JSON; the difference of two is cut to an `int`. */
#define CONTENT_TYPE "application/json"
#include "../author.h"

PLUGIN("base64-sequence", THREE("device/4", "{\"data\":\"c2VxPTE3O2Rvb3I9b3Blbg==\"}",
                                "{\"data\":\"c2VxPTE5O2Rvb3I9c2h1dA==\"}", "{\"data\":\"c2VxPTg7ZG9vcj1sb2NrZWQ=\"}"));

static bool decode(text encoded, text *plain) {
    const text alphabet = TEXT("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/");
    text digits = before(encoded, '=');
    uint8_t *bytes = rejoin_allocate(1, digits.length);
    uint32_t length = 0, bits = 0, count = 0;
    EACH (i, digits) {
        uint32_t digit = before(alphabet, digits.bytes[i]).length;
        if (digit == 64) {
            return false;
        }
        bits = bits << 6 | digit;
        if ((count += 6) >= 8) {
            bytes[length++] = bits >> (count -= 8);
        }
    }
    *plain = (text){bytes, length};
    return encoded.length % 4 == 0;
}

static bool parse_message(text message, int64_t *sequence) {
    text plain;
    return starts_with(message, TEXT("{\"data\":\"")) && ends_with(message, TEXT("\"}")) &&
           decode(before(skip(message, 9), '"'), &plain) && starts_with(plain, TEXT("seq=")) &&
           parse_number(before(skip(plain, 4), ';'), sequence);
}

RESOLVE {
    uint32_t best = 0;
    int64_t highest = 0, sequence;
    EACH (i, siblings) {
        if (!parse_message(VALUE(i), &sequence)) {
            return keep();
        }
        int ahead = sequence - highest;
        if (i == 0 || ahead > 0 || (ahead == 0 && compare(VALUE(i), VALUE(best)) > 0)) {
            highest = sequence;
            best = i;
        }
    }
    return merged_as(VALUE(best));
}
