#include "common/client/login_string.h"

#include <stdio.h>
#include <string.h>

#define BEGIN "-----BEGIN CERTIFICATE-----"
#define END "-----END CERTIFICATE-----"
#define PEM_LINE_CHARS ((size_t) 64)

/* A bounded string. Once it has overflowed, @len is at least @bytes. */
struct writer {
    char *out;
    size_t bytes, len;
};

static void put_part(struct writer *w, const char *text, size_t len) {
    if (w->len + len < w->bytes) {
        memcpy(w->out + w->len, text, len);
        w->out[w->len + len] = '\0';
    }
    w->len += len;
}

static void put(struct writer *w, const char *text) {
    put_part(w, text, strlen(text));
}

bool login_string_is(const char *text) {
    return strncmp(text, LOGIN_STRING_PREFIX, strlen(LOGIN_STRING_PREFIX)) == 0;
}

int login_string_print(const char *token, const char *ca, const char *addresses,
                       char out[LOGIN_STRING_BYTES]) {
    struct writer w = {.out = out, .bytes = LOGIN_STRING_BYTES - 1}; /* one more for a newline */
    const char *separator = "";

    put(&w, LOGIN_STRING_PREFIX);
    put(&w, token);
    put(&w, ":");
    for (const char *p = strstr(ca, BEGIN); p; p = strstr(p, BEGIN)) {
        put(&w, separator);
        separator = ".";
        for (p += strlen(BEGIN); *p != '\0' && *p != '-'; p++)
            put_part(&w, p, strchr(" \t\r\n", *p) ? 0 : 1);
    }
    put(&w, "@");
    put(&w, addresses);
    return w.len < w.bytes ? 0 : ERR_LIMIT;
}

int login_string_parse(const char *text, struct login *l, char ca[LOGIN_STRING_CA_BYTES]) {
    struct writer w = {.out = ca, .bytes = LOGIN_STRING_CA_BYTES};
    const char *token = login_string_is(text) ? text + strlen(LOGIN_STRING_PREFIX) : "";
    const char *p = strchr(token, ':'), *at = p ? strchr(p, '@') : NULL;
    struct token parsed;
    int r;

    if (!at || at[1] == '\0' || strlen(at + 1) >= sizeof(l->address) ||
        (size_t) (p - token) >= sizeof(l->token))
        return ERR_PROTO;
    (void) snprintf(l->token, sizeof(l->token), "%.*s", (int) (p - token), token);
    (void) snprintf(l->address, sizeof(l->address), "%s", at + 1);
    ca[0] = '\0';
    for (p++; p < at; p += *p == '.') {
        const char *end = p + strcspn(p, ".@");

        put(&w, BEGIN "\n");
        while (p < end) {
            size_t len = MIN((size_t) (end - p), PEM_LINE_CHARS);

            put_part(&w, p, len);
            put(&w, "\n");
            p += len;
        }
        put(&w, END "\n");
    }
    r = token_parse(l->token, &parsed);
    explicit_bzero(&parsed, sizeof(parsed));
    return w.len < w.bytes ? r : ERR_PROTO;
}
