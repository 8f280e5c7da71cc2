#include "worker/keeper/mask.h"

#include "base/array.h"
#include "base/codec.h"
#include "base/hex.h"
#include "base/utf8.h"
#include "lib/secrets/credentials.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

/* A long value is split into pieces, which bounds the work per byte and the bytes held back. The
 * last piece overlaps the one before it, because a short remainder could match unrelated text. */
#define PIECE_BYTES 256
#define LINE_PIECES_MAX 4096
#define FORM_VALUE_BYTES_MAX 4096
#define WORD_BYTES_MAX 32
#define PLAIN_WORD_BYTES_MAX 11
#define WINDOW_BYTES 4096
#define FILTER_BITS 4096
#define MASKED "***"

struct piece {
    uint64_t head; /* the first 8 bytes, big-endian */
    uint8_t *data; /* owned */
    size_t len;
    bool ordinary; /* it is masked, but mask_finds() ignores it */
};

struct mask {
    struct piece *pieces; /* owned; sorted by head once `sorted` is set */
    size_t count, cap;
    size_t form_count; /* this many of the pieces are escaped forms or inner passwords */
    size_t part_count; /* this many are inner passwords */
    bool sorted;
    uint8_t filter[FILTER_BITS / 8]; /* a bit for the hash of each head */
    uint8_t held[PIECE_BYTES];
    size_t held_len;
    size_t covered; /* this many of the next bytes belong to a match that has already started */
    bool masking;   /* the previous byte was masked */
};

/* ---- the pieces ------------------------------------------------------------------------------ */

static size_t filter_bit(uint64_t head) {
    return (size_t) (head * 0x9e3779b97f4a7c15ULL >> 52) % FILTER_BITS;
}

/* Returns @s without leading and trailing bytes that are in @set. */
static struct slice strip(struct slice s, const char *set) {
    while (s.len > 0 && memchr(set, s.data[s.len - 1], strlen(set)))
        s.len--;
    while (s.len > 0 && memchr(set, s.data[0], strlen(set)))
        s = slice_of(s.data + 1, s.len - 1);
    return s;
}

static struct slice trim(struct slice s) {
    return strip(s, " \t\r\n");
}

static int add_pieces(struct mask *m, struct slice all, bool ordinary) {
    for (size_t at = 0; all.len >= MASK_BYTES_MIN && at < all.len; at += PIECE_BYTES) {
        const size_t len = MIN(all.len, (size_t) PIECE_BYTES);
        const struct slice s = slice_of(all.data + MIN(at, all.len - len), len);
        struct piece p = {.head = get_be64(s.data), .len = len, .ordinary = ordinary};

        if (ARRAY_RESERVE(m->pieces, m->cap, m->count + 1) < 0 || !(p.data = malloc(p.len)))
            return -ENOMEM;
        memcpy(p.data, s.data, p.len);
        m->pieces[m->count++] = p;
        m->filter[filter_bit(p.head) / 8] |= (uint8_t) (1U << filter_bit(p.head) % 8);
    }
    return 0;
}

/* JSON encoders agree on the characters that must be escaped, but escape different others. */
struct json_style {
    const char *as_code; /* the printable ASCII characters that are written as \uXXXX */
    bool slash, non_ascii, capitals;
};

static const struct json_style json_styles[] = {
    {.as_code = ""},                                              /* JavaScript, Jackson, Rust */
    {.as_code = "", .non_ascii = true},                           /* Python */
    {.as_code = "", .non_ascii = true, .slash = true},            /* PHP */
    {.as_code = "<>&"},                                           /* Go, Rails */
    {.as_code = "<>&'="},                                         /* Gson */
    {.as_code = "<>&'+`\"", .non_ascii = true, .capitals = true}, /* .NET */
};

static size_t put_code(const struct json_style *style, uint32_t unit, char *out) {
    return (size_t) snprintf(out, sizeof("\\u0000"), style->capitals ? "\\u%04X" : "\\u%04x",
                             unit & 0xffff);
}

/* Writes @s to @out as the contents of a JSON string. @out needs 6 * s.len + 1 bytes. Returns the
 * length, or 0 if @s is not UTF-8. */
