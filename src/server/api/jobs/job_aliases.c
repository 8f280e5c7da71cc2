#include "server/api/jobs/job_aliases.h"

#include "base/map.h"
#include "base/words.h"
#include "core/controllers/workers/webhook_id.h"
#include "core/fsm/index/find.h"
#include "lib/codec/pack.h"
#include "lib/schedule/cron_entry.h"
#include "server/api/api_impl.h"

#include <errno.h>
#include <string.h>

#define LOOKUPS_MAX 1000 /* each reads a record, and the call cannot yield */
#define REPORT_WAIT_MS 5000
#define SCANNED_MAX 10000 /* jobs that one request may read while the index is being built */

/* The fields of requests and of JobSpec that contain job ids. */
#define REQUEST_FIELDS "job_id job_ids id"
#define SPEC_FIELDS "after after_run in_batch"

struct resolver {
    struct api_call *call;
    enum access_verdict verdict;
    size_t lookups, scanned;
    struct u64map plain; /* the keys are jobs that are known not to be runs */
    bool is_changed;
};

/* Returns 0 if @text is the webhook-id of the job @seq, a positive value if not, or a negative
 * error. */
static int verify(struct replica *replica, uint64_t seq, const char *text) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = API_SCRATCH_BYTES_MAX};
    char expected[JOB_WEBHOOK_ID_BYTES_MAX];
    struct record_job rec;
    int r = fsm_read_job_flat(replica_fsm(replica), seq, &arena, &rec);

    if (r != 0)
        return r;
    webhook_id_format(replica, seq, &rec, expected);
    return !rec.unique_id || strcmp(text, expected) != 0;
}

struct run_search {
    struct resolver *resolver;
    struct fsm_query query;
    uint64_t seq;
};

static int match_run(void *arg, uint64_t seq, const struct record_job *rec) {
    struct run_search *s = arg;

    if (rec->host_entry != s->query.host_entry || rec->host_run != s->query.host_run)
        return ++s->resolver->scanned > SCANNED_MAX ? -EAGAIN : 0;
    s->seq = seq;
    return 1;
}

/* Finds the job of the run @id of the crontab entry @entry. Returns 0, 1 if there is none, or a
 * negative error. */
static int find_run(struct resolver *x, uint64_t entry, int64_t id, uint64_t *ret_seq) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = API_SCRATCH_BYTES_MAX};
    struct run_search s = {.resolver = x, .query = {.host_entry = entry, .host_run = id}};
    struct fsm *f = replica_fsm(x->call->api->replica);
    uint64_t at = fsm_next_seq(f);
    int r = FSM_FIND_MORE;

    while (r == FSM_FIND_MORE)
        r = fsm_find_jobs(f, &s.query, &at, /* ascending= */ false, &arena, match_run, &s);
    *ret_seq = s.seq;
    return r < 0 ? r : s.seq == 0;
}

/* A host starts a run before it reports it, so the run's own requests can arrive first. */
static bool may_await_report(const struct api_call *call) {
    return !mono_reached(mono_add_ms((struct mono){uv_hrtime()}, API_TICK_MS),
                         mono_min(mono_add_ms(call->started, REPORT_WAIT_MS), call->deadline));
}

/* Overwrites @text, the value of @field, with the job's id if it is an alias. */
static enum access_verdict resolve(struct resolver *x, const char *field, char *text,
                                   bool in_spec) {
    struct api_call *call = x->call;
    uint64_t seq, entry;
    int64_t id;
    const bool is_run = cron_run_parse(text, &entry, &id);
    int r;

    if (!is_run && (job_id_parse(text, &seq) == 0 || job_id_parse_any(text, &seq) != 0))
        return ACCESS_YES;
    if (++x->lookups > LOOKUPS_MAX) {
        api_fail(call, RPC_INVALID_ARGUMENT,
                 "%s: a request may contain at most %d webhook-ids or local ids; use job ids",
                 field, LOOKUPS_MAX);
        return ACCESS_NO;
    }
    r = is_run ? find_run(x, entry, id, &seq) : verify(call->api->replica, seq, text);
    if (r == 0)
        job_id_format(seq, text); /* an alias is longer than the id */
    else if (r == -EAGAIN || r == -ENOSPC || r == -EDQUOT)
        api_fail_because(
            call, RPC_UNAVAILABLE, r == -EAGAIN ? RPC_REASON_UNREACHABLE : RPC_REASON_DISK_FULL,
            "%s: this node cannot look up %.64s while %s; retry at another node", field, text,
            r == -EAGAIN ? "it builds its job index" : "its disk is full");
    else if (r < 0)
        api_fail_read(call, "a job", r);
    else if (!call->is_fresh)
        return ACCESS_ASK;
    else if (is_run && may_await_report(call))
        return ACCESS_AWAIT;
    else if (!in_spec && is_run)
        api_fail(call, RPC_NOT_FOUND,
                 "%s: this run has not been reported yet by its host, or its job has been removed",
                 field);
    else if (!in_spec)
        api_fail(call, RPC_NOT_FOUND, "%s: there is no job with the webhook-id %.64s", field, text);
    return call->ended ? ACCESS_NO : ACCESS_YES;
}

