/* The highest revision of frames that end in their CRC-32; of two with one revision the first stays. */
#define CONTENT_TYPE "application/octet-stream"
#include "../author.h"

PLUGIN("crc-frames", THREE("config/pump", "3:speed=low" "\x69\x4d\x2d\x42", "5:speed=high" "\x02\xae\x57\x8b",
                           "4:speed=off" "\x08\x7d\x22\xd2"));

static uint32_t crc32(text bytes) {
    uint32_t crc = ~0u;
    EACH (i, bytes) {
        crc ^= bytes.bytes[i];
        for (int bit = 0; bit < 8; bit++) {
            crc = crc >> 1 ^ (crc & 1 ? 0xedb88320 : 0);
        }
    }
    return ~crc;
}

static bool parse_frame(text frame, int64_t *revision) {
    if (frame.length < 4) {
        return false;
    }
    text payload = take(frame, frame.length - 4);
    const uint8_t *sum = frame.bytes + payload.length;
    return crc32(payload) == (sum[0] | sum[1] << 8 | sum[2] << 16 | (uint32_t)sum[3] << 24) &&
           parse_number(before(payload, ':'), revision);
}

RESOLVE {
    uint32_t best = 0;
    int64_t highest = -1, revision;
    EACH (i, siblings) {
        if (!parse_frame(VALUE(i), &revision)) {
            return keep();
        }
        if (revision > highest) {
            highest = revision;
            best = i;
        }
    }
    return merged_as(VALUE(best));
}
