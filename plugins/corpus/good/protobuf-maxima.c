/* The greatest of each of the varint fields 1 to 15, in shortest form and without zeroes. */
#define CONTENT_TYPE "application/x-protobuf"
#include "../author.h"

PLUGIN("protobuf-maxima", THREE("player/9", "\x08\x03\x10\x64", "\x08\x04\x18\x01", "\x10\x96\x01"));

RESOLVE {
    static uint64_t fields[16];
    EACH (i, siblings) {
        for (text rest = VALUE(i); rest.length;) {
            uint64_t tag, number;
            if (!read_varint(&rest, &tag) || tag == 0 || tag % 8 || tag / 8 >= COUNT(fields) ||
                !read_varint(&rest, &number)) {
                return keep();
            }
            if (number > fields[tag / 8]) {
                fields[tag / 8] = number;
            }
        }
    }
    for (uint32_t field = 1; field < COUNT(fields); field++) {
        if (fields[field]) {
            write_varint(field * 8);
            write_varint(fields[field]);
        }
    }
    return merged();
}
