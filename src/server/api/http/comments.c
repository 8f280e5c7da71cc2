#include "server/api/http/comments.h"

#include "lib/codec/wire.h"
#include "lib/codec/json.h"

#include <stdio.h>
#include <string.h>

#define NAME_BYTES_MAX 256
#define PATH_NUMBERS_MAX 8

/* Field numbers of google/protobuf/descriptor.proto. */
enum {
    SET_FILE = 1,
    FILE_PACKAGE = 2,
    FILE_SOURCE = 9,
    SOURCE_LOCATION = 1,
    LOCATION_PATH = 1,
    LOCATION_LEADING = 3,
    LOCATION_TRAILING = 4,
    ANY_NAME = 1, /* in descriptors of all kinds */
};

/* The element @index, from 0, of the field @number; empty when there is none. */
static struct slice nth(struct slice message, uint64_t number, uint64_t index) {
    struct wire_reader r = wire_reader_of(message);
    struct wire_field f;

    while (wire_next(&r, &f) == 0) {
        if (f.number == number && f.type == WIRE_LEN && index-- == 0)
            return f.bytes;
    }
    return slice_of("", 0);
}

/* "path" of a location: field numbers and indices in turn, from the file down. */
static size_t read_path(struct slice packed, uint64_t out[PATH_NUMBERS_MAX]) {
    struct wire_reader r = wire_reader_of(packed);
    uint64_t v = 0;
    size_t n = 0;

    while (n < PATH_NUMBERS_MAX && wire_next_varint(&r, &v) == 0)
        out[n++] = v;
    return n;
}

/* The full name of what a path leads to. */
static bool name_of(struct slice file, const uint64_t *path, size_t count,
                    char out[NAME_BYTES_MAX]) {
    struct slice package = nth(file, FILE_PACKAGE, 0), at = file;
    int n = snprintf(out, NAME_BYTES_MAX, "%.*s", (int) package.len, (const char *) package.data);

    if (count == 0 || count % 2 != 0)
        return false; /* a part of something, such as a field's type */
    for (size_t i = 0; i < count; i += 2) {
        struct slice name;

        at = nth(at, path[i], path[i + 1]);
        name = nth(at, ANY_NAME, 0);
        if (name.len == 0 || n < 0 || n >= NAME_BYTES_MAX)
            return false;
        n += snprintf(out + n, NAME_BYTES_MAX - (size_t) n, ".%.*s", (int) name.len,
                      (const char *) name.data);
    }
    return n < NAME_BYTES_MAX;
}

static bool is_space(uint8_t c) {
    return c == ' ' || c == '\n';
}

/* Lines become one text. */
static json_t *plain(struct slice comment) {
    char text[4096];
    size_t n = 0;

    for (size_t i = 0; i < comment.len && n < sizeof(text); i++) {
        uint8_t c = comment.data[i];

        if (!is_space(c))
            text[n++] = (char) c;
        else if (n > 0 && text[n - 1] != ' ')
            text[n++] = ' ';
    }
    while (n > 0 && text[n - 1] == ' ')
        n--;
    return json_text((const uint8_t *) text, n);
}

static int add_location(json_t *out, struct slice file, struct slice location) {
    struct slice leading = nth(location, LOCATION_LEADING, 0);
    struct slice trailing = nth(location, LOCATION_TRAILING, 0);
    uint64_t path[PATH_NUMBERS_MAX];
    size_t count = read_path(nth(location, LOCATION_PATH, 0), path);
    char name[NAME_BYTES_MAX];

    if ((leading.len == 0 && trailing.len == 0) || !name_of(file, path, count, name))
        return 0;
    return json_object_set_new(out, name, plain(leading.len > 0 ? leading : trailing));
}

static int add_file(json_t *out, struct slice file) {
    struct wire_reader r = wire_reader_of(nth(file, FILE_SOURCE, 0));
    struct wire_field f;
    int e = 0;

    while (e == 0 && wire_next(&r, &f) == 0) {
        if (f.number == SOURCE_LOCATION && f.type == WIRE_LEN)
            e = add_location(out, file, f.bytes);
    }
    return e;
}

json_t *comments_read(struct slice set) {
    struct wire_reader r = wire_reader_of(set);
    json_t *out = json_object();
    struct wire_field f;

    while (out && wire_next(&r, &f) == 0) {
        if (f.number != SET_FILE || f.type != WIRE_LEN || add_file(out, f.bytes) == 0)
            continue;
        json_decref(out);
        return NULL;
    }
    return out;
}
