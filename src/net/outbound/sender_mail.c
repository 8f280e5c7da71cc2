#include "net/outbound/sender_mail.h"

#include "base/base64.h"
#include "base/utf8.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define LINE_BYTES 57 /* 76 characters in base64 */
#define WORD_BYTES 42 /* subject bytes per encoded word, which may have at most 75 characters */

static int write_base64(struct buf *out, const uint8_t *data, size_t len) {
    char text[BASE64_BYTES(LINE_BYTES)];

    ASSERT(len <= LINE_BYTES);
    return buf_append(out, text, base64_encode(data, len, text));
}

/* Writes the subject as RFC 2047 encoded words, without splitting a UTF-8 character. */
static int write_subject(struct buf *out, const char *subject) {
    int r = buf_append_str(out, "Subject:");

    for (size_t len = strlen(subject), n; r == 0 && len > 0; subject += n, len -= n) {
        n = utf8_cut(slice_of(subject, len), WORD_BYTES);
        r = buf_append_str(out, " =?utf-8?B?");
        if (r == 0)
            r = write_base64(out, (const uint8_t *) subject, n);
        if (r == 0)
            r = buf_append_str(out, n < len ? "?=\r\n" : "?=");
    }
    return r == 0 ? buf_append_str(out, "\r\n") : r;
}

static int write_date(struct buf *out, int64_t at_s) {
    char date[64];
    time_t t = (time_t) at_s;
    struct tm tm;

    if (!gmtime_r(&t, &tm) || strftime(date, sizeof(date), "%a, %d %b %Y %H:%M:%S", &tm) == 0)
        return 0;
    return buf_printf(out, "Date: %s +0000\r\n", date);
}

static int write_mail(const struct env_message *m, const char *from, struct buf *out) {
    const char *at = strchr(from, '@');
    int r = buf_printf(out, "From: Chronos <%s>\r\nTo: <%s>\r\n", from, m->to);

    if (r == 0)
        r = write_subject(out, m->subject);
    if (r == 0)
        r = write_date(out, m->at_s);
    if (r == 0 && m->id)
        r = buf_printf(out, "Message-ID: <%s%s>\r\n", m->id, at ? at : "@chronos");
    if (r == 0)
        r = buf_append_str(out,
                           "Auto-Submitted: auto-generated\r\n"
                           "MIME-Version: 1.0\r\n"
                           "Content-Type: text/plain; charset=utf-8\r\n"
                           "Content-Transfer-Encoding: base64\r\n\r\n");
    for (size_t i = 0; r == 0 && i < m->body.len; i += LINE_BYTES) {
        size_t rest = m->body.len - i;

        r = write_base64(out, m->body.data + i, rest < LINE_BYTES ? rest : LINE_BYTES);
        if (r == 0)
            r = buf_append_str(out, "\r\n");
    }
    return r;
}

int sender_mail_write(const struct env_message *m, const char *from, struct buf *out) {
    _cleanup_(bytes_unrefp) struct bytes *body = bytes_copy(m->body.data, m->body.len);
    _cleanup_(freep) char *subject = strdup(m->subject);
    struct env_message valid = *m;

    if (!body || !subject)
        return -ENOMEM;
    /* The message is declared as UTF-8, but a job's output can contain any bytes. */
    utf8_repair(body->data, body->len);
    utf8_repair(subject, strlen(subject));
    valid.body = bytes_slice(body);
    valid.subject = subject;
    return write_mail(&valid, from, out);
}
