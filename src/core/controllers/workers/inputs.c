#include "core/controllers/workers/inputs.h"

#include "lib/codec/json_write.h"
#include "lib/job/http_job.h"
#include "lib/job/job_id.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define RECORD_ARENA_BYTES_MAX ((size_t) 16 * 1024 * 1024)

struct upstream {
    uint64_t seq;
    char id[JOB_ID_BYTES_MAX];
    struct slice name; /* the step name, or else the job's name */
    bool completed;
    struct slice result;
};

struct builder {
    struct fsm *fsm;
    struct upstream all[FSM_AFTER_MAX];
    size_t count;
    size_t results_bytes;
    uint64_t source; /* the upstream step that has returned the job's item, or 0 */
    const struct upstream *largest;
    struct omitted_inputs *omitted; /* NULL unless results that do not fit are left out */
    bool truncated;                 /* results_bytes omits some items */
    struct errtext unusable; /* why the response of an upstream HTTP job cannot be passed on */
    struct arena copies;     /* the names, and the results up to INPUTS_BYTES_MAX */
    struct arena record;     /* one record at a time, because each may exceed 1 MiB */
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

/* Returns true if the job @spec is an HTTP job, and then decodes its request into *ret. */
static bool read_http(const struct record_job_spec *spec, struct record_http *ret) {
    return spec->http.data && record_decode(&record_shape_http, spec->http, ret, NULL) == 0;
}

/* Returns true if the results of its upstream jobs reach the job @rec. */
static bool takes_results(const struct record_job *rec) {
    struct record_job_spec spec;
    struct record_http http;

    return record_decode(&record_shape_job_spec, rec->spec, &spec, NULL) < 0 ||
           !read_http(&spec, &http) || http.send_inputs;
}

/* Stores the result of the completed job @seq, with the record @rec, in *ret. Returns like
 * fsm_job_result(). */
static int take_result(struct builder *b, uint64_t seq, const struct record_job *rec,
                       struct slice *ret) {
    char id[JOB_ID_BYTES_MAX];
    struct errtext why;
    const int r = fsm_job_result(rec, &b->record, ret, &why);

    job_id_format(seq, id);
    if (r == FSM_RESULT_UNUSABLE)
        errtext_set(&b->unusable, "the result of the dependency %s is unusable: %.200s; %s%s%.*s",
                    id, why.s, HTTP_JOB_RESULT_REMEDY,
                    rec->step.len > 0 ? ", and then rerun with --current --from " : "",
                    (int) rec->step.len, rec->step.len > 0 ? (const char *) rec->step.data : "");
    return r;
}

/* Like take_result(), for the array of the results of a step's @total items. It stops reading once
 * the array exceeds the limit of the inputs. */
static int take_items(struct builder *b, struct fsm *f, uint64_t seq, uint32_t total,
                      struct slice *ret) {
    struct fsm_slots slots = {.batch = seq};
    int r = buf_append_str(&b->json, "[");

