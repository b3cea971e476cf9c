// Preloaded into a node, adds CLOCK_SHIFT_SECONDS to its wall clock. The node's own `clock_offset` ends at one day.
//
// Invariant: every other clock is unchanged, so timeouts are too.

#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static long shift_seconds;

__attribute__((constructor)) static void read_shift(void) {
    const char *text = getenv("CLOCK_SHIFT_SECONDS");
    shift_seconds = text ? atol(text) : 0;
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int status = (int)syscall(SYS_clock_gettime, clock, time);
    if (status == 0 && clock == CLOCK_REALTIME) {
        time->tv_sec += shift_seconds;
    }
    return status;
}