static size_t json_form(const struct json_style *style, struct slice s, char *out) {
    static const char plain[] = "\"\\\b\f\n\r\t/", letters[] = "\"\\bfnrt/";
    size_t len = 0;

    for (size_t i = 0, n; i < s.len; i += n) {
        const char *special = memchr(plain, s.data[i], strlen(plain) - !style->slash);
        bool listed = memchr(style->as_code, s.data[i], strlen(style->as_code));
        uint32_t code = 0;

        n = utf8_decode(s.data + i, s.len - i, &code);
        if (n == 0)
            return 0;
        if (special && !listed) {
            out[len++] = '\\';
            out[len++] = letters[special - plain];
        } else if (listed || code < ' ' || (code >= 0x80 && style->non_ascii)) {
            if (code > 0xffff)
                len += put_code(style, 0xd7c0 + (code >> 10), out + len);
            len += put_code(style, code > 0xffff ? 0xdc00 + (code & 0x3ff) : code, out + len);
        } else {
            memcpy(out + len, s.data + i, n);
            len += n;
        }
    }
    return len;
}

/* Writes @s to @out as a shell prints it between single quotes. Bash and zsh write a quote as '\''.
 * If @doubled, a run of quotes is put in double quotes instead, as in BusyBox. Returns the length.
 */
static size_t quoted_form(struct slice s, bool doubled, char *out) {
    char *p = out;

    for (size_t i = 0; i < s.len; i++) {
        const bool quote = s.data[i] == '\'';

        if (quote && (!doubled || i == 0 || s.data[i - 1] != '\''))
            p = stpcpy(p, doubled ? "'\"" : "'\\");
        *p++ = (char) s.data[i];
        if (quote && i + 1 < s.len && (!doubled || s.data[i + 1] != '\''))
            p = stpcpy(p, doubled ? "\"'" : "'");
    }
    return (size_t) (p - out);
}

/* Writes @s to @out as Bash prints it in $'...'. Outside a UTF-8 locale, it also escapes the bytes
 * that are not ASCII. Returns the length. */
static size_t escaped_form(struct slice s, bool non_ascii, char *out) {
    static const char plain[] = "'\\\a\b\033\f\n\r\t\v", letters[] = "'\\abEfnrtv";
    size_t len = 0;

    for (size_t i = 0; i < s.len; i++) {
        const char *special = memchr(plain, s.data[i], strlen(plain));

        if (special)
            len += (size_t) snprintf(out + len, 3, "\\%c", letters[special - plain]);
        else if (s.data[i] < ' ' || s.data[i] == 0x7f || (s.data[i] > 0x7f && non_ascii))
            len += (size_t) snprintf(out + len, 5, "\\%03o", s.data[i]);
        else
            out[len++] = (char) s.data[i];
    }
    return len;
}

/* URL encoders also differ in the characters that they leave unchanged. */
struct url_style {
    const char *kept;
    bool plus; /* a space is written as + */
};

static const struct url_style url_styles[] = {
    {.kept = "-._~"},               /* RFC 3986 */
    {.kept = "-._~/"},              /* Python's quote() */
    {.kept = "-._~!*'()"},          /* JavaScript's encodeURIComponent() */
    {.kept = "-._~", .plus = true}, /* queries of Python and Go */
    {.kept = "-._*", .plus = true}, /* queries of JavaScript and Java */
};

/* Writes @s to @out in percent-encoding. Returns the length. */
static size_t url_form(const struct url_style *style, struct slice s, char *out) {
    size_t len = 0;

    for (size_t i = 0; i < s.len; i++) {
        if (isalnum(s.data[i]) || memchr(style->kept, s.data[i], strlen(style->kept)))
            out[len++] = (char) s.data[i];
        else if (s.data[i] == ' ' && style->plus)
            out[len++] = '+';
        else
            len += (size_t) snprintf(out + len, 4, "%%%02X", s.data[i]);
    }
    return len;
}

