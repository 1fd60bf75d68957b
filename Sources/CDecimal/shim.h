// Intel's decimal library, in the build that takes values, rounding and flags as arguments. Swift imports neither its
// macros nor its aligned struct, so each function that is used has a plain twin here. Nobody reads the flags.
#include <stddef.h>
#include <stdint.h>
#include <bid_conf.h>
#include <bid_functions.h>

typedef struct {
    uint64_t low, high;
} cairn_decimal;

static inline BID_UINT128 cairn_to_bid(cairn_decimal x) { return (BID_UINT128){{x.low, x.high}}; }
static inline cairn_decimal cairn_from_bid(BID_UINT128 x) { return (cairn_decimal){x.w[0], x.w[1]}; }

#define CAIRN_UNARY(name) \
    static inline cairn_decimal decimal_##name(cairn_decimal x) { \
        _IDEC_flags flags = 0; \
        return cairn_from_bid(bid128_##name(cairn_to_bid(x), BID_ROUNDING_TO_NEAREST, &flags)); \
    }
#define CAIRN_BINARY(name) \
    static inline cairn_decimal decimal_##name(cairn_decimal x, cairn_decimal y) { \
        _IDEC_flags flags = 0; \
        return cairn_from_bid(bid128_##name(cairn_to_bid(x), cairn_to_bid(y), BID_ROUNDING_TO_NEAREST, &flags)); \
    }

CAIRN_BINARY(add) CAIRN_BINARY(sub) CAIRN_BINARY(mul) CAIRN_BINARY(div) CAIRN_BINARY(pow) CAIRN_BINARY(atan2)
CAIRN_UNARY(sqrt) CAIRN_UNARY(exp) CAIRN_UNARY(exp2) CAIRN_UNARY(exp10)
CAIRN_UNARY(log) CAIRN_UNARY(log2) CAIRN_UNARY(log10)
CAIRN_UNARY(sin) CAIRN_UNARY(cos) CAIRN_UNARY(tan) CAIRN_UNARY(asin) CAIRN_UNARY(acos) CAIRN_UNARY(atan)
CAIRN_UNARY(sinh) CAIRN_UNARY(cosh) CAIRN_UNARY(tanh) CAIRN_UNARY(asinh) CAIRN_UNARY(acosh) CAIRN_UNARY(atanh)

static inline cairn_decimal decimal_fmod(cairn_decimal x, cairn_decimal y) {
    _IDEC_flags flags = 0;
    return cairn_from_bid(bid128_fmod(cairn_to_bid(x), cairn_to_bid(y), &flags));
}

static inline cairn_decimal decimal_quantize(cairn_decimal x, cairn_decimal unit, int rounding) {
    _IDEC_flags flags = 0;
    return cairn_from_bid(bid128_quantize(cairn_to_bid(x), cairn_to_bid(unit), rounding, &flags));
}

static inline cairn_decimal decimal_from_double(double x) {
    _IDEC_flags flags = 0;
    return cairn_from_bid(binary64_to_bid128(x, BID_ROUNDING_TO_NEAREST, &flags));
}

static inline double decimal_to_double(cairn_decimal x) {
    _IDEC_flags flags = 0;
    return bid128_to_binary64(cairn_to_bid(x), BID_ROUNDING_TO_NEAREST, &flags);
}
