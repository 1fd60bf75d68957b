#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

/// Swift does not import a macro that is made of other macros.
static inline unsigned long cairn_rfc2253_flags(void) { return XN_FLAG_RFC2253; }

/// Nor a function with a variable number of arguments, which is behind this macro.
static inline EVP_PKEY *cairn_new_p256_key(void) { return EVP_EC_gen("P-256"); }
