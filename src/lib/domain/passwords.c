#include "lib/domain/passwords.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

#define NAME_BYTES_MAX 64

static bool is_one_of(uint8_t c, const char *set) {
    return c != '\0' && strchr(set, c);
}

static bool has_at(struct slice s, size_t at, const char *word) {
    return strlen(word) <= s.len - at && memcmp(s.data + at, word, strlen(word)) == 0;
}

static bool names_password(struct slice name) {
    static const char *const ends[] = {"password",   "passwd", "_pass",      "-pass",
                                       "_pwd",       "secret", "token",      "api_key",
                                       "api-key",    "apikey", "secret_key", "access_key",
                                       "passphrase", "?key",   "&key"};

    for (size_t i = 0; i < ARRAY_LEN(ends); i++) {
        const size_t len = strlen(ends[i]);

        if (name.len >= len &&
            strncasecmp((const char *) name.data + name.len - len, ends[i], len) == 0)
            return true;
    }
    return false;
}

/* Returns the value at @at, without its quotes. An unquoted value also ends at one of @ends. */
static struct slice value_at(struct slice s, size_t at, const char *ends) {
    const bool is_quoted = at < s.len && is_one_of(s.data[at], "'\"");
    const size_t start = at + is_quoted;
    size_t end = start;

    if (start >= s.len || (s.data[at] != '\'' && is_one_of(s.data[start], "$`/-")))
        return (struct slice){0};
    while (end < s.len &&
           (is_quoted ? s.data[end] != s.data[at]
                      : !is_one_of(s.data[end], " \t\n;&|<>'\"") && !is_one_of(s.data[end], ends)))
        end++;
    return slice_of(s.data + start, end - start);
}

/* Returns the password in "USER:PASSWORD" at @at. In a URL, an @ must follow. */
static struct slice after_user(struct slice s, size_t at, bool in_url) {
    struct slice value;

    at += at < s.len && is_one_of(s.data[at], "'\"");
    for (size_t n = 0; n < NAME_BYTES_MAX && at < s.len && !is_one_of(s.data[at], ":/ \t\n"); n++)
        at++;
    if (!has_at(s, at, ":"))
        return (struct slice){0};
    value = value_at(s, at + 1, in_url ? "@/" : "");
    return !in_url || (value.data == s.data + at + 1 && has_at(s, at + 1 + value.len, "@"))
               ? value
               : (struct slice){0};
}

/* Returns true if the name of a program that contains @name comes shortly before @at. */
static bool follows(struct slice s, size_t at, const char *name) {
    size_t start = at;

    while (start > 0 && at - start < 256 && !is_one_of(s.data[start - 1], ";|&\n"))
        start--;
    return memmem(s.data + start, at - start, name, strlen(name));
}

/* Returns true if the one-letter @option of the program before @at takes a password. */
static bool takes_password(struct slice s, size_t at, uint8_t option) {
    static const struct {
        const char *program;
        uint8_t option;
    } known[] = {{"mongo", 'p'}, {"redis-cli", 'a'}, {"ldap", 'w'}};

    for (size_t i = 0; i < ARRAY_LEN(known); i++)
        if (option == known[i].option && follows(s, at, known[i].program))
            return true;
    return false;
}

/* Returns the password that the option at @at introduces, or an empty slice. */
static struct slice after_option(struct slice s, size_t at) {
    size_t len = 0;

    if (has_at(s, at, "-p") && (follows(s, at, "mysql") || follows(s, at, "mariadb")))
        return value_at(s, at + 2, "");
    if (has_at(s, at, "-p ") && at >= 8 && has_at(s, at - 8, "sshpass "))
        return value_at(s, at + 3, "");
    if (at + 3 < s.len && s.data[at + 2] == ' ' && takes_password(s, at, s.data[at + 1]))
        return value_at(s, at + 3, "");
    if ((has_at(s, at, "-u ") || has_at(s, at, "--user ")) && follows(s, at, "curl"))
        return after_user(s, at + (s.data[at + 1] == 'u' ? 3 : 7), /* in_url= */ false);
    while (len < NAME_BYTES_MAX && at + len < s.len &&
           (isalpha(s.data[at + len]) || s.data[at + len] == '-'))
        len++;
    if (has_at(s, at + len, " ") && !has_at(s, at, "--no-") &&
        names_password(slice_of(s.data + at, len)))
        return value_at(s, at + len + 1, "");
    return (struct slice){0};
}

struct passwords_word passwords_word_of(char *const *words, size_t i) {
    return (struct passwords_word){slice_of_text(words[i]), slice_of_text(words[0]),
                                   slice_of_text(i > 0 ? words[i - 1] : "")};
}

/* Returns the password that only the other arguments reveal, or an empty slice. */
static struct slice of_argument(const struct passwords_word *w) {
    const struct slice option = w->previous, s = w->text;

    if (option.len == 0 || s.len == 0)
        return (struct slice){0};
    if (has_at(s, 0, "-p") && (follows(w->program, w->program.len, "mysql") ||
                               follows(w->program, w->program.len, "mariadb")))
        return slice_of(s.data + 2, s.len - 2);
    if ((slice_is(option, "-u") || slice_is(option, "--user")) &&
        follows(w->program, w->program.len, "curl"))
        return after_user(s, 0, /* in_url= */ false);
    if (slice_is(option, "-p") && follows(w->program, w->program.len, "sshpass"))
        return s;
    if (option.len == 2 && option.data[0] == '-' &&
        takes_password(w->program, w->program.len, option.data[1]))
        return s;
    return option.data[0] == '-' && !has_at(option, 0, "--no-") &&
                   !memchr(option.data, '=', option.len) && names_password(option) &&
                   !is_one_of(s.data[0], "/-")
               ? s
               : (struct slice){0};
}

struct slice passwords_next(const struct passwords_word *w, size_t from) {
    const struct slice text = w->text;
    struct slice found = from == 0 ? of_argument(w) : (struct slice){0};

    for (size_t at = from; at < text.len && found.len == 0; at++) {
        if (text.data[at] == '=' && names_password(slice_of(text.data, at)))
            found = value_at(text, at + 1, "");
        else if (text.data[at] == '-' && (at == 0 || isblank(text.data[at - 1])))
            found = after_option(text, at);
        else if (text.data[at] == ':' && has_at(text, at, "://"))
            found = after_user(text, at + 3, /* in_url= */ true);
        else if (text.data[at] == ':' && has_at(text, at, ": Bearer "))
            found = value_at(text, at + strlen(": Bearer "), "");
    }
    return found;
}

bool passwords_search_around(const struct passwords_word *w, const char *wanted) {
    const struct slice text = w->text;

    for (size_t at = 0;;) {
        const struct slice p = passwords_next(w, at);
        const size_t end = p.len > 0 ? (size_t) (p.data - text.data) : text.len;

        if (memmem(text.data + at, end - at, wanted, strlen(wanted)))
            return true;
        if (p.len == 0)
            return false;
        at = end + p.len;
    }
}
