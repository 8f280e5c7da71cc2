/* Encodes one piece of a job set, which covers FIND_SET_JOBS consecutive job numbers.
 *
 * A piece is stored as an ascending array of 16-bit positions if that is shorter than a bitmap, and
 * otherwise as a bitmap of 64-bit words. Both are little-endian. The length identifies the format.
 * Pure. */
#include "core/fsm/index/index_shared.h"

bool index_set_decode(struct slice bytes, struct index_set *s) {
    unsigned before = 0;

    if (bytes.len == INDEX_SET_BYTES_MAX) {
        for (size_t i = 0; i < INDEX_SET_WORDS; i++)
            s->word[i] |= get_le64(bytes.data + 8 * i);
        return true;
    }
    if (bytes.len == 0 || bytes.len > INDEX_SET_BYTES_MAX || bytes.len % 2 != 0)
        return false;
    for (size_t i = 0; i < bytes.len; i += 2) {
        unsigned place = get_le16(bytes.data + i);

        if (place >= FIND_SET_JOBS || (i > 0 && place <= before))
            return false;
        s->word[place / 64] |= 1UL << (place % 64);
        before = place;
    }
    return true;
}

size_t index_set_encode(const struct index_set *s, uint8_t ret[INDEX_SET_BYTES_MAX]) {
    size_t count = 0, n = 0;

    for (size_t i = 0; i < INDEX_SET_WORDS; i++)
        count += s->word[i] != 0 ? (size_t) __builtin_popcountl(s->word[i]) : 0;
    if (2 * count >= INDEX_SET_BYTES_MAX) {
        for (size_t i = 0; i < INDEX_SET_WORDS; i++)
            put_le64(ret + 8 * i, s->word[i]);
        return INDEX_SET_BYTES_MAX;
    }
    for (size_t i = 0; i < INDEX_SET_WORDS; i++)
        for (uint64_t left = s->word[i]; left != 0; left &= left - 1, n += 2)
            put_le16(ret + n, (uint16_t) (64 * i + (size_t) __builtin_ctzl(left)));
    ASSERT(n == 2 * count);
    return n;
}
