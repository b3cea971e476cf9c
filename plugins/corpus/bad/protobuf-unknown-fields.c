/* The greatest of two protobuf fields; unknown ones come from the latest write, whose ties a merge upsets. */
#define CONTENT_TYPE "application/x-protobuf"
#include "../author.h"

PLUGIN("protobuf-unknown-fields", THREE("player/9", "\x08\x03\x10\x64", "\x08\x04\x10\x50", "\x08\x02\x10\x96\x01"));

enum { LEVEL = 1 << 3, SCORE = 2 << 3, WIRE_TYPE = 7 };

RESOLVE {
    uint64_t level = 0, score = 0, tag, number;
    uint32_t newest = latest(siblings);
    list unknown = {0};
    EACH (i, siblings) {
        for (text rest = VALUE(i); rest.length;) {
            text field = rest;
            if (!read_varint(&rest, &tag) || (tag & WIRE_TYPE) || !read_varint(&rest, &number)) {
                return keep();
            }
            if (tag == LEVEL) {
                level = number > level ? number : level;
            } else if (tag == SCORE) {
                score = number > score ? number : score;
            } else if (i == newest) {
                push(&unknown, take(field, field.length - rest.length));
            }
        }
    }
    write_varint(LEVEL);
    write_varint(level);
    write_varint(SCORE);
    write_varint(score);
    EACH (i, unknown) {
        write_text(unknown.items[i]);
    }
    return merged();
}
