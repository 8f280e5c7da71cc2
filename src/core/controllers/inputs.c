#include "core/controllers/inputs.h"

#include "core/controllers/upstream_failures.h"
#include "lib/codec/json_write.h"
#include "lib/domain/job_id.h"

#include <errno.h>
#include <string.h>

#define RECORD_ARENA_BYTES_MAX ((size_t) 16 * 1024 * 1024)

struct upstream {
    char id[JOB_ID_BYTES_MAX];
    struct slice name; /* the step name, or else the job's name */
    bool completed;
    struct slice result;
};

struct builder {
    struct upstream all[FSM_AFTER_MAX];
    size_t count;
    size_t results_bytes;
    const struct upstream *largest;
    struct arena copies; /* the names, and the results up to INPUTS_BYTES_MAX */
    struct arena record; /* one record at a time, because each may exceed 1 MiB */
    struct buf json;
};

static void builder_done(struct builder *b) {
    arena_done(&b->copies);
    arena_done(&b->record);
    buf_done(&b->json);
}

static int copy(struct builder *b, struct slice *s) {
    if (s->len > 0)
        s->data = arena_memdup(&b->copies, s->data, s->len);
    return s->len > 0 && !s->data ? -ENOMEM : 0;
}

/* Adds the job @id, as it was at the log index @index. Returns 0 or a negative error. */
static int read_upstream(struct builder *b, struct fsm *f, struct slice id, uint64_t index) {
    struct upstream *u = &b->all[b->count];
    struct record_job_spec spec;
    struct record_job rec;
    uint64_t seq;
    size_t at;
    int r;

    if (b->count == FSM_AFTER_MAX || id.len == 0 || id.len >= sizeof(u->id))
        return ERR_CORRUPT;
    *(char *) mempcpy(u->id, id.data, id.len) = '\0';
    if (job_id_parse(u->id, &seq) != 0)
        return ERR_CORRUPT;
    arena_clear(&b->record);
    r = fsm_read_job_flat(f, seq, &b->record, &rec);
    if (r != 0) /* Below feature level 4, retention may have removed it. It had no result then. */
        return r == FSM_READ_NOT_FOUND ? 0 : r;
    if (record_decode(&record_shape_job_spec, rec.spec, &spec, &at) < 0)
        spec = (struct record_job_spec){0};
    b->count++;
    u->name = rec.step.len > 0 ? rec.step : spec.name;
    u->completed =
        rec.state == CHRONOS__V1__JOB_STATE__JOB_STATE_COMPLETED && rec.updated_index <= index;
    if (u->completed)
        u->result = rec.result.len > 0 ? rec.result : slice_of_text("null");
    b->results_bytes += u->result.len;
    if (!b->largest || u->result.len > b->largest->result.len)
        b->largest = u;
    r = copy(b, &u->name);
    return r == 0 && b->results_bytes <= INPUTS_BYTES_MAX ? copy(b, &u->result) : r;
}

/* Returns the name of @u, or its id if the name is empty or could be the key of another job. */
static struct slice key_of(const struct builder *b, const struct upstream *u) {
    bool usable = u->name.len > 0;

    for (const struct upstream *o = b->all; usable && o < b->all + b->count; o++)
        usable = o == u || !(slice_equal(o->name, u->name) || slice_is(u->name, o->id));
    return usable ? u->name : slice_of_text(u->id);
}

/* Writes the object and a NUL. Returns 0, -ENOMEM or ERR_LIMIT. */
static int write_object(struct builder *b) {
    int r = buf_append_str(&b->json, "{");

    for (const struct upstream *u = b->all; r == 0 && u < b->all + b->count; u++) {
        if (!u->completed)
            continue;
        if (b->json.len > 1)
            r = buf_append_str(&b->json, ",");
        if (r == 0)
            r = json_write_string(&b->json, key_of(b, u));
        if (r == 0)
            r = buf_append_str(&b->json, ":");
        if (r == 0)
            r = buf_append(&b->json, u->result.data, u->result.len);
    }
    return r != 0 ? r : buf_append(&b->json, "}", 2);
}

static int build(struct fsm *f, const struct record_job *rec, struct arena *arena,
                 struct inputs *ret) {
    _cleanup_(builder_done) struct builder b = {.count = 0};
    struct wire_reader ids = wire_reader_of(rec->after);
    struct wire_field id;
    int r;

    arena_init(&b.copies, 4 * INPUTS_BYTES_MAX);
    arena_init(&b.record, RECORD_ARENA_BYTES_MAX);
    buf_init(&b.json, 2 * INPUTS_BYTES_MAX);
    while ((r = wire_next(&ids, &id)) == 0)
        if ((r = read_upstream(&b, f, id.bytes, rec->fencing_token)) < 0)
            return r;
    if (r < 0)
        return ERR_CORRUPT;
    r = b.results_bytes <= INPUTS_BYTES_MAX ? write_object(&b) : 0;
    if (r < 0)
        return r;
    if (b.results_bytes <= INPUTS_BYTES_MAX && b.json.len - 1 <= INPUTS_BYTES_MAX)
        ret->json = arena_memdup(arena, b.json.data, b.json.len);
    else
        ret->error = arena_printf(
            arena,
            "the job's inputs exceed the limit of 1 MiB: the results of its dependencies have %zu "
            "bytes, of which job %s has %zu; store large data elsewhere and return references to "
            "it",
            b.results_bytes, b.largest->id, b.largest->result.len);
    return ret->json && ret->error ? 0 : -ENOMEM;
}

int inputs_build(struct fsm *f, const struct record_job *rec, struct arena *arena,
                 struct inputs *ret) {
    int r;

    ret->json = ret->failures = ret->error = (char *) (uintptr_t) protobuf_c_empty_string;
    if (rec->after.len == 0)
        return 0;
    r = build(f, rec, arena, ret);
    return r == 0 && rec->after_when != CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ALL_SUCCESS
               ? upstream_failures_build(f, rec, arena, &ret->failures)
               : r;
}
