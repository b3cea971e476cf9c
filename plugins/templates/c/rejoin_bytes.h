/* What a plugin in C would otherwise take from a libc: comparing, building and sorting byte strings.
 *
 * Invariant: all memory comes from `rejoin_allocate`, so nothing has to be freed.
 */
#ifndef REJOIN_BYTES_H
#define REJOIN_BYTES_H

#include "rejoin_plugin.h"

/* The bytes of a C string, without its terminating zero. */
static inline rejoin_bytes rejoin_text(const char *text) {
    uint32_t length = 0;
    while (text[length]) {
        length++;
    }
    return (rejoin_bytes){(const uint8_t *)text, length};
}

static inline bool rejoin_equal(rejoin_bytes a, rejoin_bytes b) {
    return a.length == b.length && rejoin_compare_bytes(a, b) == 0;
}

static inline bool rejoin_starts_with(rejoin_bytes text, rejoin_bytes prefix) {
    return text.length >= prefix.length && rejoin_equal((rejoin_bytes){text.bytes, prefix.length}, prefix);
}

/* The value of the extra or metadata entry with this name, or NULL. */
static inline const rejoin_bytes *rejoin_find(rejoin_pairs pairs, const char *name) {
    for (uint32_t i = 0; i < pairs.length; i++) {
        if (rejoin_equal(pairs.items[i].name, rejoin_text(name))) {
            return &pairs.items[i].value;
        }
    }
    return NULL;
}

/* Bytes that grow. Start with {0}. */
typedef struct {
    uint8_t *bytes;
    uint32_t length, capacity;
} rejoin_buffer;

static inline void rejoin_extend(rejoin_buffer *buffer, rejoin_bytes more) {
    if (more.length > buffer->capacity - buffer->length) {
        buffer->capacity = 2 * buffer->length + more.length;
        uint8_t *moved = rejoin_allocate(1, buffer->capacity);
        for (uint32_t i = 0; i < buffer->length; i++) {
            moved[i] = buffer->bytes[i];
        }
        buffer->bytes = moved;
    }
    for (uint32_t i = 0; i < more.length; i++) {
        buffer->bytes[buffer->length++] = more.bytes[i];
    }
}

/* A list of byte strings that grows. Start with {0}. */
typedef struct {
    rejoin_bytes *items;
    uint32_t length, capacity;
} rejoin_list;

static inline void rejoin_push(rejoin_list *list, rejoin_bytes item) {
    if (list->length == list->capacity) {
        list->capacity = 2 * list->length + 1;
        rejoin_bytes *moved = (rejoin_bytes *)rejoin_allocate(4, list->capacity * sizeof item);
        for (uint32_t i = 0; i < list->length; i++) {
            moved[i] = list->items[i];
        }
        list->items = moved;
    }
    list->items[list->length++] = item;
}

static inline void rejoin_sift_down(rejoin_bytes *items, uint32_t root, uint32_t end) {
    for (uint32_t child; (child = 2 * root + 1) < end; root = child) {
        if (child + 1 < end && rejoin_compare_bytes(items[child], items[child + 1]) < 0) {
            child++;
        }
        if (rejoin_compare_bytes(items[root], items[child]) >= 0) {
            return;
        }
        rejoin_bytes swapped = items[root];
        items[root] = items[child], items[child] = swapped;
    }
}

/* Heapsort: no recursion, no memory of its own, and no input that is much slower than others. */
static inline void rejoin_sort(rejoin_list list) {
    for (uint32_t root = list.length / 2; root-- > 0;) {
        rejoin_sift_down(list.items, root, list.length);
    }
    for (uint32_t end = list.length; end-- > 1;) {
        rejoin_bytes greatest = list.items[0];
        list.items[0] = list.items[end], list.items[end] = greatest;
        rejoin_sift_down(list.items, 0, end);
    }
}

/* A binary search, so the list must be sorted. */
static inline bool rejoin_contains(rejoin_list sorted, rejoin_bytes item) {
    for (uint32_t low = 0, high = sorted.length; low < high;) {
        uint32_t middle = low + (high - low) / 2;
        int order = rejoin_compare_bytes(item, sorted.items[middle]);
        if (order == 0) {
            return true;
        } else if (order < 0) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    return false;
}

#endif
