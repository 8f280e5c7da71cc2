/* Checks the JSON codec against Jansson and against itself. The first byte selects the check:
 *
 * - A message is written as text that Jansson accepts.
 * - Any bytes become a valid JSON string.
 * - The checker agrees with Jansson, and reformatting changes no value.
 * - A request that the reader accepts survives being written and read again. */
#include "fuzz.h"

#include "server/api/message_check.h"
#include "lib/codec/json_read.h"
#include "lib/codec/json_valid.h"
#include "lib/codec/json_write.h"
#include "unit/lib/json_message.h"

#include "chronos/v1/cluster_service.pb-c.h"
#include "chronos/v1/job_service.pb-c.h"
#include "chronos/v1/schedule_service.pb-c.h"
#include "chronos/v1/worker_service.pb-c.h"

#include <jansson.h>
#include <stdlib.h>

static const ProtobufCMessageDescriptor *const kinds[] = {
    &chronos__v1__get_job_response__descriptor,
    &chronos__v1__list_jobs_response__descriptor,
    &chronos__v1__watch_jobs_response__descriptor,
    &chronos__v1__get_cluster_status_response__descriptor,
    &chronos__v1__list_log_entries_response__descriptor,
    &chronos__v1__schedule_response__descriptor,
    &chronos__v1__list_schedules_response__descriptor,
    &chronos__v1__preview_schedule_response__descriptor,
    &chronos__v1__list_ticks_response__descriptor,
    &chronos__v1__explain_response__descriptor,
    &chronos__v1__submit_jobs_request__descriptor,
    &chronos__v1__worker_message__descriptor,
    &chronos__v1__node_message__descriptor,
};

static const ProtobufCMessageDescriptor *const requests[] = {
    &chronos__v1__submit_jobs_request__descriptor,
    &chronos__v1__poll_tasks_request__descriptor,
    &chronos__v1__create_schedule_request__descriptor,
    &chronos__v1__add_node_request__descriptor,
};

static struct slice content(const struct buf *b) {
    return slice_of(b->data, b->len);
}

static void print_and_read(json_t *j) {
    char *text = json_dumps(j, JSON_COMPACT | JSON_ENCODE_ANY);
    json_error_t error;
    json_t *back;

    ASSERT(text);
    back = json_loads(text, JSON_REJECT_DUPLICATES | JSON_DECODE_ANY | JSON_ALLOW_NUL, &error);
    ASSERT(back);
    ASSERT(json_equal(j, back));
    json_decref(back);
    free(text);
}

static void message(const ProtobufCMessageDescriptor *d, struct slice in) {
    ProtobufCMessage *m = protobuf_c_message_unpack(d, NULL, in.len, in.data);
    _cleanup_(buf_done) struct buf written = {.max = SIZE_MAX / 2};
    uint8_t stack[JSON_DEPTH_MAX / 4];
    json_error_t error;
    json_t *j;

    if (!m)
        return;
    ASSERT(json_write_message(&written, m) == 0);
    ASSERT(!json_problem_deep(content(&written), stack, sizeof(stack), NULL));
    ASSERT(!memchr(written.data, '\n', written.len));
    /* Jansson rejects some valid JSON values of users, such as very large numbers. */
    j = json_loadb((const char *) written.data, written.len, JSON_ALLOW_NUL, &error);
    ASSERT(j ? json_is_object(j) : json_error_code(&error) != json_error_invalid_utf8);
    if (j)
        print_and_read(j);
    json_decref(j);
    protobuf_c_message_free_unpacked(m, NULL);
}

static void text(struct slice in) {
    _cleanup_(buf_done) struct buf written = {.max = SIZE_MAX / 2};
    struct slice s;
    json_t *j;

    ASSERT(json_write_string(&written, in) == 0);
    j = json_loadb((const char *) written.data, written.len, JSON_DECODE_ANY, NULL);
    ASSERT(j && json_is_string(j));
    s = slice_of(json_string_value(j), json_string_length(j));
    ASSERT(message_check_text(s));
    /* Text that is well-formed stays as it is. */
    if (message_check_text(in))
        ASSERT(s.len == in.len && (in.len == 0 || memcmp(s.data, in.data, in.len) == 0));
    print_and_read(j);
    json_decref(j);
}

static json_t *load(struct slice in, json_error_t *error) {
    return json_loadb(in.len > 0 ? (const char *) in.data : "", in.len,
                      JSON_DECODE_ANY | JSON_ALLOW_NUL, error);
}

static void syntax(struct slice in) {
    _cleanup_(buf_done) struct buf indented = {.max = SIZE_MAX / 2};
    _cleanup_(freep) uint8_t *compact = malloc(in.len + 1);
    size_t offset = 0, len;
    const char *problem = json_problem(in, &offset);
    json_error_t error;
    json_t *j = load(in, &error), *again;

    ASSERT(compact && offset <= in.len);
    if (problem) {
        /* Jansson allows more depth, and takes a NUL after a number or a word for white space. */
        ASSERT(!j || strstr(problem, "nested") || memchr(in.data, 0, in.len));
        json_decref(j);
        return;
    }
    /* Jansson rejects large numbers, NUL in keys and unpaired surrogates. */
    ASSERT(j || json_error_code(&error) == json_error_numeric_overflow ||
           json_error_code(&error) == json_error_null_byte_in_key ||
           strstr(error.text, "invalid Unicode"));
    len = json_compact(in, compact);
    ASSERT(json_indent(&indented, in) == 0 && json_is_valid(content(&indented), NULL));
    indented.len = json_compact(content(&indented), indented.data);
    ASSERT(slice_equal(content(&indented), slice_of(compact, len)));
    again = load(slice_of(compact, len), &error);
    ASSERT(j ? json_equal(j, again) : !again);
    json_decref(j);
    json_decref(again);
}

/* Reads @in and writes it to @out. Returns false if it is rejected. */
static bool rewrite(const ProtobufCMessageDescriptor *d, struct slice in, struct buf *out) {
    _cleanup_(buf_done) struct buf wire = {.max = SIZE_MAX / 2};
    struct errtext e = {""};
    ProtobufCMessage *m;

    if (json_read_message(in, d, &wire, &e) != 0)
        return false;
    ASSERT(message_check(d, content(&wire), &e) == 0);
    m = protobuf_c_message_unpack(d, NULL, wire.len, wire.data);
    ASSERT(m && json_write_message(out, m) == 0);
    protobuf_c_message_free_unpacked(m, NULL);
    return true;
}

static void request(const ProtobufCMessageDescriptor *d, struct slice in) {
    _cleanup_(buf_done) struct buf first = {.max = SIZE_MAX / 2}, second = {.max = SIZE_MAX / 2};

    /* "output_text" is written but not read. */
    if (!rewrite(d, in, &first) || memmem(first.data, first.len, "output_text", 11))
        return;
    ASSERT(rewrite(d, content(&first), &second));
    ASSERT(slice_equal(content(&first), content(&second)));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct slice in = slice_of(data, size);
    uint8_t which = fuzz_u8(&in);

    if (which % 16 < ARRAY_LEN(kinds))
        message(kinds[which % 16], in);
    else if (which % 16 == 13)
        text(in);
    else if (which % 16 == 14)
        syntax(in);
    else
        request(requests[which / 16 % ARRAY_LEN(requests)], in);
    return 0;
}
