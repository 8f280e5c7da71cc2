#include "net/outbound/sender_reply.h"

#include "base/utf8.h"

#include <string.h>

#define SECRET_WORD_MIN 4 /* shorter words, such as "api" or "v1", are not masked */
#define SECRET_PART 8     /* a word is masked if it shares this many consecutive bytes */

/* Standard Webhooks defines 2xx as success, 410 as a request to stop, and all else as failure. */
enum env_sent_code sender_reply_http(long status) {
    if (status >= 200 && status < 300)
        return ENV_SENT_OK;
    if (status == 410)
        return ENV_SENT_GONE;
    return status == 400 || status == 413 || status == 422 ? ENV_SENT_REFUSED : ENV_SENT_FAILED;
}

/* A 5yz reply is permanent (RFC 5321, 4.2.1). The commands before the content are the same for
 * every message of a notifier, so their rejection indicates a configuration error. */
enum env_sent_code sender_reply_smtp(long code, bool after_content) {
    return after_content && code >= 500 && code < 600 ? ENV_SENT_REFUSED : ENV_SENT_FAILED;
}

static bool is_word_byte(uint8_t c) {
    return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '-' ||
           c == '_';
}

/* Returns true if @word is a word of @secret or contains a long part of it. Matching parts also
 * finds a secret that the receiver has truncated or escaped. */
static bool is_secret(struct slice word, const char *secret) {
    size_t len = strlen(secret);

    for (size_t i = 0; i + SECRET_PART <= word.len; i++)
        if (memmem(secret, len, word.data + i, SECRET_PART))
            return true;
    for (size_t i = 0; word.len >= SECRET_WORD_MIN && i + word.len <= len; i++)
        if (memcmp(secret + i, word.data, word.len) == 0 &&
            (i == 0 || !is_word_byte((uint8_t) secret[i - 1])) &&
            !is_word_byte((uint8_t) secret[i + word.len]))
            return true;
    return false;
}

/* Returns true for white space, control characters, and characters that reorder text. */
static bool is_blank(uint32_t c) {
    return c == ' ' || c == 0xa0 || utf8_is_control(c);
}

/* Reads the word, tag or character at the start of @text and returns its length. Sets *ret_shown
 * to the text that represents it, which is empty for a separator. */
static size_t next_token(struct slice text, bool html, const char *secret,
                         struct slice *ret_shown) {
    uint32_t code = 0;
    size_t n = 0;

    if (html && text.data[0] == '<') {
        const uint8_t *end = memchr(text.data, '>', text.len);

        *ret_shown = slice_of("", 0);
        return end ? (size_t) (end - text.data) + 1 : text.len;
    }
    while (n < text.len && is_word_byte(text.data[n]))
        n++;
    if (n > 0) {
        text.len = n;
        *ret_shown = is_secret(text, secret) ? slice_of("***", 3) : text;
        return n;
    }
    n = utf8_decode(text.data, text.len, &code);
    *ret_shown = n == 0 ? slice_of("?", 1) : slice_of(text.data, is_blank(code) ? 0 : n);
    return MAX(n, (size_t) 1);
}

void sender_reply_quote(struct slice text, const char *secret, char *out, size_t out_bytes) {
    size_t len = strlen(out);
    const char *gap = ": ";
    bool html = false, started = false;

    for (size_t at = 0; at < text.len;) {
        struct slice shown;

        html = html || (!started && text.data[at] == '<');
        at += next_token(slice_of(text.data + at, text.len - at), html, secret, &shown);
        if (shown.len == 0) {
            gap = started ? " " : gap;
            continue;
        }
        if (len + strlen(gap) + shown.len + sizeof("...") > out_bytes) {
            if (len + sizeof("...") <= out_bytes)
                memcpy(out + len, "...", sizeof("..."));
            return;
        }
        len = (size_t) (stpcpy(out + len, gap) - out);
        memcpy(out + len, shown.data, shown.len);
        len += shown.len;
        out[len] = '\0';
        gap = "";
        started = true;
    }
}
