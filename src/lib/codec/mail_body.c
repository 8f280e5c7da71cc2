#include "lib/codec/mail_body.h"

#include <string.h>

#define QUOTED_LINE_BYTES 76

int mail_body_write(struct buf *out, struct slice body, bool quoted, const char *eol) {
    static const char hex[] = "0123456789ABCDEF";
    const uint8_t *end = body.data + body.len;
    size_t start = out->len; /* of the current line */
    int r = 0;

    for (const uint8_t *p = body.data; r == 0 && p < end; p++) {
        const bool is_last = p + 1 == end || p[1] == '\n';

        if (*p == '\n' || (quoted && out->len - start > QUOTED_LINE_BYTES - strlen("=XX="))) {
            r = buf_printf(out, "%s%s", *p == '\n' ? "" : "=", eol);
            start = out->len;
        }
        if (r != 0 || *p == '\n')
            continue;
        if (quoted && ((*p < ' ' && *p != '\t') || *p > '~' || *p == '=' ||
                       (*p == '.' && out->len == start) || (is_last && (*p == ' ' || *p == '\t'))))
            r = buf_append(out, (const char[]){'=', hex[*p >> 4], hex[*p & 15]}, 3);
        else
            r = buf_append(out, p, 1);
    }
    return r == 0 && out->len > start ? buf_append_str(out, eol) : r;
}
