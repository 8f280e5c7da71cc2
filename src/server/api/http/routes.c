#include "server/api/http/routes.h"

#include "base/hex.h"

#include <stdio.h>
#include <string.h>

#include "chronos/generated/route_table.h"

const size_t routes_count = ARRAY_LEN(routes);

/* ---- route lookup ---------------------------------------------------------------------------- */

/* Returns the text of *@path up to the next slash, and advances *@path past that text. */
static struct slice segment_of(const char **path) {
    const struct slice segment = slice_of(*path, strcspn(*path, "/"));

    *path += segment.len;
    return segment;
}

/* Returns true if @path matches @pattern, in which "{name}" stands for a whole segment. */
static bool fits(const char *pattern, const char *path, struct route_match *m) {
    m->fields_count = 0;
    while (*pattern != '\0') {
        if (*pattern == '{') {
            const struct slice want = segment_of(&pattern), got = segment_of(&path);

            if (got.len == 0)
                return false;
            ASSERT(m->fields_count < ROUTE_FIELDS_MAX);
            m->fields[m->fields_count++] =
                (struct route_field){slice_of(want.data + 1, want.len - 2), got};
        } else if (*pattern++ != *path++) {
            return false;
        }
    }
    return *path == '\0';
}

static void add_verb(struct route_match *m, const char *verb) {
    size_t len = strlen(m->verbs);

    if (!strstr(m->verbs, verb))
        (void) snprintf(m->verbs + len, sizeof(m->verbs) - len, "%s%s", len > 0 ? ", " : "", verb);
}

/* Matches a path such as "/v1/GetJob", so that a client generated from the schemas needs no route
 * table. All fields are then in the body, or in the query string for a stream. */
static void find_by_name(const char *verb, const char *path, struct route_match *ret) {
    static const char before[] = "/v1/";
    const char *name = path + sizeof(before) - 1;

    if (strncmp(path, before, sizeof(before) - 1) != 0)
        return;
    for (size_t i = 0; i < routes_count && !ret->route; i++) {
        const struct route *r = &routes[i];

        if (strcmp(r->method, name) != 0)
            continue;
        add_verb(ret, r->get_by_name ? "GET" : "POST");
        ret->route = strcmp(verb, ret->verbs) == 0 ? r : NULL;
        return;
    }
}

/* The first match wins. The table lists literal paths before paths with parameters. */
void routes_find(const char *verb, const char *path, struct route_match *ret) {
    *ret = (struct route_match){0};
    for (size_t i = 0; i < routes_count; i++) {
        if (fits(routes[i].path, path, ret) && strcmp(routes[i].verb, verb) == 0) {
            ret->route = &routes[i];
            return;
        }
    }
    for (size_t i = 0; i < routes_count; i++)
        if (fits(routes[i].path, path, ret))
            add_verb(ret, routes[i].verb);
    ret->fields_count = 0;
    if (ret->verbs[0] == '\0')
        find_by_name(verb, path, ret);
}

/* ---- URL decoding ---------------------------------------------------------------------------- */

bool routes_decode(struct slice text, bool plus, char *out) {
    for (size_t i = 0; i < text.len; i++) {
        int high, low;

        if (text.data[i] != '%') {
            *out++ = plus && text.data[i] == '+' ? ' ' : (char) text.data[i];
            continue;
        }
        high = i + 2 < text.len ? hex_digit(text.data[i + 1]) : -1;
        low = high >= 0 ? hex_digit(text.data[i + 2]) : -1;
        if (low < 0 || (high == 0 && low == 0))
            return false;
        *out++ = (char) (high << 4 | low);
        i += 2;
    }
    *out = '\0';
    return true;
}
