/* A sketch of a set: the sixteen lines of least hash, salted with the key. */
#include "../author.h"

PLUGIN("least-hashes", THREE("visitors/home", "u1001\nu1002", "u1003", "u1002\nu1004"));

static uint32_t salt;

static int by_hash(text a, text b) {
    uint32_t ours = hash(a) ^ salt, theirs = hash(b) ^ salt;
    return ours == theirs ? compare(a, b) : ours < theirs ? -1 : 1;
}

RESOLVE {
    salt = hash(key);
    list all = union_of(siblings);
    sort_by(all, by_hash);
    all.length = all.length > 16 ? 16 : all.length;
    return merged_lines(all);
}
