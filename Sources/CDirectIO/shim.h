#include <linux/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/// What addresses and offsets of direct writes to a file must be multiples of; 0 where Linux (before 6.1) does not say.
static inline unsigned cairn_direct_alignment(int descriptor) {
#ifdef STATX_DIOALIGN
    const int empty_path = 0x1000;  // AT_EMPTY_PATH, which the C library shows only with _GNU_SOURCE
    struct statx status;
    if (syscall(SYS_statx, descriptor, "", empty_path, STATX_DIOALIGN, &status) == 0 &&
        (status.stx_mask & STATX_DIOALIGN)) {
        unsigned memory = status.stx_dio_mem_align, offset = status.stx_dio_offset_align;
        return memory > offset ? memory : offset;
    }
#endif
    return 0;
}
