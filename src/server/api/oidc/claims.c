/* See claims.h. */
#include "server/api/oidc/claims.h"

#include "base/patterns.h"
#include "base/utf8.h"
#include "base/words.h"
#include "lib/codec/json_walk.h"

#include <ctype.h>
#include <stdio.h>
#include <xxhash.h>

#define VALUE_BYTES_MAX 1024
#define DESCRIBED_VALUE_BYTES_MAX 1800

/* ---- matching -------------------------------------------------------------------------------- */

/* Returns the claim @name. Its dots select nested members, unless they are part of a key. */
static struct slice find(struct slice object, struct slice name) {
    for (size_t i = 0; i < name.len && json_member_of(object, name).len == 0;) {
        struct slice inner = {0};

        while (i < name.len && !json_is_object(inner))
            if (name.data[i++] == '.')
                inner = json_member_of(object, slice_of(name.data, i - 1));
        object = inner;
        name = slice_of(name.data + i, name.len - i);
        i = 0;
    }
    return json_member_of(object, name);
}

/* Numbers and booleans are compared as text. Null and the empty string match nothing. */
static bool scalar_matches(struct slice value, struct slice pattern) {
    char text[VALUE_BYTES_MAX];

    if (json_copy_string(value, text, sizeof(text)))
        return text[0] != '\0' && patterns_cover(pattern, '\n', slice_of_text(text));
    return value.len > 0 && !strchr("\"[{n", value.data[0]) && patterns_cover(pattern, '\n', value);
}

/* An array matches through its elements, and an object through its keys. */
static bool value_matches(struct slice value, struct slice pattern) {
    struct slice key, element = {0};

    while (json_next(value, &key, &element))
        if (scalar_matches(json_is_object(value) ? key : element, pattern))
            return true;
    return scalar_matches(value, pattern);
}

/* Some providers send the boolean as a string. */
static bool has_unverified_email(const struct claims *c) {
    const struct slice a = json_get(c->id_token, "email_verified");
    const struct slice b = json_get(c->userinfo, "email_verified");

    return slice_is(a, "false") || json_string_is(a, "false") || slice_is(b, "false") ||
           json_string_is(b, "false");
}

/* Converts the part of @text after its last "@" to lower case. */
static void fold_domain(char *text) {
    for (char *p = strrchr(text, '@'); p && *p != '\0'; p++)
        *p = (char) tolower((unsigned char) *p);
}

/* Like scalar_matches(), but ignores the case of the domain. */
static bool email_matches(struct slice value, struct slice pattern) {
    char text[VALUE_BYTES_MAX], wanted[VALUE_BYTES_MAX];

    if (!json_copy_string(value, text, sizeof(text)) || !strchr(text, '@'))
        return false;
    (void) snprintf(wanted, sizeof(wanted), "%.*s", (int) pattern.len, pattern.data);
    fold_domain(text);
    fold_domain(wanted);
    return patterns_cover(slice_of_text(wanted), '\n', slice_of_text(text));
}

static bool holds(struct slice claims, struct slice name, struct slice pattern) {
    const struct slice value = find(claims, name);

    return value_matches(value, pattern) ||
           (slice_is(name, "email") && email_matches(value, pattern));
}

bool claims_match(const struct claims *c, const char *conditions) {
    for (const char *p = conditions;; p++) {
        const struct slice name = slice_of(p, strcspn(p, "=\n"));
        struct slice pattern;

        p += name.len;
        if (*p++ != '=' || (slice_is(name, "email") && has_unverified_email(c)))
            return false;
        pattern = slice_of(p, strcspn(p, "\n"));
        p += pattern.len;
        if (!holds(c->id_token, name, pattern) && !holds(c->userinfo, name, pattern))
            return false;
        if (*p == '\0')
            return true;
    }
}

/* ---- descriptions ---------------------------------------------------------------------------- */

