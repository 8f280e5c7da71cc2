#include "net/outbound/sender_mail.h"

#include "base/base64.h"
#include "base/utf8.h"
#include "lib/codec/mail_body.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#define PLAIN_LINE_BYTES 900 /* SMTP allows 998 */
#define WORD_BYTES 42 /* subject bytes per encoded word, which may have at most 75 characters */

static bool is_printable(uint8_t c) {
    return (c >= ' ' && c <= '~') || c == '\t';
}

/* Returns true if @text can be sent unencoded, so that grep and simple mail readers understand it.
 * A line that starts with a dot is encoded, because it is special in SMTP. */
static bool is_plain(struct slice text) {
    size_t column = 0;

    for (const uint8_t *p = text.data; p < text.data + text.len; p++) {
        column = *p == '\n' ? 0 : column + 1;
        if (column > PLAIN_LINE_BYTES || (column == 1 && *p == '.') ||
            (*p != '\n' && !is_printable(*p)))
            return false;
    }
    return true;
}

/* Writes the subject as it is, or as RFC 2047 encoded words that do not split a UTF-8 character. */
static int write_subject(struct buf *out, const char *subject) {
    char text[BASE64_BYTES(WORD_BYTES)];
    int r;

    if (is_plain(slice_of_text(subject)) && !strchr(subject, '\n') && !strstr(subject, "=?"))
        return buf_printf(out, "Subject: %s\r\n", subject);
    r = buf_append_str(out, "Subject:");
    for (size_t len = strlen(subject), n; r == 0 && len > 0; subject += n, len -= n) {
        n = utf8_cut(slice_of(subject, len), WORD_BYTES);
        r = buf_printf(out, " =?utf-8?B?%.*s?=\r\n",
                       (int) base64_encode((const uint8_t *) subject, n, text), text);
    }
    return r;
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
    const bool quoted = !is_plain(m->body);
    int r = buf_printf(out, "From: Chronos <%s>\r\nTo: <%s>\r\n", from, m->to);

    if (r == 0)
        r = write_subject(out, m->subject);
    if (r == 0)
        r = write_date(out, m->at_s);
    if (r == 0 && m->id)
        r = buf_printf(out, "Message-ID: <%s%s>\r\n", m->id, at ? at : "@chronos");
    if (r == 0)
        r = buf_printf(out,
                       "Auto-Submitted: auto-generated\r\n"
                       "MIME-Version: 1.0\r\n"
                       "Content-Type: text/plain; charset=utf-8\r\n"
                       "Content-Transfer-Encoding: %s\r\n\r\n",
                       quoted ? "quoted-printable" : "7bit");
    return r == 0 ? mail_body_write(out, m->body, quoted, "\r\n") : r;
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