static int add_forms(struct mask *m, struct slice s) {
    char form[6 * FORM_VALUE_BYTES_MAX + 1];
    size_t before = m->count;
    int r = 0;

    if (s.len > FORM_VALUE_BYTES_MAX)
        return 0;
    for (size_t i = 0; r == 0 && i < 4 + ARRAY_LEN(json_styles); i++) {
        size_t len = i < 2   ? quoted_form(s, i == 1, form)
                     : i < 4 ? escaped_form(s, i == 3, form)
                             : json_form(&json_styles[i - 4], s, form);

        if (len > s.len) /* Every escape is longer than its character. */
            r = add_pieces(m, slice_of(form, len), /* ordinary= */ false);
    }
    for (size_t i = 0; r == 0 && i < ARRAY_LEN(url_styles); i++) {
        const struct slice encoded = slice_of(form, url_form(&url_styles[i], s, form));

        if (!slice_equal(encoded, s))
            r = add_pieces(m, encoded, /* ordinary= */ false);
    }
    explicit_bzero(form, 6 * s.len + 1);
    m->form_count += m->count - before;
    return r;
}

static bool is_word(struct slice s) {
    for (size_t i = 0; i < s.len; i++)
        if (!isalnum(s.data[i]) && !memchr("._-", s.data[i], 3))
            return false;
    return s.len <= WORD_BYTES_MAX;
}

/* Splits a line such as "name: value" or "name=value", and returns the separator, or 0 if there is
 * none. */
static char split_setting(struct slice line, struct slice *ret_name, struct slice *ret_value) {
    size_t at = 0;

    while (at < line.len && line.data[at] != ':' && line.data[at] != '=')
        at++;
    if (at == line.len)
        return 0;
    *ret_name = strip(slice_of(line.data, at), "- \t\"");
    *ret_value = strip(slice_of(line.data + at + 1, line.len - at - 1), " \t\"',");
    return (char) line.data[at];
}

/* Returns the value of @line if its name shows that it is a credential, or else an empty slice. */
static struct slice credential_of(struct slice line) {
    static const char *const endings[] = {"password", "passwd", "pass", "secret", "token", "key"};
    struct slice name = {0}, value = {0};

    (void) split_setting(line, &name, &value);
    for (size_t i = 0; i < ARRAY_LEN(endings); i++) {
        const size_t len = strlen(endings[i]);

        if (name.len >= len &&
            strncasecmp((const char *) name.data + name.len - len, endings[i], len) == 0)
            return value;
    }
    return (struct slice){0};
}

/* Returns true if @line cannot be a credential: it is a PEM delimiter, a heading, or one of the
 * usual descriptive settings of a configuration file, such as "kind: Config". */
static bool is_ordinary(struct slice line) {
    static const char *const names[] = {
        "apiVersion", "cluster", "context",   "current-context", "database", "dbname",     "host",
        "kind",       "name",    "namespace", "output",          "port",     "project_id", "region",
        "sslmode",    "type",    "version"};
    const char *text = (const char *) line.data;
    struct slice name, value;
    char separator;

    if (line.len > 16 && memcmp(text + line.len - 5, "-----", 5) == 0)
        return strncmp(text, "-----BEGIN ", 11) == 0 || strncmp(text, "-----END ", 9) == 0;
    if (line.len > 2 && text[0] == '[' && text[line.len - 1] == ']')
        return is_word(slice_of(text + 1, line.len - 2));
    separator = split_setting(line, &name, &value);
    if (separator == 0)
        return false;
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (slice_is(name, names[i]))
            return is_word(value);
    return separator == ':' && value.len == 0 && is_word(name); /* base64 can end in "=" */
}

struct parts {
    struct mask *mask;
    struct slice value;
    int error;
};

/* Returns true if @s is a word such as "postgres", which would match unrelated output. */
static bool is_plain_word(struct slice s) {
    for (size_t i = 0; i < s.len; i++)
        if (!islower(s.data[i]))
            return false;
    return s.len <= PLAIN_WORD_BYTES_MAX;
}

/* A part is only recognized by a heuristic, so it must not make a job's result fail. */
static void add_part(struct parts *p, struct slice s) {
    struct mask *m = p->mask;
    const size_t before = m->count;

    if (p->error == 0 && !is_plain_word(s) && m->part_count < LINE_PIECES_MAX)
        p->error = add_pieces(m, s, /* ordinary= */ true);
    m->part_count += m->count - before;
    m->form_count += m->count - before;
}

