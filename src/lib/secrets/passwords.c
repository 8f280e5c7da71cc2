#include "lib/secrets/passwords.h"

#include "lib/job/cron_input.h"
#include "lib/secrets/shell_lexer.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

#define WORD_BYTES_MAX 160
#define REFERENCE_BYTES_MAX 256
#define BLANKS " \t\n"

enum program { MYSQL = 1, MONGO = 2, REDIS = 4, LDAP = 8, SSHPASS = 16, CURL = 32 };

/* The text that introduces a value. */
enum key {
    KEY_NONE,
    KEY_NAME,         /* PASSWORD= */
    KEY_QUERY,        /* ?token= */
    KEY_VARIABLE,     /* NAME=, whose value is hidden even if it is a reference */
    KEY_ATTACHED,     /* mysql -p, or curl -u USER: */
    KEY_URL,          /* ://USER: */
    KEY_SHORT_OPTION, /* the value is the next word */
    KEY_LONG_OPTION   /* the same, unless that word is a path or an option */
};

/* The end of a word, without the quoting of any level. Only blanks separate these words. */
struct word {
    uint8_t data[WORD_BYTES_MAX];
    size_t len;
};

struct words {
    struct word current, previous;
};

struct value {
    enum key key;
    size_t level, depth; /* of the lexer, at the key */
    size_t start, end;
    bool is_started;
};

struct scan {
    struct slice text;
    enum passwords_scope scope;
    bool has_exports;
    unsigned programs; /* those that the current command mentions */
    struct shell_lexer lexer;
    struct words words, outer[SHELL_SUBSTITUTIONS_MAX];
    struct value value;
};

static bool has_at(struct slice s, size_t at, const char *word) {
    return strlen(word) <= s.len - at && memcmp(s.data + at, word, strlen(word)) == 0;
}