    for (uint32_t i = 0; r == 0 && i < total && b->results_bytes + b->json.len <= INPUTS_BYTES_MAX;
         i++) {
        struct record_job rec;
        struct fsm_slot slot;

        arena_clear(&b->record);
        r = fsm_batch_slot(f, &slots, i, &slot);
        if (r == 0 && (r = fsm_read_job_flat(f, slot.seq, &b->record, &rec)) > 0)
            r = ERR_CORRUPT;
        if (r == 0)
            r = take_result(b, slot.seq, &rec, ret);
        if (r == 0)
            r = buf_printf(&b->json, "%s%.*s", i > 0 ? "," : "", (int) ret->len, ret->data);
    }
    if (r == 0)
        r = buf_append_str(&b->json, "]");
    b->truncated = b->truncated || b->results_bytes + b->json.len > INPUTS_BYTES_MAX;
    *ret = slice_of(b->json.data, b->json.len);
    return r;
}

static void omit(struct builder *b, struct upstream *u) {
    if (u->completed)
        b->omitted->seqs[b->omitted->count++] = u->seq;
    u->completed = false;
}

/* Adds the job @id, as it was at the log index @index. Returns 0 or a negative error. */
static int read_upstream(struct builder *b, struct fsm *f, struct slice id, uint64_t index) {
    struct upstream *u = &b->all[b->count];
    struct record_job_spec spec;
    struct record_batch batch;
    struct record_job rec;
    uint64_t seq;
    int r;

    if (b->count == FSM_AFTER_MAX || id.len == 0 || id.len >= sizeof(u->id))
        return ERR_CORRUPT;
    *(char *) mempcpy(u->id, id.data, id.len) = '\0';
    if (job_id_parse(u->id, &seq) != 0)
        return ERR_CORRUPT;
    if (seq == b->source)
        return 0;
    arena_clear(&b->record);
    r = fsm_read_job_flat(f, seq, &b->record, &rec);
    if (r != 0) /* Below feature level 4, retention may have removed it. It had no result then. */
        return r == FSM_READ_NOT_FOUND ? 0 : r;
    if (record_decode(&record_shape_job_spec, rec.spec, &spec, NULL) < 0)
        spec = (struct record_job_spec){0};
    b->count++;
    u->seq = seq;
    u->name = rec.step.len > 0 ? rec.step : spec.name;
    batch = fsm_batch_of(&rec);
    /* A batch passes on its counts in whatever state it has finished. */
    u->completed = rec.updated_index <= index &&
                   (rec.state == CHRONOS__V1__JOB_STATE__JOB_STATE_COMPLETED ||
                    (rec.batch.len > 0 && batch.for_each == 0 && rec.result.len > 0));
    buf_clear(&b->json);
    r = copy(b, &u->name);
    if (r == 0 && u->completed)
        r = batch.for_each > 0 ? take_items(b, f, seq, batch.total, &u->result)
                               : take_result(b, seq, &rec, &u->result);
    if (r < 0)
        return r;
    if (r == FSM_RESULT_UNUSABLE)
        u->completed = false;
    if (b->omitted && b->results_bytes + u->result.len > INPUTS_BYTES_MAX)
        omit(b, u);
    if (!u->completed)
        u->result.len = 0;
    b->results_bytes += u->result.len;
    if (!b->largest || u->result.len > b->largest->result.len)
        b->largest = u;
    return b->results_bytes <= INPUTS_BYTES_MAX ? copy(b, &u->result) : 0;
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
    int r;

    buf_clear(&b->json);
    r = buf_append_str(&b->json, "{");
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
    _cleanup_(builder_done) struct builder b = {.fsm = f, .source = fsm_batch_of(rec).for_each};
    struct wire_reader ids = wire_reader_of(rec->after);
    const bool needs_all =
        rec->after_when == CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ALL_SUCCESS;
    struct wire_field id;
    int r;

    b.omitted = needs_all ? NULL : &ret->omitted;
    arena_init(&b.copies, 4 * INPUTS_BYTES_MAX);
    arena_init(&b.record, RECORD_ARENA_BYTES_MAX);
    buf_init(&b.json, 2 * INPUTS_BYTES_MAX);
    while ((r = wire_next(&ids, &id)) == 0)
        if ((r = read_upstream(&b, f, id.bytes, rec->fencing_token)) < 0)
            return r;
    if (r < 0)
        return ERR_CORRUPT;
    /* Under the other rules, a job must run even if an input is missing. */
    if (b.unusable.s[0] != '\0' && takes_results(rec) && needs_all) {
        ret->error = arena_strdup(arena, b.unusable.s);
        return ret->error ? 0 : -ENOMEM;
    }
    r = b.results_bytes <= INPUTS_BYTES_MAX ? write_object(&b) : 0;
    for (size_t i = b.count; r == 0 && b.omitted && b.json.len - 1 > INPUTS_BYTES_MAX; i--) {
        omit(&b, &b.all[i - 1]); /* the keys did not fit */
        r = write_object(&b);
    }
    if (r < 0)
        return r;
    if (b.results_bytes <= INPUTS_BYTES_MAX && b.json.len - 1 <= INPUTS_BYTES_MAX)
        ret->json = arena_memdup(arena, b.json.data, b.json.len);
    else if (takes_results(rec))
        ret->error = arena_printf(
            arena,
            "the job's inputs exceed the limit of 1 MiB: the results of its dependencies have "
            "%s%zu "
            "bytes, of which job %s has %zu; store large data elsewhere and return references to "
            "it",
            b.truncated ? "at least " : "", b.results_bytes, b.largest->id, b.largest->result.len);
    return ret->json && ret->error ? 0 : -ENOMEM;
}

/* An item has the inputs of its step, other than the list of items. They are cached, because they
 * are the same for all items, and may be gathered from 1,000 records. */
static int build_for_item(struct fsm *f, const struct record_job *rec, struct arena *arena,
                          struct inputs *ret) {
    struct fsm_item_inputs *cache = fsm_item_inputs(f);
    _cleanup_(arena_done) struct arena own = {.max_bytes = RECORD_ARENA_BYTES_MAX};
    struct record_job step;
    char *text;
    int r;

