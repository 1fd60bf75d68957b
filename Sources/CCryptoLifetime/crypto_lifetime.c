#include "CCryptoLifetime.h"

#include <openssl/crypto.h>

/// Keeps libcrypto whole until the process is gone. By default it frees its state in `exit`, also that of threads which
/// still run or are just ending, and a clean end becomes a crash. Only the first call into libcrypto can say otherwise.
__attribute__((constructor)) static void keep_libcrypto(void) { OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL); }