static bool copy_claim(const struct claims *c, const char *name, char out[VALUE_BYTES_MAX]) {
    return (json_copy_string(json_get(c->id_token, name), out, VALUE_BYTES_MAX) ||
            json_copy_string(json_get(c->userinfo, name), out, VALUE_BYTES_MAX)) &&
           out[0] != '\0';
}

static void print_name(const char *prefix, const char *text, char *out, size_t out_bytes) {
    const size_t len = utf8_cut(slice_of_text(text), out_bytes - strlen(prefix) - 1);

    (void) snprintf(out, out_bytes, "%s%.*s", prefix, (int) len, text);
    for (char *p = out; *p != '\0'; p++)
        if ((unsigned char) *p < ' ' || *p == 0x7f)
            *p = '?';
}

void claims_person(const struct claims *c, bool is_ci, char *out, size_t out_bytes) {
    char text[VALUE_BYTES_MAX];
    const bool is_email = !is_ci && !has_unverified_email(c) && copy_claim(c, "email", text) &&
                          strcspn(text, "@") < MIN(strlen(text), out_bytes / 2);
    const char *prefix = is_email ? "" : is_ci ? "ci:" : "sso:";

    if (!is_email && (is_ci || !copy_claim(c, "preferred_username", text)) &&
        !copy_claim(c, "sub", text))
        text[0] = '\0';
    print_name(prefix, text, out, out_bytes);
}

void claims_subject(const struct claims *c, char *out, size_t out_bytes) {
    char text[VALUE_BYTES_MAX];

    print_name("", copy_claim(c, "sub", text) ? text : "", out, out_bytes);
}

static uint64_t hash_claim(const struct claims *c, const char *name, uint64_t seed) {
    char text[VALUE_BYTES_MAX];

    return copy_claim(c, name, text) ? XXH3_64bits_withSeed(text, strlen(text), seed) : seed;
}

uint64_t claims_subject_hash(const struct claims *c) {
    return hash_claim(c, "sub", hash_claim(c, "iss", 0));
}

/* Appends up to @max bytes of @text to @out, without quotes and in ASCII. */
static void append(struct slice text, size_t max, char *out, size_t out_bytes) {
    size_t len = strlen(out), i = 0;

    for (; i < text.len && i < max && len + sizeof("...") < out_bytes; i++)
        if (text.data[i] != '"' && text.data[i] != '\\')
            out[len++] = text.data[i] < 0x7f ? (char) text.data[i] : '?';
    (void) snprintf(out + len, out_bytes - len, "%s", i < text.len ? "..." : "");
}

static bool is_listed(const char *list, struct slice key) {
    return words_have(list, ' ', (const char *) key.data + 1, key.len - 2);
}

bool claims_omit_groups(const struct claims *c) {
    return json_get(json_get(c->id_token, "_claim_names"), "groups").len > 0 ||
           json_get(c->id_token, "hasgroups").len > 0;
}

void claims_describe(const struct claims *c, char *out, size_t out_bytes) {
    static const char usual[] = "sub aud email email_verified groups roles realm_access";
    static const char technical[] = "iss exp iat nbf jti nonce at_hash c_hash s_hash sid auth_time";

    out[0] = '\0';
    for (unsigned pass = 0; pass < 4; pass++) {
        struct slice key, value = {0};

        while (json_next(pass % 2 ? c->userinfo : c->id_token, &key, &value)) {
            const struct slice name = slice_of(key.data + 1, key.len - 2);

            if (is_listed(technical, key) || is_listed(usual, key) != (pass < 2) ||
                (pass % 2 && slice_equal(json_member_of(c->id_token, name), value)))
                continue;
            append(slice_of(" ", out[0] != '\0'), 1, out, out_bytes);
            append(name, DESCRIBED_VALUE_BYTES_MAX, out, out_bytes);
            append(slice_of_text("="), 1, out, out_bytes);
            append(value, DESCRIBED_VALUE_BYTES_MAX, out, out_bytes);
        }
    }
}
