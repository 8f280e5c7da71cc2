/* See json_walk.h. */
#include "lib/codec/json_walk.h"

#include "lib/codec/json_tree.h"
#include "lib/codec/json_valid.h"

#define COMPARED_BYTES_MAX 1024

/* Returns the position after the element that starts at @p. */
static const uint8_t *skip_element(const uint8_t *p) {
    size_t depth = 0;

    while (depth > 0 || (*p != ',' && *p != ']' && *p != '}')) {
        depth += *p == '[' || *p == '{';
        depth -= *p == ']' || *p == '}';
        p = *p == '"' ? json_skip_string(p) : p + 1;
    }
    return p;
}

bool json_next(struct slice parent, struct slice *ret_key, struct slice *io_value) {
    const uint8_t *p, *key;

    if (!json_is_object(parent) && !json_is_array(parent))
        return false;
    p = key = (io_value->len > 0 ? io_value->data + io_value->len : parent.data) + 1;
    if (p >= parent.data + parent.len - 1)
        return false;
    if (json_is_object(parent))
        p = json_skip_string(p);
    *ret_key = slice_of(key, (size_t) (p - key));
    p += json_is_object(parent); /* the colon */
    *io_value = slice_of(p, (size_t) (skip_element(p) - p));
    return true;
}

bool json_copy_string(struct slice value, char *out, size_t out_bytes) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = SIZE_MAX / 2};
    struct slice text;

    if (value.len < 2 || value.data[0] != '"' || json_read_string(value, &arena, &text) != 0 ||
        text.len >= out_bytes)
        return false;
    if (text.len > 0)
        memcpy(out, text.data, text.len);
    out[text.len] = '\0';
    return true;
}

static bool is_equal(struct slice value, struct slice text) {
    char decoded[COMPARED_BYTES_MAX];

    return json_copy_string(value, decoded, sizeof(decoded)) && slice_is(text, decoded);
}

struct slice json_member_of(struct slice object, struct slice name) {
    struct slice key, value = {0}, found = {0};

    while (json_next(object, &key, &value))
        if (is_equal(key, name))
            found = value;
    return found;
}

bool json_string_is(struct slice value, const char *text) {
    return is_equal(value, slice_of_text(text));
}

bool json_has_string(struct slice value, const char *text) {
    struct slice key, element = {0};

    while (json_is_array(value) && json_next(value, &key, &element))
        if (json_string_is(element, text))
            return true;
    return json_string_is(value, text);
}
