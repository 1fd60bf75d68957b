#include "CCRC32C.h"

/// Bit by bit, for processors without the instruction.
static uint32_t portable(uint32_t crc, const unsigned char *bytes, size_t length) {
    for (size_t i = 0; i < length; i++) {
        crc ^= bytes[i];
        for (int bit = 0; bit < 8; bit++) crc = (crc >> 1) ^ (0x82F63B78u & (0u - (crc & 1u)));
    }
    return crc;
}

#if defined(__x86_64__)
#include <nmmintrin.h>
#include <string.h>
#include <wmmintrin.h>

enum { LANE_BYTES = 256, ROUND_BYTES = 3 * LANE_BYTES };

static inline uint64_t word_at(const unsigned char *bytes) {
    uint64_t word;
    memcpy(&word, bytes, 8);
    return word;
}

/// What a lane of zeros would make of a remainder: its product with x^(8 * LANE_BYTES).
__attribute__((target("sse4.2,pclmul")))
static inline uint64_t past_lane(uint64_t remainder) {
    // x^(8 * LANE_BYTES - 33) modulo the polynomial, reflected. The product adds one power, and its reduction 32.
    const __m128i factor = _mm_cvtsi64_si128(0xB9E02B86);
    return _mm_crc32_u64(0, _mm_cvtsi128_si64(_mm_clmulepi64_si128(_mm_cvtsi64_si128(remainder), factor, 0)));
}

/// The instruction takes three cycles and can begin in each, so three lanes cost little more than one.
__attribute__((target("sse4.2,pclmul")))
static uint64_t in_lanes(uint64_t crc, const unsigned char *bytes, size_t rounds) {
    for (; rounds > 0; rounds--, bytes += ROUND_BYTES) {
        uint64_t first = 0, second = 0, third = 0;
        for (size_t at = 0; at < LANE_BYTES; at += 8) {
            first = _mm_crc32_u64(first, word_at(bytes + at));
            second = _mm_crc32_u64(second, word_at(bytes + LANE_BYTES + at));
            third = _mm_crc32_u64(third, word_at(bytes + 2 * LANE_BYTES + at));
        }
        crc = past_lane(past_lane(past_lane(crc) ^ first) ^ second) ^ third;
    }
    return crc;
}

__attribute__((target("sse4.2")))
static uint32_t accelerated(uint32_t crc, const unsigned char *bytes, size_t length) {
    uint64_t wide = crc;
    if (length >= ROUND_BYTES && __builtin_cpu_supports("pclmul")) {
        wide = in_lanes(wide, bytes, length / ROUND_BYTES);
        bytes += length - length % ROUND_BYTES;
        length %= ROUND_BYTES;
    }
    while (length >= 8) {
        wide = _mm_crc32_u64(wide, word_at(bytes));
        bytes += 8;
        length -= 8;
    }
    crc = (uint32_t)wide;
    while (length-- > 0) crc = _mm_crc32_u8(crc, *bytes++);
    return crc;
}
static int has_instruction(void) { return __builtin_cpu_supports("sse4.2"); }
#elif defined(__aarch64__) && (defined(__linux__) || defined(__ARM_FEATURE_CRC32))
#include <string.h>

#if defined(__ARM_FEATURE_CRC32)
static int has_instruction(void) { return 1; }
#else
#include <sys/auxv.h>
/// Compilers for Linux aim at ARMv8.0, where the instruction is optional, so the kernel is asked.
static int has_instruction(void) { return (getauxval(AT_HWCAP) & HWCAP_CRC32) != 0; }
#endif

/// By the compiler's builtins: `arm_acle.h` may hide its names unless the whole file is compiled for the instruction.
__attribute__((target("crc")))
static uint32_t accelerated(uint32_t crc, const unsigned char *bytes, size_t length) {
    while (length >= 8) {
        uint64_t word;
        memcpy(&word, bytes, 8);
        crc = __builtin_arm_crc32cd(crc, word);
        bytes += 8;
        length -= 8;
    }
    while (length-- > 0) crc = __builtin_arm_crc32cb(crc, *bytes++);
    return crc;
}
#else
#define accelerated portable
static int has_instruction(void) { return 0; }
#endif

uint32_t cairn_crc32c(uint32_t crc, const void *bytes, size_t length) {
    crc = ~crc;
    crc = has_instruction() ? accelerated(crc, bytes, length) : portable(crc, bytes, length);
    return ~crc;
}
