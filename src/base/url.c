#include "base/url.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#define MAIL_BYTES_MAX 254 /* RFC 5321, 4.5.3.1.3, not counting "<" and ">" */

/* Returns the part of @url after "http://" or "https://", or NULL for any other scheme. */
static const char *authority_of(const char *url) {
    if (strncasecmp(url, "https://", 8) == 0)
        return url + 8;
    return strncasecmp(url, "http://", 7) == 0 ? url + 7 : NULL;
}

/* Returns true if @s contains only visible ASCII. A line break could inject a header, and a space
 * would end the URL in the request line. */
static bool is_plain(const char *s) {
    for (; *s; s++)
        if ((unsigned char) *s <= ' ' || (unsigned char) *s >= 0x7f)
            return false;
    return true;
}

int url_check_syntax(const char *url, const char *instead, struct errtext *reterr) {
    const char *authority = authority_of(url);
    size_t len = authority ? strcspn(authority, "/?#") : 0;

    if (!authority)
        errtext_set(reterr, "must start with https:// or http://");
    else if (!is_plain(url))
        errtext_set(reterr,
                    "contains a space, a control character or a non-ASCII character; "
                    "percent-encode it, as in %%20");
    else if (memchr(authority, '@', len))
        errtext_set(reterr, "must not contain a user or password; %s", instead);
    else if (len == 0 || authority[0] == ':')
        errtext_set(reterr, "has no host");
    else if (memchr(authority, '\\', len))
        errtext_set(reterr, "has a backslash in its host");
    else
        return 0;
    return 1;
}

int url_check(const char *url, struct errtext *reterr) {
    if (strlen(url) <= URL_BYTES_MAX)
        return url_check_syntax(url, "notifications are authenticated by their signature", reterr);
    return errtext_fail(reterr, 1, "is longer than %d bytes", URL_BYTES_MAX);
}

const char *url_site(const char *url, char *out, size_t out_bytes) {
    const char *authority = authority_of(url);
    size_t len = authority ? (size_t) (authority - url) + strcspn(authority, "/?#") : 0;

    (void) snprintf(out, out_bytes, "%.*s", (int) MIN(len, out_bytes - 1), url);
    return out;
}

int url_check_mail(const char *address, struct errtext *reterr) {
    const char *at = strchr(address, '@');

    if (!at || at == address || !at[1] || strchr(at + 1, '@'))
        errtext_set(reterr, "must be one email address, such as ops@example.com");
    else if (strlen(address) > MAIL_BYTES_MAX)
        errtext_set(reterr, "is longer than %d bytes", MAIL_BYTES_MAX);
    else if (!is_plain(address) || strpbrk(address, "<>(),;:\\\"[]"))
        errtext_set(reterr,
                    "must be one email address, such as ops@example.com, without a name, "
                    "spaces, brackets or commas");
    else
        return 0;
    return 1;
}

int url_check_secure(const char *url, struct errtext *reterr) {
    static const char *const own[] = {"http://localhost", "http://127.0.0.1", "http://[::1]"};

    if (url_check_syntax(url, "remove it", reterr) != 0)
        return 1;
    for (size_t i = 0; i < ARRAY_LEN(own); i++)
        if (strncmp(url, own[i], strlen(own[i])) == 0 && strchr(":/", url[strlen(own[i])]))
            return 0;
    if (strncmp(url, "https://", 8) == 0)
        return 0;
    return errtext_fail(reterr, 1, "must start with https://, unless the host is localhost");
}
