#include "lib/secrets/credentials.h"

#include "lib/secrets/shell_lexer.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

#define MATTERMOST_KEY_BYTES 26
#define NAME_BYTES_MAX 32
#define ESCAPES_MAX 7
#define KEY_BYTES_MIN 20
#define LABEL_BYTES_MIN 4
#define QUOTES "\"'"
#define LINE_ENDS "\r\n"
#define VALUE_ENDS " \t\r\n\"'\\&<>"

/* ---- names ----------------------------------------------------------------------------------- */

/* Returns true if @s ends with one of the lowercase @words, which spaces separate, in any case. */
static bool ends_with_any(struct slice s, const char *words) {
    while (*words != '\0') {
        const size_t len = strcspn(words, " ");

        if (s.len >= len && strncasecmp((const char *) s.data + s.len - len, words, len) == 0)
            return true;
        words += len + (words[len] == ' ');
    }
    return false;
}

static bool contains_any(struct slice s, const char *words) {
    while (s.len > 0 && !ends_with_any(s, words))
        s.len--;
    return s.len > 0;
}

static bool names_password(struct slice name) {
    return (passwords_is_name(name) ||
            ends_with_any(name,
                          "authorization private_key privatekey secretkey accesskey signature "
                          "?sig &sig")) &&
           !ends_with_any(name,
                          "page_token pagetoken next_token nexttoken continuation_token "
                          "continuationtoken");
}

/* ---- text ------------------------------------------------------------------------------------ */

struct range {
    size_t start, end;
};

static size_t skip_until(struct slice text, size_t at, const char *ends) {
    while (at < text.len && !is_one_of(text.data[at], ends))
        at++;
    return at;
}

static bool has_at(struct slice text, size_t at, const char *word) {
    return slice_starts_with(slice_of(text.data + at, text.len - at), word);
}

/* Returns the end of the name before the separator at @at, with the ? or & of a query. */
static struct slice name_before(struct slice text, size_t at, bool *ret_is_quoted) {
    size_t end = at - (at > 0 && text.data[at - 1] == ' '), start;

    *ret_is_quoted = end > 0 && is_one_of(text.data[end - 1], QUOTES);
    end -= *ret_is_quoted;
    for (size_t i = 0; i < ESCAPES_MAX && end > 0 && text.data[end - 1] == '\\'; i++)
        end--;
    for (start = end; start > 0 && end - start < NAME_BYTES_MAX; start--)
        if (!isalnum(text.data[start - 1]) && !is_one_of(text.data[start - 1], "_-?&"))
            break;
    return slice_of(text.data + start, end - start);
}

/* Returns the contents of the string whose quote is at @at. If @is_nested, the string is inside
 * another one, so its quotes are escaped. */
static struct range quoted_at(struct slice text, size_t at, bool is_nested) {
    struct range v = {at + 1, at + 1};

    while (v.end < text.len && text.data[v.end] != text.data[at] &&
           !is_one_of(text.data[v.end], LINE_ENDS))
        v.end += !is_nested && text.data[v.end] == '\\' && v.end + 1 < text.len ? 2U : 1U;
    while (is_nested && v.end > v.start && text.data[v.end - 1] == '\\')
        v.end--;
    return v;
}

static bool is_letters(struct slice text, struct range v) {
    while (v.start < v.end &&
           (isalpha(text.data[v.start]) || is_one_of(text.data[v.start], ".,;:")))
        v.start++;
    return v.start == v.end;
}

/* Returns the value after the separator at @separator. It is empty if it is no password. */
static struct range value_after(struct slice text, size_t separator, bool is_name_quoted) {
    const bool is_colon = text.data[separator] == ':';
    size_t at = separator + 1, quote;
    struct range v;

    at += has_at(text, at, " ") && (is_colon || text.data[separator - 1] == ' ');
    for (quote = at; quote - at < ESCAPES_MAX && has_at(text, quote, "\\");)
        quote++;
    if (quote < text.len && is_one_of(text.data[quote], QUOTES)) {
        /* In ["password=", 1], the quote ends a string. */
        if (!is_name_quoted && (quote + 1 == text.len || is_one_of(text.data[quote + 1], " ,:]}")))
            return (struct range){0};
        return quoted_at(text, quote, quote > at);
    }
    if (is_name_quoted || has_at(text, at, "/")) /* a number, a literal, an object or a path */
        return (struct range){0};
    if (has_at(text, at, "Bearer ") || has_at(text, at, "Basic ") || has_at(text, at, "Token ")) {
        at = skip_until(text, at, " ") + 1;
        return (struct range){at, skip_until(text, at, VALUE_ENDS)};
    }
    v = (struct range){at, skip_until(text, at, VALUE_ENDS)};
    /* "Unexpected token: identifier" is a sentence. */
    return is_colon && is_letters(text, v) ? (struct range){v.end, v.end} : v;
}

/* Returns the password of the URL whose authority starts at @at. */
static struct range url_password(struct slice text, size_t at) {
    struct range v = {.end = skip_until(text, at, " \t\r\n\"/")};

    v.start = skip_until(slice_of(text.data, v.end), at, ":") + 1;
    while (v.end > v.start && text.data[v.end - 1] != '@')
        v.end--;
    return v.end > v.start ? (struct range){v.start, v.end - 1} : (struct range){0};
}

/* Returns the key of a Mattermost URL, whose authority starts at @at. The service runs on any host,
 * so only the length and the alphabet of the key identify it. */
