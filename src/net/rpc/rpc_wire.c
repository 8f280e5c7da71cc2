#include "net/rpc/rpc_wire.h"

#include "base/time.h"
#include "base/hex.h"
#include "base/utf8.h"

#include <string.h>

#define TIMEOUT_DIGITS_MAX 8
#define TIMEOUT_VALUE_MAX 99999999U

/* --- messages --- */

void rpc_wire_put_prefix(uint8_t out[RPC_WIRE_PREFIX_BYTES], size_t message_bytes) {
    ASSERT(message_bytes <= UINT32_MAX);
    out[0] = 0;
    for (int i = 0; i < 4; i++)
        out[1 + i] = (uint8_t) (message_bytes >> (24 - 8 * i));
}

int rpc_wire_message(struct slice in, size_t bytes_max, struct slice *ret, size_t *ret_claimed) {
    size_t len = 0;

    if (in.len < RPC_WIRE_PREFIX_BYTES)
        return RPC_WIRE_MORE;
    for (int i = 1; i < RPC_WIRE_PREFIX_BYTES; i++)
        len = len << 8 | in.data[i];
    *ret_claimed = len;
    if (len > bytes_max)
        return RPC_WIRE_TOO_LARGE;
    if (in.len - RPC_WIRE_PREFIX_BYTES < len)
        return RPC_WIRE_MORE;
    *ret = slice_of(in.data + RPC_WIRE_PREFIX_BYTES, len);
    return in.data[0] != 0 ? RPC_WIRE_COMPRESSED : 0;
}

/* --- timeouts --- */

static const struct {
    char name;
    uint64_t ns;
} units[] = {
    {'n', 1},        {'u', NS_PER_US},     {'m', NS_PER_MS},
    {'S', NS_PER_S}, {'M', 60 * NS_PER_S}, {'H', 3600 * NS_PER_S},
};

int rpc_wire_parse_timeout(struct slice text, uint64_t *ret_ns) {
    uint64_t value = 0;

    if (text.len < 2 || text.len > TIMEOUT_DIGITS_MAX + 1)
        return ERR_PROTO;
    for (size_t i = 0; i + 1 < text.len; i++) {
        if (text.data[i] < '0' || text.data[i] > '9')
            return ERR_PROTO;
        value = value * 10 + (uint64_t) (text.data[i] - '0');
    }
    for (size_t i = 0; i < ARRAY_LEN(units); i++) {
        if ((char) text.data[text.len - 1] != units[i].name)
            continue;
        /* Saturate: the largest value in hours is 11,000 years, which overflows. */
        *ret_ns = value > UINT64_MAX / units[i].ns ? UINT64_MAX : value * units[i].ns;
        return 0;
    }
    return ERR_PROTO;
}

void rpc_wire_print_timeout(uint64_t ms, char out[RPC_WIRE_TIMEOUT_CHARS_MAX]) {
    uint64_t value = ms;
    size_t digits = 1;
    char unit = 'm';

    if (value > TIMEOUT_VALUE_MAX) {
        value = ms / 1000 + 1;
        unit = 'S';
    }
    value = MIN(value, (uint64_t) TIMEOUT_VALUE_MAX);
    for (uint64_t rest = value; rest >= 10; rest /= 10)
        digits++;
    out[digits] = unit;
    out[digits + 1] = '\0';
    for (; digits > 0; value /= 10) /* snprintf is too slow to run for every call */
        out[--digits] = (char) ('0' + value % 10);
}

/* --- status messages --- */

/* Returns true if text[i] needs no percent-encoding. HTTP/2 forbids leading and trailing spaces. */
static bool message_char_stays(const char *text, size_t i, size_t len) {
    unsigned char c = (unsigned char) text[i];

    if (c == ' ')
        return i > 0 && i + 1 < len;
    return c > ' ' && c < 0x7f && c != '%';
}

int rpc_wire_encode_message(struct buf *out, const char *text) {
    static const char digits[] = "0123456789ABCDEF";
    size_t len = strlen(text);
    int r = buf_reserve(out, 3 * len);

    if (r < 0)
        return r;
    for (size_t i = 0, valid_end = 0; i < len; i++) {
        unsigned char c = (unsigned char) text[i];

        if (i >= valid_end)
            valid_end = i + utf8_decode((const uint8_t *) text + i, len - i, NULL);
        if (i >= valid_end) { /* gRPC requires UTF-8 */
            out->data[out->len++] = '?';
            continue;
        }
        if (message_char_stays(text, i, len)) {
            out->data[out->len++] = c;
            continue;
        }
        out->data[out->len++] = '%';
        out->data[out->len++] = (uint8_t) digits[c >> 4];
        out->data[out->len++] = (uint8_t) digits[c & 15];
    }
    return 0;
}

void rpc_wire_decode_message(struct slice text, char *out) {
    size_t n = 0;

    for (size_t i = 0; i < text.len; i++) {
        int high = i + 2 < text.len && text.data[i] == '%' ? hex_digit(text.data[i + 1]) : -1;
        int low = high >= 0 ? hex_digit(text.data[i + 2]) : -1;

        /* Copy anything that is not a valid escape. %00 also stays encoded, because a NUL would end
         * the string. */
        if (low < 0 || (high == 0 && low == 0)) {
            out[n++] = (char) text.data[i];
            continue;
        }
        out[n++] = (char) (high << 4 | low);
        i += 2;
    }
    out[n] = '\0';
}

/* --- metadata --- */

bool rpc_wire_key_ok(const char *key) {
    size_t len = strlen(key);

    return len > 0 && strspn(key, "abcdefghijklmnopqrstuvwxyz0123456789-_.") == len;
}

bool rpc_wire_value_ok(const char *value) {
    size_t len = strlen(value);

    for (size_t i = 0; i < len; i++) {
        if (value[i] < ' ' || value[i] > '~')
            return false;
    }
    return len == 0 || (value[0] != ' ' && value[len - 1] != ' ');
}

static bool has_nul(struct slice s) {
    return s.len > 0 && memchr(s.data, '\0', s.len) != NULL;
}

int rpc_wire_add_pair(struct buf *pairs, struct slice key, struct slice value) {
    int r =
        has_nul(key) || has_nul(value) ? ERR_PROTO : buf_reserve(pairs, key.len + value.len + 2);

    if (r < 0)
        return r;
    ASSERT(buf_append(pairs, key.data, key.len) == 0);
    pairs->data[pairs->len++] = '\0';
    ASSERT(buf_append(pairs, value.data, value.len) == 0);
    pairs->data[pairs->len++] = '\0';
    return 0;
}

bool rpc_wire_next_pair(const struct buf *pairs, size_t *pos, struct rpc_metadata *ret) {
    if (*pos >= pairs->len)
        return false;
    ret->key = (const char *) pairs->data + *pos;
    ret->value = ret->key + strlen(ret->key) + 1;
    *pos += (size_t) (ret->value - ret->key) + strlen(ret->value) + 1;
    ASSERT(*pos <= pairs->len);
    return true;
}

const char *rpc_wire_find_pair(const struct buf *pairs, const char *key) {
    struct rpc_metadata md;
    size_t pos = 0;

    while (rpc_wire_next_pair(pairs, &pos, &md)) {
        if (md.key[0] == key[0] && strcmp(md.key, key) == 0)
            return md.value;
    }
    return NULL;
}
