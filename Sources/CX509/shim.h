#include <openssl/err.h>
#include <openssl/x509v3.h>

/// Swift does not import a macro that is made of other macros.
static inline unsigned long cairn_rfc2253_flags(void) { return XN_FLAG_RFC2253; }