/* Adds @s with its percent-encoding removed, if it has any. */
static void add_decoded_part(struct parts *p, struct slice s) {
    uint8_t decoded[PIECE_BYTES];
    size_t len = 0, at = 0;

    while (at < s.len && len < sizeof(decoded)) {
        const int high = s.data[at] == '%' && at + 2 < s.len ? hex_digit(s.data[at + 1]) : -1;
        const int low = high >= 0 ? hex_digit(s.data[at + 2]) : -1;

        decoded[len++] = low >= 0 ? (uint8_t) (high * 16 + low) : s.data[at];
        at += low >= 0 ? 3 : 1;
    }
    if (len < at)
        add_part(p, slice_of(decoded, len));
    explicit_bzero(decoded, len);
}

/* Adds a password inside a value, in the forms in which a program prints it after parsing the
 * value. In a connection string, it ends at ";". In JSON, a private key has escaped line breaks. */
static void add_inner_password(void *arg, size_t start, size_t end) {
    struct parts *p = arg;
    struct slice s = slice_of(p->value.data + start, end - start);
    const uint8_t *stop = memchr(s.data, ';', s.len);

    add_part(p, s);
    add_decoded_part(p, s);
    if (stop)
        add_part(p, slice_of(s.data, (size_t) (stop - s.data)));
    while ((stop = memmem(s.data, s.len, "\\n", 2))) {
        const size_t len = (size_t) (stop - s.data);

        add_part(p, slice_of(s.data, len));
        s = slice_of(stop + 2, s.len - len - 2);
    }
    if (s.len < end - start)
        add_part(p, s);
}

/* Adds the passwords inside a URL, a connection string, a document or a header's value. */
static int add_inner_passwords(struct mask *m, struct slice value) {
    struct parts p = {.mask = m, .value = value};

    if (slice_starts_with(value, "Bearer "))
        add_inner_password(&p, strlen("Bearer "), value.len);
    (void) credentials_find(value, CREDENTIALS_ALL, MASK_BYTES_MIN, add_inner_password, &p);
    return p.error;
}

int mask_add(struct mask **mask, struct slice value) {
    struct slice rest = trim(value);
    struct mask *m;
    int r;

    if (value.len < MASK_BYTES_MIN)
        return 0;
    m = *mask = *mask ? *mask : calloc(1, sizeof(**mask));
    if (!m)
        return -ENOMEM;
    ASSERT(!m->sorted);
    value = rest.len >= MASK_BYTES_MIN ? rest : value;
    r = add_pieces(m, value, /* ordinary= */ false);
    if (r == 0)
        r = add_forms(m, value);
    if (r == 0)
        r = add_inner_passwords(m, value);
    if (rest.len == 0 || !memchr(rest.data, '\n', rest.len))
        return r;
    while (r == 0 && rest.len > 0 && m->count - m->form_count < LINE_PIECES_MAX) {
        const uint8_t *end = memchr(rest.data, '\n', rest.len);
        size_t len = end ? (size_t) (end - rest.data) + 1 : rest.len;
        const struct slice line = trim(slice_of(rest.data, len));

        r = add_pieces(m, line, is_ordinary(line));
        if (r == 0)
            r = add_pieces(m, credential_of(line), /* ordinary= */ false);
        rest = slice_of(rest.data + len, rest.len - len);
    }
    return r;
}

int mask_add_password(struct mask **mask, struct slice value, bool is_certain) {
    const size_t before = *mask ? (*mask)->count : 0;
    const int r = mask_add(mask, value);

    if (is_certain && !is_plain_word(value))
        return r;
    for (size_t i = before; *mask && i < (*mask)->count; i++)
        (*mask)->pieces[i].ordinary = true;
    return r;
}

struct mask *mask_free(struct mask *m) {
    if (!m)
        return NULL;
    for (size_t i = 0; i < m->count; i++) {
        explicit_bzero(m->pieces[i].data, m->pieces[i].len);
        free(m->pieces[i].data);
    }
    free(m->pieces);
    free(m);
    return NULL;
}

