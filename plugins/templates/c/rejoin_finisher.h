/* The export of wit/deps/finisher.wit. Holds no policy: include it once, and define `finish`.
 *
 * Invariant: an answer points into the arguments, into static data, or into memory from `rejoin_allocate`.
 */
#ifndef REJOIN_FINISHER_H
#define REJOIN_FINISHER_H

#include "rejoin_plugin.h"

/* `merged` is the three-way merge of `stored`, the writer's `base` and its `to`. All four are JSON objects. */
typedef struct {
    rejoin_bytes key, merged, stored, base, to, params;
} rejoin_save;

/* `result<list<u8>, string>`: the document to store, or the reason for refusing the save. */
typedef struct {
    uint8_t is_refused;
    rejoin_bytes bytes;
} rejoin_finished;

static rejoin_finished finish(rejoin_save save);

REJOIN_EXPORT("cm32p2|rejoin:finisher/finisher@1|finish")
const rejoin_finished *rejoin_finish(const uint8_t *key, uint32_t key_length, const uint8_t *merged,
                                     uint32_t merged_length, const uint8_t *stored, uint32_t stored_length,
                                     const uint8_t *base, uint32_t base_length, const uint8_t *to,
                                     uint32_t to_length, const uint8_t *params, uint32_t params_length) {
    static rejoin_finished answer;
    answer = finish((rejoin_save){{key, key_length}, {merged, merged_length}, {stored, stored_length},
                                  {base, base_length}, {to, to_length}, {params, params_length}});
    return &answer;
}

#endif