static void resolve_fields(struct resolver *x, ProtobufCMessage *m) {
    const bool in_spec = m && m->descriptor == &chronos__v1__job_spec__descriptor;

    for (unsigned i = 0; m && i < m->descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *f = &m->descriptor->fields[i];
        void *value = (char *) m + f->offset;
        const void *quantifier = (char *) m + f->quantifier_offset;
        const bool is_list = f->label == PROTOBUF_C_LABEL_REPEATED;

        if (f->type != PROTOBUF_C_TYPE_STRING ||
            !words_have(in_spec ? SPEC_FIELDS : REQUEST_FIELDS, ' ', f->name, strlen(f->name)))
            continue;
        for (size_t k = 0;
             x->verdict == ACCESS_YES && k < (is_list ? *(const size_t *) quantifier : 1); k++)
            x->verdict =
                resolve(x, f->name, is_list ? (*(char ***) value)[k] : *(char **) value, in_spec);
    }
}

/* Returns 1 if @id is that of a run with several steps, 0 if not, or a negative error. */
static int names_run(struct resolver *x, const char *id) {
    struct fsm *f = replica_fsm(x->call->api->replica);
    const struct fsm_job *j;
    struct fsm_run_jobs run;
    uint64_t seq;
    int r;

    if (job_id_parse(id, &seq) != 0)
        return 0;
    if (seq >= fsm_next_seq(f) && !x->call->is_fresh)
        x->verdict = ACCESS_ASK;
    j = fsm_job_find(f, seq);
    if ((j && j->schedule_seq == 0) || u64map_get(&x->plain, seq))
        return 0;
    r = fsm_read_run_jobs(f, seq, &run);
    if (r == 0 && run.first == seq && run.count > 1)
        return 1;
    return r < 0 ? r : u64map_put(&x->plain, seq, x);
}

/* Moves the ids of runs from spec->after to spec->after_run. */
static void move_runs(struct resolver *x, Chronos__V1__JobSpec *spec) {
    const size_t count = spec && !spec->first_step ? spec->n_after : 0;
    char **runs = NULL;
    size_t kept = 0;

    /* Validation rejects a longer list. */
    if (count == 0 || count > SCHEMA_JOB_SPEC_AFTER_ITEMS_MAX)
        return;
    for (size_t i = 0; x->verdict == ACCESS_YES && i < count; i++) {
        int r = names_run(x, spec->after[i]);

        if (r > 0 && !runs) {
            runs = arena_alloc(&x->call->api->scratch, (spec->n_after_run + count) * sizeof(*runs));
            for (size_t k = 0; runs && k < spec->n_after_run; k++)
                runs[k] = spec->after_run[k];
            r = runs ? r : -ENOMEM;
        }
        if (r < 0) {
            api_fail_read(x->call, "a job", r);
            x->verdict = ACCESS_NO;
        } else if (r > 0) {
            spec->after_run = runs;
            runs[spec->n_after_run++] = spec->after[i];
            x->is_changed = true;
        } else {
            spec->after[kept++] = spec->after[i];
        }
    }
    spec->n_after = kept;
}

static void resolve_spec(struct resolver *x, Chronos__V1__JobSpec *spec) {
    if (spec && (spec->n_after > 0 || spec->n_after_run > 0 || spec->in_batch[0] != '\0'))
        resolve_fields(x, (ProtobufCMessage *) spec);
    if (x->verdict == ACCESS_YES)
        move_runs(x, spec);
}

enum access_verdict job_aliases_resolve(struct api_call *call, ProtobufCMessage *request) {
    const Chronos__V1__SubmitJobsRequest *many = (const void *) request;
    const Chronos__V1__SubmitJobRequest *one = (const void *) request;
    struct resolver x = {.call = call, .verdict = ACCESS_YES};
    struct bytes *encoded;

    if (request->descriptor == &chronos__v1__submit_jobs_request__descriptor) {
        for (size_t i = 0; i < many->n_jobs; i++)
            resolve_spec(&x, many->jobs[i]->spec);
    } else if (request->descriptor == &chronos__v1__submit_job_request__descriptor) {
        resolve_spec(&x, one->spec);
    } else {
        resolve_fields(&x, request);
    }
    u64map_done(&x.plain);
    if (x.verdict != ACCESS_YES || (x.lookups == 0 && !x.is_changed))
        return x.verdict;
    /* The request is decoded again after a wait. */
    encoded = pack_bytes(request);
    if (!encoded) {
        api_fail_memory(call);
        return ACCESS_NO;
    }
    (void) bytes_unref(call->kept);
    call->kept = encoded;
    call->request = bytes_slice(encoded);
    return ACCESS_YES;
}
