#include "lib/job/input_search.h"

#include "base/hex.h"
#include "lib/codec/json_valid.h"

#define WINDOW_BYTES (8 * INPUT_SEARCH_BYTES_MAX)
#define KEY_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-"

/* Returns the code unit of the \uXXXX escape at @p, or -1 if there is none. */
static int32_t code_unit(const uint8_t *p, const uint8_t *end) {
    int32_t unit = 0;

    if (end - p < 6 || p[0] != '\\' || p[1] != 'u')
        return -1;
    for (size_t i = 2; i < 6 && unit >= 0; i++)
        unit = hex_digit(p[i]) < 0 ? -1 : unit * 16 + hex_digit(p[i]);
    return unit;
}

/* Decodes the byte or escape at *@io_p into @out, advances *@io_p, and returns the length. */
static size_t decode(const uint8_t **io_p, const uint8_t *end, uint8_t out[4]) {
    static const char letters[] = "bfnrt\"\\/", meanings[] = "\b\f\n\r\t\"\\/";
    const uint8_t *p = *io_p;
    const char *simple = *p == '\\' && end - p > 1 && p[1] ? strchr(letters, p[1]) : NULL;
    int32_t code = code_unit(p, end);
    size_t n;

    if (code < 0) {
        out[0] = simple ? (uint8_t) meanings[simple - letters] : *p;
        *io_p += simple ? 2 : 1;
        return 1;
    }
    *io_p += 6;
    if (code >> 10 == 0xd800 >> 10 && code_unit(p + 6, end) >> 10 == 0xdc00 >> 10) {
        code = 0x10000 + ((code & 0x3ff) << 10) + (code_unit(p + 6, end) & 0x3ff);
        *io_p += 6;
    }
    n = code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x10000 ? 3 : 4;
    for (size_t i = n - 1; i > 0; i--, code >>= 6)
        out[i] = (uint8_t) (0x80 | (code & 0x3f));
    out[0] = (uint8_t) (n == 1 ? code : 0xf00 >> n | code);
    return n;
}

static bool contains(struct slice input, const char *text, size_t len) {
    const uint8_t *p = input.data, *end = p + input.len;
    uint8_t window[WINDOW_BYTES + 4];

    if (memmem(input.data, input.len, text, len))
        return true;
    if (!memchr(input.data, '\\', input.len))
        return false;
    for (size_t used = 0;; used = len) {
        while (p < end && used < WINDOW_BYTES)
            used += decode(&p, end, window + used);
        if (memmem(window, used, text, len))
            return true;
        if (p == end)
            return false;
        memmove(window, window + used - len, len);
    }
}

bool input_search_contains(struct slice input, const char *text) {
    char compact[INPUT_SEARCH_BYTES_MAX];
    const size_t len = strlen(text);
    size_t n = 0;

    ASSERT(len <= INPUT_SEARCH_BYTES_MAX);
    if (input.len == 0)
        return false;
    if (contains(input, text, len))
        return true;
    for (size_t i = 0; i < len; i++)
        if (i < 2 || memcmp(text + i - 2, "\": ", 3) != 0)
            compact[n++] = text[i];
    return n < len && contains(input, compact, n);
}

static const uint8_t *skip_space(const uint8_t *p, const uint8_t *end) {
    while (p < end && json_is_space(*p))
        p++;
    return p;
}

/* Returns true if the string, number or literal at @p equals @value. */
static bool is_value(const uint8_t *p, const uint8_t *end, const char *value) {
    const bool is_string = p < end && *p == '"';

    for (p += is_string; p < end && (is_string ? *p != '"' : !strchr(",}] \t\r\n", *p));) {
        uint8_t bytes[4];
        size_t n = decode(&p, end, bytes);

        if (strnlen(value, n) < n || memcmp(value, bytes, n) != 0)
            return false;
        value += n;
    }
    return *value == '\0';
}

/* Returns true if @text is a field of a form, which is the whole of @input or one of its strings.
 * The query of a URL and a sentence are not forms. */
static bool has_field(struct slice input, const char *text) {
    const uint8_t *p = input.data, *end = p + input.len, *seen = p;
    const size_t len = strlen(text);
    bool in_form = true;

    for (; (p = memmem(p, (size_t) (end - p), text, len)); p += len) {
        for (; seen < p; seen++)
            in_form = *seen == '"' || (in_form && *seen != '?' && *seen > ' ');
        if (in_form && (p == input.data || p[-1] == '"' || p[-1] == '&') &&
            (p + len == end || strchr("\"&\r\n\\", p[len])))
            return true;
    }
    return false;
}

bool input_search_matches(struct slice input, const char *text) {
    const size_t len = strspn(text, KEY_CHARACTERS);
    const uint8_t *p = input.data, *end;
    char key[INPUT_SEARCH_BYTES_MAX + 2] = {'"'};

    if (len == 0 || text[len] != '=' || input.len == 0)
        return input_search_contains(input, text);
    ASSERT(len <= INPUT_SEARCH_BYTES_MAX);
    *(char *) mempcpy(key + 1, text, len) = '"';
    for (end = p + input.len; (p = memmem(p, (size_t) (end - p), key, len + 2));) {
        const bool is_escaped = p > input.data && p[-1] == '\\';

        p = skip_space(p + len + 2, end);
        if (!is_escaped && p < end && *p == ':' &&
            is_value(skip_space(p + 1, end), end, text + len + 1))
            return true;
    }
    return has_field(input, text);
}