/* ---- matching -------------------------------------------------------------------------------- */

static int by_head(const void *a, const void *b) {
    const struct piece *x = a, *y = b;

    return (x->head > y->head) - (x->head < y->head);
}

static void sort_pieces(struct mask *m) {
    if (!m->sorted && m->count > 0)
        qsort(m->pieces, m->count, sizeof(*m->pieces), by_head);
    m->sorted = true;
}

/* Returns the index of the first piece whose head is not less than @head. */
static size_t lower_bound(const struct mask *m, uint64_t head) {
    size_t low = 0, high = m->count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (m->pieces[middle].head < head)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Returns the length of the longest piece with which @text starts, or 0. Sets *partial if a piece
 * starts with all of @text and is longer. Ordinary lines count only if @ordinary is true. */
static size_t match(const struct mask *m, struct slice text, bool ordinary, bool *partial) {
    uint8_t padded[MASK_BYTES_MIN] = {0};
    size_t longest = 0;
    uint64_t head;

    if (text.len < MASK_BYTES_MIN) {
        size_t i;

        memcpy(padded, text.data, text.len);
        i = lower_bound(m, get_be64(padded));
        *partial = i < m->count && memcmp(m->pieces[i].data, text.data, text.len) == 0;
        return 0;
    }
    head = get_be64(text.data);
    if (!(m->filter[filter_bit(head) / 8] >> filter_bit(head) % 8 & 1))
        return 0;
    for (size_t i = lower_bound(m, head); i < m->count && m->pieces[i].head == head; i++) {
        const struct piece *p = &m->pieces[i];

        if ((p->ordinary && !ordinary) || memcmp(p->data, text.data, MIN(p->len, text.len)) != 0)
            continue;
        if (p->len > text.len)
            *partial = true;
        else
            longest = MAX(longest, p->len);
    }
    return longest;
}

bool mask_finds(struct mask *m, struct slice text) {
    bool partial;

    sort_pieces(m);
    for (size_t at = 0; at < text.len; at++)
        if (match(m, slice_of(text.data + at, text.len - at), /* ordinary= */ false, &partial) > 0)
            return true;
    return false;
}

/* Writes the masked form of @text to @out, holds back its undecided end, and returns the number of
 * bytes written. Overlapping and adjacent matches are replaced together. */
static size_t scan(struct mask *m, struct slice text, bool last, uint8_t *out) {
    size_t at = 0, len = 0;

    for (; at < text.len; at++) {
        bool partial = false;
        size_t matched =
            match(m, slice_of(text.data + at, text.len - at), /* ordinary= */ true, &partial);

        if (partial && !last)
            break;
        m->covered = MAX(m->covered, matched);
        if (m->covered == 0) {
            out[len++] = text.data[at];
        } else if (!m->masking) {
            memcpy(out + len, MASKED, sizeof(MASKED) - 1);
            len += sizeof(MASKED) - 1;
        }
        m->masking = m->covered > 0;
        m->covered -= m->masking;
    }
    m->held_len = text.len - at;
    ASSERT(m->held_len <= sizeof(m->held));
    memcpy(m->held, text.data + at, m->held_len);
    return len;
}

int mask_write(struct mask *m, struct slice data, bool last, mask_sink_fn *sink, void *arg) {
    /* A match is longer than its replacement and lies within the window, so the output fits. */
    uint8_t window[PIECE_BYTES + WINDOW_BYTES], out[sizeof(window)];
    size_t at = 0;
    int result = 0;

    sort_pieces(m);
    do {
        size_t more = MIN(data.len - at, (size_t) WINDOW_BYTES), len;
        int r;

        memcpy(window, m->held, m->held_len);
        if (more > 0)
            memcpy(window + m->held_len, data.data + at, more);
        at += more;
        len = scan(m, slice_of(window, m->held_len + more), last && at == data.len, out);
        r = len > 0 ? sink(arg, out, len) : 0;
        result = result != 0 ? result : r;
    } while (at < data.len);
    return result;
}
