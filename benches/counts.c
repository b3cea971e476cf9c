/* Preload this library to count what a process asks of the C library. A binary with jemalloc allocates without asking.
 *
 * COUNTS names a file with three 64-bit numbers, which all processes share. See `struct counts`.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>

struct counts {
    _Atomic uint64_t allocations;
    /* Without the short copies that the compiler writes out. */
    _Atomic uint64_t copied_bytes;
    _Atomic uint64_t clock_readings;
};

void *__libc_malloc(size_t size);
void *__libc_calloc(size_t count, size_t size);
void *__libc_realloc(void *old, size_t size);
void *__libc_memalign(size_t alignment, size_t size);

static struct counts unshared;
static struct counts *counts = &unshared;

__attribute__((constructor)) static void share(void) {
    const char *path = getenv("COUNTS");
    int file = path ? open(path, O_RDWR | O_CLOEXEC) : -1;
    void *shared = file >= 0 ? mmap(NULL, sizeof *counts, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0) : MAP_FAILED;
    if (shared != MAP_FAILED) {
        counts = shared;
    }
}

void *malloc(size_t size) {
    counts->allocations++;
    return __libc_malloc(size);
}

void *calloc(size_t count, size_t size) {
    counts->allocations++;
    return __libc_calloc(count, size);
}

void *realloc(void *old, size_t size) {
    counts->allocations++;
    return __libc_realloc(old, size);
}

int posix_memalign(void **place, size_t alignment, size_t size) {
    counts->allocations++;
    *place = __libc_memalign(alignment, size);
    return *place ? 0 : ENOMEM;
}

void *memmove(void *to, const void *from, size_t size) {
    static void *(*_Atomic next)(void *, const void *, size_t);
    if (!next) {
        next = dlsym(RTLD_NEXT, "memmove");
    }
    counts->copied_bytes += size;
    return next(to, from, size);
}

void *memcpy(void *to, const void *from, size_t size) { return memmove(to, from, size); }

int clock_gettime(clockid_t clock, struct timespec *time) {
    static int (*_Atomic next)(clockid_t, struct timespec *);
    if (!next) {
        next = dlsym(RTLD_NEXT, "clock_gettime");
    }
    counts->clock_readings++;
    return next(clock, time);
}
