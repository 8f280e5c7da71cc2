#include "cli/json_output.h"

#include "base/utf8.h"
#include "cli/must.h"
#include "lib/codec/json_valid.h"

#include <errno.h>

/* JSON requires escapes only for the C0 controls, but a terminal also acts on the others. */
static int print_escaped(struct slice text, FILE *out) {
    size_t written = 0;

    for (size_t i = 0, n; i < text.len; i += n) {
        uint32_t code = 0;

        n = MAX(utf8_decode(text.data + i, text.len - i, &code), (size_t) 1);
        if (code < ' ' || !utf8_is_control(code))
            continue;
        if (fwrite(text.data + written, 1, i - written, out) != i - written ||
            fprintf(out, "\\u%04x", code) < 0)
            return -EIO;
        written = i + n;
    }
    if (fwrite(text.data + written, 1, text.len - written, out) != text.len - written)
        return -EIO;
    return fputc('\n', out) == EOF || fflush(out) != 0 ? -EIO : 0;
}

int json_print(struct slice text, bool pretty, FILE *out) {
    _cleanup_(buf_done) struct buf indented = {.max = SIZE_MAX / 2};

    if (pretty && json_indent(&indented, text) < 0)
        return -ENOMEM;
    return print_escaped(pretty ? slice_of(indented.data, indented.len) : text, out);
}

void cli_json_append(struct buf *list, bool as_object, const struct json_member *members,
                     size_t count) {
    list->max = SIZE_MAX / 2;
    must_do((as_object ? json_write_object : json_write_members)(list, members, count));
}

int cli_print_json(struct buf *document) {
    must_do(json_print(slice_of(document->data, document->len), /* pretty= */ true, stdout));
    buf_done(document);
    return 0;
}

int cli_print_members(const struct json_member *members, size_t count) {
    struct buf b = {0};

    cli_json_append(&b, /* as_object= */ true, members, count);
    return cli_print_json(&b);
}

int cli_print_message(const ProtobufCMessage *m) {
    struct buf b = {0};

    cli_json_put(&b, AS_MESSAGE(NULL, m));
    return cli_print_json(&b);
}

int cli_print_list(const struct buf *list) {
    struct buf b = {0};

    cli_json_put(&b, AS_LIST(NULL, list));
    return cli_print_json(&b);
}

int cli_print_message_line(const ProtobufCMessage *m) {
    _cleanup_(buf_done) struct buf b = {0};

    cli_json_put(&b, AS_MESSAGE(NULL, m));
    return json_print(slice_of(b.data, b.len), /* pretty= */ false, stdout);
}