bool passwords_is_name(struct slice name) {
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

static struct slice text_of(const struct word *w) {
    return slice_of(w->data, w->len);
}

static bool ends_with(struct slice s, const char *end) {
    return s.len >= strlen(end) && has_at(s, s.len - strlen(end), end);
}

/* Returns the key that the word @w is, if a blank follows it. */
static enum key key_of_option(const struct scan *s, struct slice w) {
    if ((slice_is(w, "-p") && (s->programs & (MONGO | SSHPASS))) ||
        (slice_is(w, "-a") && (s->programs & REDIS)) ||
        (slice_is(w, "-w") && (s->programs & LDAP)) ||
        (slice_is(w, "Bearer") && ends_with(text_of(&s->words.previous), ":")))
        return KEY_SHORT_OPTION;
    return has_at(w, 0, "-") && !has_at(w, 0, "--no-") && !slice_contains(w, "=") &&
                   passwords_is_name(w)
               ? KEY_LONG_OPTION
               : KEY_NONE;
}

/* Returns true if @w starts with curl's option -u, alone or after options without a value. */
static bool starts_with_curl_user(struct slice w) {
    size_t at = 1;

    while (at < w.len && is_one_of(w.data[at], "#012346BGIJLMNORSVZafgijklnpqsv"))
        at++;
    return has_at(w, 0, "-") && has_at(w, at, "u");
}

/* Returns the key that the start of a word, @w, forms with the next byte @c. */
static enum key key_in_word(const struct scan *s, struct slice w, uint8_t c) {
    const struct slice previous = text_of(&s->words.previous);
    size_t user = w.len;

    if (c == '=' && w.len > 0 &&
        ((s->scope == PASSWORDS_AND_ASSIGNMENTS &&
          (isalnum(w.data[w.len - 1]) || w.data[w.len - 1] == '_')) ||
         (s->has_exports && slice_is(previous, "export") &&
          s->lexer.levels[0].quote == SHELL_UNQUOTED)))
        return KEY_VARIABLE;
    if (c == '=' && passwords_is_name(w))
        return slice_contains(w, "?") ? KEY_QUERY : KEY_NAME;
    if (c == 'p' && slice_is(w, "-") && (s->programs & MYSQL))
        return KEY_ATTACHED;
    if (c != ':')
        return KEY_NONE;
    if ((s->programs & CURL) &&
        (starts_with_curl_user(w) || slice_is(previous, "--user") ||
         (has_at(previous, 0, "-") && !has_at(previous, 0, "--") && ends_with(previous, "u"))))
        return KEY_ATTACHED;
    while (user > 0 && !is_one_of(w.data[user - 1], ":/"))
        user--;
    return ends_with(slice_of(w.data, user), "://") ? KEY_URL : KEY_NONE;
}

/* Adds @c to the current word. Returns the key that it completes. */
static enum key add_byte(struct scan *s, uint8_t c) {
    static const struct {
        const char *name;
        enum program program;
    } known[] = {{"mysql", MYSQL}, {"mariadb", MYSQL},   {"mongo", MONGO}, {"redis-cli", REDIS},
                 {"ldap", LDAP},   {"sshpass", SSHPASS}, {"curl", CURL}};
    struct word *w = &s->words.current;
    enum key key;

    if (!is_one_of(c, BLANKS)) {
        key = key_in_word(s, text_of(w), c);
        if (w->len == WORD_BYTES_MAX) {
            w->len /= 2;
            memcpy(w->data, w->data + w->len, w->len);
        }
        w->data[w->len++] = c;
        return key;
    }
    if (w->len == 0)
        return KEY_NONE;
    for (size_t i = 0; i < ARRAY_LEN(known); i++)
        if (slice_contains(text_of(w), known[i].name))
            s->programs |= known[i].program;
    if (ends_with(text_of(w), "ssh")) /* its -p takes a port */
        s->programs &= ~(unsigned) SSHPASS;
    key = key_of_option(s, text_of(w));
    s->words.previous = *w;
    w->len = 0;
    return key;
}

/* Returns the deepest level that is known to be a script. */
static size_t script_level(const struct scan *s, bool at_assignment) {
    const struct shell_level *l = s->lexer.levels;
    size_t i = 0;

    /* Other programs have -c too, so the word must also look like a script. */
    while (i + 1 < SHELL_LEVELS && l[i].expects_script &&
           (l[i + 1].has_blank || (at_assignment && l[i].quote != SHELL_UNQUOTED)))
        i++;
    return i;
}

/* Returns the number of open substitutions of @level and of the levels above it. */
static size_t depth_at(const struct scan *s, size_t level) {
    size_t count = 0;

    for (size_t i = 0; i < s->lexer.depth; i++)
        count += s->lexer.outer[i].level <= level;
    return count;
}

static void expect_value(struct scan *s, enum key key) {
    const struct slice w = text_of(&s->words.current);
    const size_t level =
        script_level(s, (key == KEY_NAME || key == KEY_VARIABLE) && !has_at(w, 0, "-"));

    s->value = (struct value){.key = key, .level = level, .depth = depth_at(s, level)};
}

/* Returns true if the word that starts @s is only $NAME, ${NAME} or the contents of a file. */
static bool is_expansion(struct slice s) {
    const bool is_file = has_at(s, 0, "$(cat ") || has_at(s, 0, "$(<") || has_at(s, 0, "`cat ");
    const bool has_braces = has_at(s, 0, "${");
    size_t at = 1 + has_braces;

    if (!is_file && s.data[0] != '$')
        return false;
    while (at < s.len &&
           (is_file ? !is_one_of(s.data[at], ")`") : isalnum(s.data[at]) || s.data[at] == '_'))
        at++;
    if (at == 1 || ((is_file || has_braces) && (at == s.len || !is_one_of(s.data[at++], ")`}"))))
        return false;
    while (at < s.len && (is_one_of(s.data[at], "'\"") || has_at(s, at, "\\\"")))
        at++;
    return at == s.len || is_one_of(s.data[at], BLANKS ";&|<>)`@");
}

/* Returns true if the value that starts at @at is not a password itself. */
static bool is_reference(const struct scan *s, size_t at) {
    const struct shell_level *l = s->lexer.levels;
    const enum key key = s->value.key;
    const uint8_t c = s->text.data[at];
    size_t i = s->value.level;

    while (i + 1 < SHELL_LEVELS && l[i + 1].has_blank)
        i++;
    if (key == KEY_VARIABLE)
        return false;
    if (c == '/' || c == '-')
        return l[i].quote != SHELL_SINGLE &&
               (key == KEY_LONG_OPTION || (c == '/' && (key == KEY_NAME || key == KEY_QUERY)));
    return (c == '`' ? l[i].closer == c : l[i].last == c) &&
           is_expansion(
               slice_of(s->text.data + at, MIN(s->text.len - at, (size_t) REFERENCE_BYTES_MAX)));
}

/* Adds the byte at @at to the value. Returns false if the value has ended before that byte. */
static bool extend_value(struct scan *s, size_t at, struct shell_byte b) {
    struct value *v = &s->value;
    const uint8_t c = s->text.data[at];
    const size_t depth = depth_at(s, v->level);
    const bool is_nested = s->lexer.is_lost || depth > v->depth;

    if (!is_nested && b.level <= v->level) {
        if (b.role == SHELL_QUOTING)
            return true;
        if (b.role == SHELL_SEPARATOR)
            return !v->is_started && v->key >= KEY_SHORT_OPTION && isblank(c);
        if (depth < v->depth)
            return false;
    }
    if (!is_nested && ((v->key == KEY_URL && c == '/') || (v->key == KEY_QUERY && c == '&')))
        return false;
    if (!v->is_started) {
        if (is_reference(s, at))
            return false;
        v->start = v->end = at;
        v->is_started = true;
        if (has_at(s->text, at, MASKED_VALUE)) /* a masked URL may have lost its @ */
            v->end += strlen(MASKED_VALUE);
    }
    if (v->key != KEY_URL || c == '@')
        v->end = at + (v->key != KEY_URL);
    return true;
}

/* Reads a byte that is not known to belong to a password. Returns the key that it completes. */
static enum key find_key(struct scan *s, uint8_t c, struct shell_byte b) {
    const size_t depth = s->lexer.depth;

    if (b.role == SHELL_OPEN) {
        s->outer[depth - 1] = s->words;
        s->words.current.len = 0;
    } else if (b.role == SHELL_CLOSE) {
        (void) add_byte(s, ' '); /* the last word may name a program */
        s->words = s->outer[MIN(depth, (size_t) SHELL_SUBSTITUTIONS_MAX - 1)];
    } else if (b.role != SHELL_QUOTING) {
        const enum key key = add_byte(s, c);

        if (is_one_of(c, ";|&\n") && depth == 0 && b.level <= script_level(s, false)) {
            const bool may_be_in_url = c == '&' && !ends_with(text_of(&s->words.current), "&&");

            s->programs = 0;
            s->words.current.len = 0;
            if (may_be_in_url) /* "&key" names a password, and "key" does not */
                (void) add_byte(s, c);
        }
        return key;
    }
    return KEY_NONE;
}

/* Reads the end of another argument of the command. Returns the key that the argument is. */
static enum key add_argument(struct scan *s, struct slice word) {
    for (size_t i = word.len - MIN(word.len, (size_t) WORD_BYTES_MAX); i < word.len; i++)
        (void) add_byte(s, is_one_of(word.data[i], BLANKS) ? '=' : word.data[i]);
    return add_byte(s, ' ');
}

/* Returns true if @text is a script of crontab_escape(), which a notification may have cut off. */
static bool has_exports(struct slice text) {
    return has_at(text, 0, "export ") &&
           (slice_contains(text, "'; eval '") || slice_contains(text, "'; exec '") ||
            ends_with(text, "..."));
}

struct passwords_word passwords_word_of(char *const *words, size_t i) {
    return (struct passwords_word){slice_of_text(words[i]),
                                   slice_of(words[0], i > 0 ? strnlen(words[0], 4096) : 0),
                                   slice_of_text(i > 0 ? words[i - 1] : "")};
}

size_t passwords_find(const struct passwords_word *w, enum passwords_scope scope, passwords_fn *fn,
                      void *arg) {
    struct scan s = {.text = w->text, .scope = scope};
    struct value *v = &s.value;
    struct cron_input input;
    size_t count = 0;

    if (w->text.len == 0)
        return 0;
    if (scope == PASSWORDS_ONLY || !cron_input_find(w->text, &input) || input.start == input.end)
        input.start = SIZE_MAX;
    s.has_exports = scope == PASSWORDS_AND_EXPORTS && has_exports(w->text);
    if (w->program.len > 0 && w->program.data != w->text.data) {
        shell_lexer_start_argument(&s.lexer, w->previous);
        (void) add_argument(&s, w->program);
        expect_value(&s, add_argument(&s, w->previous));
    }
    for (size_t at = 0; at <= w->text.len; at++) {
        const bool is_end = at == w->text.len;
        const uint8_t c = is_end ? '\0' : w->text.data[at];
        const bool is_input = at == input.start;
        const struct shell_byte b = shell_lexer_read(&s.lexer, is_input ? '\n' : c);
        enum key key;

        if (v->key != KEY_NONE && (is_end || is_input || !extend_value(&s, at, b))) {
            count += v->end > v->start;
            if (fn && v->end > v->start)
                fn(arg, v->start, v->end);
            *v = (struct value){0};
        }
        if (is_input) {
            count++;
            if (fn)
                fn(arg, input.start, input.end);
            at = input.end - 1;
        }
        if (is_input || (v->is_started && v->key != KEY_URL))
            continue;
        key = find_key(&s, c, b);
        if (key != KEY_NONE && !v->is_started)
            expect_value(&s, key);
        else if (key != KEY_NONE) /* the text after ://HOST: contains another key */
            v->key = KEY_ATTACHED;
    }
    return count;
}