static struct range mattermost_key(struct slice text, size_t at) {
    const size_t path = skip_until(text, at, VALUE_ENDS "/");
    struct range v = {path + strlen("/hooks/"), path + strlen("/hooks/")};

    if (!has_at(text, path, "/hooks/"))
        return (struct range){0};
    if (has_at(text, v.start, MASKED_VALUE))
        return (struct range){v.start, v.start + strlen(MASKED_VALUE)};
    while (v.end < text.len && (islower(text.data[v.end]) || isdigit(text.data[v.end])))
        v.end++;
    return v.end - v.start == MATTERMOST_KEY_BYTES ? v : (struct range){0};
}

/* Returns the key in the path of a chat service's URL, whose authority starts at @at. Everyone who
 * knows such a URL can post to the channel. */
static struct range webhook_key(struct slice text, size_t at) {
    static const struct {
        const char *prefix, *punctuation; /* of the key */
    } services[] = {
        {"hooks.slack.com/services/", "/"},      {"hooks.slack.com/triggers/", "/"},
        {"hooks.slack.com/workflows/", "/"},     {"discord.com/api/webhooks/", "/_-"},
        {"discordapp.com/api/webhooks/", "/_-"}, {"api.telegram.org/bot", ":_-"},
    };

    for (size_t i = 0; i < ARRAY_LEN(services); i++) {
        struct range v;

        if (!has_at(text, at, services[i].prefix))
            continue;
        v.start = v.end = at + strlen(services[i].prefix);
        if (has_at(text, v.start, MASKED_VALUE))
            v.end += strlen(MASKED_VALUE);
        while (v.end < text.len &&
               (isalnum(text.data[v.end]) || is_one_of(text.data[v.end], services[i].punctuation)))
            v.end++;
        return v;
    }
    return mattermost_key(text, at);
}

/* Celery's transport stores a message, with the arguments that argsrepr hides, in this form. */
static bool is_celery_message(struct slice text, struct slice name, size_t separator) {
    return slice_is(name, "message_zlib") ||
           (slice_is(name, "message") && (has_at(text, separator, ":\"{\\\"body\\\"") ||
                                          has_at(text, separator, ":" MASKED_JSON)));
}

static struct range password_at(struct slice text, size_t at, enum credentials_forms forms) {
    struct slice name;
    bool is_quoted;

    if (has_at(text, at, "://")) {
        const struct range password = url_password(text, at + 3);

        return password.end > 0 && forms == CREDENTIALS_ALL ? password : webhook_key(text, at + 3);
    }
    name = name_before(text, at, &is_quoted);
    if (name.len < 3 || isdigit(name.data[name.len - 1]) ||
        !(names_password(name) || is_celery_message(text, name, at)))
        return (struct range){0};
    return value_after(text, at, is_quoted);
}

size_t credentials_find(struct slice text, enum credentials_forms forms, size_t bytes_min,
                        passwords_fn *fn, void *arg) {
    size_t count = 0;

    for (size_t at = 0; at < text.len; at++) {
        struct range v;

        if (text.data[at] != ':' && (text.data[at] != '=' || forms != CREDENTIALS_ALL))
            continue;
        v = password_at(text, at, forms);
        at = MAX(at + 1, v.end) - 1;
        if (v.end - v.start < MAX(bytes_min, 1UL) ||
            (forms == CREDENTIALS_IN_COMMAND && is_one_of(text.data[v.start], "$`")))
            continue;
        count++;
        if (fn)
            fn(arg, v.start, v.end);
    }
    return count;
}

/* ---- variables and headers ------------------------------------------------------------------- */

static bool has_class(struct slice s, int (*is_member)(int)) {
    for (size_t i = 0; i < s.len; i++)
        if (is_member(s.data[i]))
            return true;
    return false;
}

static bool is_token(struct slice s) {
    for (size_t i = 0; i < s.len; i++)
        if (!isalnum(s.data[i]) && !is_one_of(s.data[i], "_+=-"))
            return false;
    return has_class(s, isdigit);
}

static bool is_literal(struct slice value) {
    return value.len <= 5 && ends_with_any(value, "true false none null");
}

bool credentials_is_password_label(struct slice name, struct slice value) {
    return value.len >= LABEL_BYTES_MIN && !is_literal(value) && names_password(name);
}

static bool is_password(struct slice name, struct slice value) {
    if (value.len >= KEY_BYTES_MIN && is_token(value) && has_class(value, isupper) &&
        has_class(value, islower))
        return true;
    if (ends_with_any(name, "file path dir name") || is_literal(value))
        return false;
    return names_password(name) || ends_with_any(name, "cookie credentials") ||
           contains_any(name, "password secret_key") ||
           (ends_with_any(name, "key pass auth") && is_token(value)) ||
           (contains_any(name, "webhook") && slice_contains(value, "://"));
}

size_t credentials_find_in_setting(struct slice name, struct slice value, passwords_fn *fn,
                                   void *arg) {
    size_t count = credentials_find(value, CREDENTIALS_ALL, 1, fn, arg) +
                   passwords_find(&(struct passwords_word){.text = value}, PASSWORDS_ONLY, fn, arg);
    size_t start = 0;

    if (value.len > 0 && has_at(value, skip_until(value, 0, ":"), "://")) /* the host is public */
        start = skip_until(value, skip_until(value, 0, ":") + 3, "/?");
    if (start == value.len || !is_password(name, value))
        return count;
    if (fn)
        fn(arg, start, value.len);
    return count + 1;
}
