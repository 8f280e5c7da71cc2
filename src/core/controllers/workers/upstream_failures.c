#include "core/controllers/workers/upstream_failures.h"

#include "base/utf8.h"
#include "core/controllers/secrets/job_mask.h"
#include "lib/codec/json_write.h"
#include "lib/job/job_id.h"

#include "chronos/v1/worker_service.pb-c.h"

#include <errno.h>
#include <string.h>

#define RECORD_ARENA_BYTES_MAX ((size_t) 16 * 1024 * 1024)
#define MESSAGE_BYTES_MAX 512 /* keeps the list of 100 failures below 600 KiB */
#define STATE(x) ((int32_t) CHRONOS__V1__JOB_STATE__JOB_STATE_##x)

struct search {
    uint64_t seqs[FSM_AFTER_MAX]; /* the upstream jobs, each once; the nearest come first */
    size_t count;
    const struct omitted_inputs *omitted;
    bool masks;
    struct arena record; /* one record at a time */
    struct buf json;
};

static void search_done(struct search *s) {
    arena_done(&s->record);
    buf_done(&s->json);
}

/* Adds the direct upstream jobs of @rec. Returns 0 or ERR_CORRUPT. */
static int add_upstream(struct search *s, const struct record_job *rec) {
    struct wire_reader ids = wire_reader_of(rec->after);
    struct wire_field field;

    while (wire_next(&ids, &field) == 0) {
        char id[JOB_ID_BYTES_MAX] = "";
        uint64_t seq;
        size_t i = 0;

        memcpy(id, field.bytes.data, MIN(field.bytes.len, sizeof(id) - 1));
        if (job_id_parse(id, &seq) != 0)
            return ERR_CORRUPT;
        while (i < s->count && s->seqs[i] != seq)
            i++;
        if (i == FSM_AFTER_MAX)
            return ERR_CORRUPT;
        s->seqs[i] = seq;
        s->count += i == s->count;
    }
    return 0;
}

static char *text_of(struct search *s, struct slice text, size_t bytes_max) {
    return arena_printf(&s->record, "%.*s", (int) utf8_cut(text, bytes_max),
                        text.len > 0 ? (const char *) text.data : "");
}

static bool is_omitted(const struct search *s, uint64_t seq) {
    for (uint32_t i = 0; i < s->omitted->count; i++)
        if (s->omitted->seqs[i] == seq)
            return true;
    return false;
}

static int write_failure(struct search *s, uint64_t seq, const struct record_job *rec) {
    Chronos__V1__UpstreamFailure m = CHRONOS__V1__UPSTREAM_FAILURE__INIT;
    char id[JOB_ID_BYTES_MAX];
    struct record_job_spec spec;
    int r = s->json.len > 1 ? buf_append_str(&s->json, ",") : 0;

    if (record_decode(&record_shape_job_spec, rec->spec, &spec, NULL) < 0)
        spec = (struct record_job_spec){0};
    job_id_format(seq, id);
    m.name = text_of(s, rec->step.len > 0 ? rec->step : spec.name, MESSAGE_BYTES_MAX);
    m.job_id = id;
    m.state = (Chronos__V1__JobState) rec->state;
    m.failure_reason = (Chronos__V1__FailureReason) rec->failure_reason;
    m.exit_code = rec->exit_code;
    m.term_signal = rec->term_signal;
    m.failure_message = text_of(s, rec->failure_message, MESSAGE_BYTES_MAX);
    m.last_line =
        text_of(s, fsm_run_line(rec->failure_reason, rec->failure_message, rec->output_tail),
                FSM_SCHEDULE_LINE_BYTES_MAX);
    if (!m.name || !m.failure_message || !m.last_line)
        return -ENOMEM;
    return r != 0 ? r : json_write_message(&s->json, &m.base);
}

static int visit(struct search *s, struct fsm *f, const struct record_job *job, uint64_t seq) {
    struct record_job rec;
    int r;

    arena_clear(&s->record);
    r = fsm_read_job_flat(f, seq, &s->record, &rec);
    if (r != 0) /* below feature level 4, retention may have removed it */
        return MIN(r, 0);
    if (job->run_first > 0 && rec.run_first == job->run_first)
        r = add_upstream(s, &rec);
    if (rec.state == STATE(COMPLETED) && is_omitted(s, seq))
        rec.failure_message =
            slice_of_text("its result was omitted from the inputs, which are limited to 1 MiB");
    else if (rec.updated_index > job->fencing_token || rec.skipped ||
             (rec.state != STATE(FAILED) && rec.state != STATE(CANCELLED)))
        return r;
    if (r == 0 && s->masks)
        r = job_mask_record(f, seq, &rec, &s->record);
    return r < 0 ? r : write_failure(s, seq, &rec);
}

int upstream_failures_build(struct fsm *f, const struct record_job *rec,
                            const struct omitted_inputs *omitted, bool masks, struct arena *arena,
                            char **ret) {
    _cleanup_(search_done) struct search s = {.omitted = omitted, .masks = masks};
    int r = add_upstream(&s, rec);

    arena_init(&s.record, RECORD_ARENA_BYTES_MAX);
    buf_init(&s.json, RECORD_ARENA_BYTES_MAX);
    if (r == 0)
        r = buf_append_str(&s.json, "[");
    for (size_t i = 0; r == 0 && i < s.count; i++)
        r = visit(&s, f, rec, s.seqs[i]);
    if (r == 0)
        r = buf_append(&s.json, "]", 2);
    if (r != 0)
        return r;
    *ret = arena_memdup(arena, s.json.data, s.json.len);
    return *ret ? 0 : -ENOMEM;
}