    if (cache->step == rec->member_of) {
        text = arena_strdup(arena, cache->text);
        *(cache->is_error ? &ret->error : &ret->json) = text;
        return text ? 0 : -ENOMEM;
    }
    r = fsm_read_job_flat(f, rec->member_of, &own, &step);
    step.fencing_token = rec->fencing_token;
    if (r != 0 || (r = build(f, &step, arena, ret)) != 0)
        return r < 0 ? r : ERR_CORRUPT;
    text = strdup(ret->error[0] ? ret->error : ret->json);
    if (!text)
        return -ENOMEM;
    free(cache->text);
    *cache = (struct fsm_item_inputs){
        .step = rec->member_of, .text = text, .is_error = ret->error[0] != '\0'};
    return 0;
}

int inputs_build(struct fsm *f, const struct record_job *rec, struct arena *arena,
                 struct inputs *ret) {
    int r;

    ret->json = ret->failures = ret->error = (char *) (uintptr_t) protobuf_c_empty_string;
    ret->omitted.count = 0;
    if (rec->item_run > 0)
        return build_for_item(f, rec, arena, ret);
    if (rec->after.len == 0)
        return 0;
    r = build(f, rec, arena, ret);
    return r == 0 && rec->after_when != CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ALL_SUCCESS
               ? upstream_failures_build(f, rec, &ret->omitted, arena, &ret->failures)
               : r;
}

int inputs_find_omitted(struct fsm *f, const struct record_job *rec, struct omitted_inputs *ret) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = RECORD_ARENA_BYTES_MAX};
    struct inputs x = {.error = (char *) (uintptr_t) protobuf_c_empty_string};
    int r = 0;

    x.json = x.error;
    if (rec->after_when != CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ALL_SUCCESS &&
        rec->attempt > 0 &&
        rec->failure_reason != CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_START &&
        takes_results(rec))
        r = build(f, rec, &arena, &x);
    *ret = x.omitted;
    return r;
}

int inputs_are_awaited(struct fsm *f, uint64_t seq) {
    struct record_job rec;
    _cleanup_(arena_done) struct arena arena = {.max_bytes = RECORD_ARENA_BYTES_MAX};
    uint64_t dependent;
    size_t pos = 0;
    int r = 0;

    while (r == 0 && (dependent = fsm_after_next_dependent(f, seq, &pos)) != 0) {
        arena_clear(&arena);
        r = fsm_read_job_flat(f, dependent, &arena, &rec);
        r = r == 0 ? takes_results(&rec) : r < 0 ? r : ERR_CORRUPT;
    }
    return r;
}
