// Preloaded into a node: a file system without hard links, whose direct writes need blocks of 16 KiB.
// With TELLS_ALIGNMENT set, statx says so, and a write that does not heed it ends the process.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>

enum { BLOCK = 16384 };

int link(const char *source, const char *target) {
    errno = EPERM;
    return -1;
}

long syscall(long number, ...) {
    long (*real)(long, ...) = dlsym(RTLD_NEXT, "syscall");
    long words[6];
    va_list given;
    va_start(given, number);
    for (int i = 0; i < 6; i++) words[i] = va_arg(given, long);
    va_end(given);
    long result = real(number, words[0], words[1], words[2], words[3], words[4], words[5]);
    if (number == SYS_statx && result == 0 && getenv("TELLS_ALIGNMENT")) {
        struct statx *status = (struct statx *)words[4];
        status->stx_mask |= STATX_DIOALIGN;
        status->stx_dio_offset_align = BLOCK;
    }
    return result;
}

ssize_t pwrite(int descriptor, const void *bytes, size_t count, off_t offset) {
    if ((fcntl(descriptor, F_GETFL) & O_DIRECT) && ((uintptr_t)bytes | count | offset) % BLOCK) {
        if (getenv("TELLS_ALIGNMENT")) abort();
        errno = EINVAL;
        return -1;
    }
    return syscall(SYS_pwrite64, (long)descriptor, bytes, count, offset, 0L, 0L);
}
