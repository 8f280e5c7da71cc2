/* UTF-8 as defined in RFC 3629. Overlong forms, surrogates and code points above U+10FFFF are
 * invalid. */
#pragma once

#include "base/bytes.h"

static inline bool utf8_is_continuation(uint8_t byte) {
    return (byte & 0xc0) == 0x80;
}

/* Returns the length of a sequence that starts with @first, or 0 if no valid sequence does. */
static inline size_t utf8_sequence_bytes(uint8_t first) {
    return first < 0x80   ? 1
           : first < 0xc2 ? 0
           : first < 0xe0 ? 2
           : first < 0xf0 ? 3
           : first < 0xf5 ? 4
                          : 0;
}

/* Decodes the first character of the @len bytes at @p; @len must not be 0. Returns its length, or 0
 * if it is invalid or incomplete. @ret_code may be NULL. */
static inline size_t utf8_decode(const uint8_t *p, size_t len, uint32_t *ret_code) {
    static const uint32_t least[] = {0, 0, 0x80, 0x800, 0x10000};
    size_t n = utf8_sequence_bytes(p[0]);
    uint32_t code = n > 1 ? p[0] & (0x7fU >> n) : p[0];

    if (n == 0 || n > len)
        return 0;
    for (size_t i = 1; i < n; i++) {
        if (!utf8_is_continuation(p[i]))
            return 0;
        code = code << 6 | (p[i] & 0x3fU);
    }
    if (code < least[n] || code > 0x10ffff || (code >= 0xd800 && code <= 0xdfff))
        return 0;
    if (ret_code)
        *ret_code = code;
    return n;
}

/* Returns the length of the longest prefix of @s that fits in @max bytes and splits no character.
 */
static inline size_t utf8_cut(struct slice s, size_t max) {
    size_t n = max;

    if (s.len <= max)
        return s.len;
    for (int i = 0; i < 3 && n > 0 && utf8_is_continuation(s.data[n]); i++)
        n--;
    return n;
}

/* Replaces each byte of @text that is not part of a valid character with "?". */
static inline void utf8_repair(void *text, size_t len) {
    uint8_t *p = text;

    for (size_t i = 0, n; i < len; i += n) {
        n = utf8_decode(p + i, len - i, NULL);
        if (n == 0)
            p[i++] = '?';
    }
}

/* Returns true for control characters, and for characters that break lines or reorder text. */
static inline bool utf8_is_control(uint32_t code) {
    return code < 0x20 || (code >= 0x7f && code < 0xa0) || code == 0x200e || code == 0x200f ||
           (code >= 0x2028 && code <= 0x202e) || (code >= 0x2066 && code <= 0x2069);
}

#define UTF8_BLOCK_BYTES 32

/* Returns true if each byte of the block at @p is not NUL, and may follow the three bytes before
 * it. The loops have no branches, so that the compiler vectorizes them. */
static inline bool utf8_block_is_text(const uint8_t *p) {
    uint8_t wrong = 0;

    for (int i = 0; i < UTF8_BLOCK_BYTES; i++) {
        const uint8_t c = p[i], previous = p[i - 1];
        const bool must_continue = (previous >= 0xc0) | (p[i - 2] >= 0xe0) | (p[i - 3] >= 0xf0);

        wrong |= (must_continue != utf8_is_continuation(c)) | (c == 0) | (c >= 0xf5) |
                 ((c & 0xfe) == 0xc0) | ((previous == 0xe0) & (c < 0xa0)) |
                 ((previous == 0xed) & (c >= 0xa0)) | ((previous == 0xf0) & (c < 0x90)) |
                 ((previous == 0xf4) & (c >= 0x90));
    }
    return wrong == 0;
}

/* Returns the length of a prefix of @s that is ASCII without NUL. It is within 8 bytes of the
 * longest one. */
static inline size_t utf8_ascii_bytes(struct slice s) {
    size_t at = 0;

    for (uint64_t word; s.len - at >= sizeof(word); at += sizeof(word)) {
        memcpy(&word, s.data + at, sizeof(word));
        if ((word | (word - 0x0101010101010101)) & 0x8080808080808080)
            break;
    }
    return at;
}

/* Returns the length of the longest prefix of @s that is valid UTF-8 and contains no NUL. */
static inline size_t utf8_text_bytes(struct slice s) {
    size_t at = utf8_ascii_bytes(s), n;

    while (at < s.len && s.data[at] != 0 && (n = utf8_decode(s.data + at, s.len - at, NULL)) > 0) {
        at += n;
        if (at < 3)
            continue;
        n = at;
        while (s.len - at >= UTF8_BLOCK_BYTES && utf8_block_is_text(s.data + at))
            at += UTF8_BLOCK_BYTES;
        if (at > n) /* the last block can end inside a character */
            at = utf8_cut(s, at - 1);
    }
    return at;
}

/* Returns @s without a leading UTF-8 byte order mark. */
static inline struct slice utf8_without_bom(struct slice s) {
    return s.len >= 3 && memcmp(s.data, "\xef\xbb\xbf", 3) == 0 ? slice_of(s.data + 3, s.len - 3)
                                                                : s;
}

/* Returns true if @s starts with the byte order mark of UTF-16. */
static inline bool utf8_is_utf16(struct slice s) {
    return s.len >= 2 && (memcmp(s.data, "\xff\xfe", 2) == 0 || memcmp(s.data, "\xfe\xff", 2) == 0);
}
