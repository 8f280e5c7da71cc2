#include "base/hex.h"

#include <string.h>

static const char digits[] = "0123456789abcdef";

char *hex_encode(const uint8_t *data, size_t len, char *out) {
    for (size_t i = 0; i < len; i++) {
        out[2 * i] = digits[data[i] >> 4];
        out[2 * i + 1] = digits[data[i] & 15];
    }
    out[2 * len] = '\0';
    return out;
}

int hex_digit(uint8_t c) {
    if (c >= '0' && c <= '9')
        return c - '0';
    if (c >= 'a' && c <= 'f')
        return c - 'a' + 10;
    return c >= 'A' && c <= 'F' ? c - 'A' + 10 : -1;
}

bool hex_decode(const char *text, size_t len, uint8_t *ret) {
    if (strspn(text, digits) != 2 * len || text[2 * len] != '\0')
        return false;
    for (size_t i = 0; i < len; i++)
        ret[i] = (uint8_t) (hex_digit((uint8_t) text[2 * i]) * 16 +
                            hex_digit((uint8_t) text[2 * i + 1]));
    return true;
}
