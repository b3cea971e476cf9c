/* Preload this library to give a process a slow or faulty disk that serves any number of reads at once.
 *
 * SLOW_DISK names a file with up to eight 64-bit numbers, which all processes share. See `struct disk`.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

struct disk {
    /* How many milliseconds each read takes; the largest number makes reads hang until it is changed. */
    _Atomic uint64_t delay_ms;
    _Atomic uint64_t reads;
    _Atomic uint64_t waiting;
    /* Like `delay_ms`, for syncs. */
    _Atomic uint64_t sync_delay_ms;
    /* Unless 0, reads fail with EIO. */
    _Atomic uint64_t fails_reads;
    /* Unless 0, only this process is affected. */
    _Atomic uint64_t process;
    _Atomic uint64_t syncs;
    /* Unless 0, reads of the byte at this offset fail with EIO, in every file. */
    _Atomic uint64_t bad_offset;
};

static struct disk unshared;
static struct disk *disk = &unshared;

__attribute__((constructor)) static void share(void) {
    const char *path = getenv("SLOW_DISK");
    int file = path ? open(path, O_RDWR) : -1;
    if (file >= 0) {
        void *shared = mmap(NULL, sizeof *disk, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
        disk = shared == MAP_FAILED ? disk : shared;
        close(file);
    }
}

static int is_spared(void) {
    uint64_t process = disk->process;
    return process != 0 && process != (uint64_t)getpid();
}

/* Rejoin's committing thread never hangs, because that would end the node. */
static int hangs(void) {
    char thread[16];
    return disk->delay_ms == UINT64_MAX && prctl(PR_GET_NAME, thread) == 0 && strcmp(thread, "commit") != 0;
}

ssize_t pread64(int file, void *buffer, size_t bytes, off64_t offset) {
    if (is_spared()) {
        return syscall(SYS_pread64, file, buffer, bytes, offset);
    }
    disk->reads++;
    uint64_t bad = disk->bad_offset;
    if (disk->fails_reads || (bad != 0 && bad >= (uint64_t)offset && bad - (uint64_t)offset < bytes)) {
        errno = EIO;
        return -1;
    }
    disk->waiting++;
    while (hangs()) {
        usleep(50000);
    }
    uint64_t delay_ms = disk->delay_ms;
    if (delay_ms > 0 && delay_ms < UINT64_MAX) {
        usleep(delay_ms * 1000);
    }
    disk->waiting--;
    return syscall(SYS_pread64, file, buffer, bytes, offset);
}

ssize_t pread(int file, void *buffer, size_t bytes, off_t offset) {
    return pread64(file, buffer, bytes, offset);
}

static void delay_sync(void) {
    if (is_spared()) {
        return;
    }
    disk->syncs++;
    uint64_t delay_ms;
    while ((delay_ms = disk->sync_delay_ms) == UINT64_MAX) {
        usleep(50000);
    }
    if (delay_ms > 0) {
        usleep(delay_ms * 1000);
    }
}

int fsync(int file) {
    delay_sync();
    return syscall(SYS_fsync, file);
}

int fdatasync(int file) {
    delay_sync();
    return syscall(SYS_fdatasync, file);
}
