// Preloaded into a node: the disk is full once, when the first file of a snapshot is to become part of a tablet.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

static atomic_flag has_failed = ATOMIC_FLAG_INIT;

int link(const char *source, const char *target) {
    if (strstr(source, "/incoming-") && !atomic_flag_test_and_set(&has_failed)) {
        errno = ENOSPC;
        return -1;
    }
    return linkat(AT_FDCWD, source, AT_FDCWD, target, 0);
}
