#include "base/base64.h"

#include <string.h>

#define ALPHANUMERIC "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"

static size_t encode(const char *digits, const uint8_t *data, size_t len, char *out) {
    uint32_t bits = 0;
    unsigned have = 0;
    size_t n = 0;

    for (size_t i = 0; i < len; i++) {
        bits = bits << 8 | data[i];
        for (have += 8; have >= 6; have -= 6)
            out[n++] = digits[bits >> (have - 6) & 63];
    }
    if (have > 0)
        out[n++] = digits[bits << (6 - have) & 63];
    out[n] = '\0';
    return n;
}

size_t base64_encode(const uint8_t *data, size_t len, char *out) {
    size_t n = encode(ALPHANUMERIC "+/", data, len, out);

    while (n % 4 != 0)
        out[n++] = '=';
    out[n] = '\0';
    return n;
}

size_t base64_encode_url(const uint8_t *data, size_t len, char *out) {
    return encode(ALPHANUMERIC "-_", data, len, out);
}

static ptrdiff_t decode(const char *digits, const char *text, size_t len, uint8_t *out) {
    uint32_t bits = 0;
    ptrdiff_t n = 0;

    if (len % 4 == 1)
        return -1;
    for (size_t i = 0; i < len; i++) {
        const char *digit = memchr(digits, text[i], 64);

        if (!digit)
            return -1;
        bits = bits << 6 | (uint32_t) (digit - digits);
        if (i % 4 > 0)
            out[n++] = (uint8_t) (bits >> (6 - 2 * (i % 4)));
    }
    return n;
}

ptrdiff_t base64_decode(const char *text, size_t len, uint8_t *out) {
    if (len % 4 != 0)
        return -1;
    while (len > 0 && text[len - 1] == '=' && len % 4 != 2)
        len--;
    return decode(ALPHANUMERIC "+/", text, len, out);
}

ptrdiff_t base64_decode_url(const char *text, size_t len, uint8_t *out) {
    return decode(ALPHANUMERIC "-_", text, len, out);
}
