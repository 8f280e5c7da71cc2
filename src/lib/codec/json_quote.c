#include "lib/codec/json_quote.h"

#include "base/utf8.h"

#include <stdio.h>
#include <string.h>

#define PIECE_BYTES_MAX 6 /* as in \u001b; U+FFFD needs 3 */

/* Escapes the first character of @text into @out. Returns the output length, and stores the input
 * length in *ret_used. */
static size_t piece(struct slice text, char out[PIECE_BYTES_MAX + 1], size_t *ret_used) {
    static const char short_ones[] = "\"\"\\\\\nn\tt\rr";
    size_t n = utf8_decode(text.data, text.len, NULL);

    *ret_used = n > 0 ? n : 1;
    if (n == 0) {
        memcpy(out, "\xef\xbf\xbd", 3);
        return 3;
    }
    for (size_t i = 0; n == 1 && i + 1 < sizeof(short_ones); i += 2)
        if (text.data[0] == (uint8_t) short_ones[i]) {
            out[0] = '\\';
            out[1] = short_ones[i + 1];
            return 2;
        }
    if (text.data[0] < ' ' || text.data[0] == 0x7f)
        return (size_t) snprintf(out, PIECE_BYTES_MAX + 1, "\\u%04x", text.data[0]);
    memcpy(out, text.data, n);
    return n;
}

static size_t written_bytes(struct slice text) {
    char out[PIECE_BYTES_MAX + 1];
    size_t sum = 0, used;

    for (; text.len > 0; text = slice_of(text.data + used, text.len - used))
        sum += piece(text, out, &used);
    return sum;
}

int json_quote(struct buf *out, struct slice text, size_t max, bool head) {
    size_t left = written_bytes(text), used, room = max;
    char one[PIECE_BYTES_MAX + 1];
    int r = buf_append(out, "\"", 1);

    for (; r == 0 && text.len > 0; text = slice_of(text.data + used, text.len - used)) {
        size_t n = piece(text, one, &used);

        if (head ? n > room : left > max) {
            left -= n;
            if (head)
                break;
            continue;
        }
        r = buf_append(out, one, n);
        room -= n < room ? n : room;
    }
    return r == 0 ? buf_append(out, "\"", 1) : r;
}
