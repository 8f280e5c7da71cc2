#include "api/convert.h"

#include "api/api_impl.h"
#include "base/units.h"
#include "fsm/wire.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

struct convert_facts convert_facts_of(const struct fsm *f, uint64_t seq) {
    return (struct convert_facts){.silent_since_ms = fsm_job_silent_since_ms(f, seq),
                                  .clock_steps_ms = fsm_clock_steps_ms(f)};
}

/* What happens to it by time, and after its end. */
static void convert_tries(const Chronos__Internal__V1__JobRecord *rec, int64_t clock_steps_ms,
                          struct convert_ids *ids, Chronos__Internal__V1__RawJob *ret) {
    if (rec->run_at_ms != 0)
        ret->starts_at_ms = rec->run_at_ms;
    else if (rec->wait_until_ms != 0)
        ret->starts_at_ms = rec->wait_until_ms + clock_steps_ms;
    if (rec->end_by_ms > 0)
        ret->ends_by_ms = rec->end_by_ms + clock_steps_ms;
    ret->failures = rec->failures;
    if (rec->retry_of != 0) {
        job_id_format(rec->retry_of, ids->retry_of);
        ret->retry_of = ids->retry_of;
    }
    if (rec->retried_as != 0) {
        job_id_format(rec->retried_as, ids->retried_as);
        ret->retried_as = ids->retried_as;
    }
}

void convert_job(uint64_t seq, const Chronos__Internal__V1__JobRecord *rec,
                 struct convert_facts facts, struct convert_ids *ids,
                 Chronos__Internal__V1__RawJob *ret) {
    ASSERT(seq > 0);
    ASSERT(rec);
    job_id_format(seq, ids->id);
    chronos__internal__v1__raw_job__init(ret);
    ret->id = ids->id;
    ret->unreachable_since_ms = facts.silent_since_ms;
    convert_tries(rec, facts.clock_steps_ms, ids, ret);
    ret->spec = rec->spec;
    ret->state = rec->state;
    ret->attempt = rec->attempt;
    ret->worker_id = rec->worker_id;
    ret->fencing_token = rec->fencing_token;
    ret->cancel_requested = rec->cancel_requested;
    ret->created_at_ms = rec->created_at_ms;
    ret->started_at_ms = rec->started_at_ms;
    ret->finished_at_ms = rec->finished_at_ms;
    ret->exit_code = rec->exit_code;
    ret->term_signal = rec->term_signal;
    ret->failure_reason = rec->failure_reason;
    ret->failure_message = rec->failure_message;
    ret->output_tail = rec->output_tail;
    ret->output_bytes = rec->output_bytes;
    ret->output_truncated = rec->output_truncated;
    ret->created_index = rec->created_index;
    ret->updated_index = rec->updated_index;
    ret->schedule = rec->schedule;
    ret->submitted_by = rec->submitted_by;
    ret->cancelled_by = rec->cancelled_by;
    ret->tick_ms = rec->tick_s * 1000;
    if (rec->after) {
        ret->n_after = rec->after->n_ids;
        ret->after = rec->after->ids;
    }
    if (rec->earlier) {
        ret->n_earlier_attempts = rec->earlier->n_items;
        ret->earlier_attempts = rec->earlier->items;
    }
}

struct bytes *convert_job_response(uint64_t seq, const Chronos__Internal__V1__JobRecord *rec,
                                   struct convert_facts facts, uint64_t index) {
    Chronos__Internal__V1__RawJobResponse resp = CHRONOS__INTERNAL__V1__RAW_JOB_RESPONSE__INIT;
    Chronos__Internal__V1__RawJob job;
    struct convert_ids ids;

    convert_job(seq, rec, facts, &ids, &job);
    resp.job = &job;
    resp.index = index;
    return api_pack(&resp.base);
}

struct flat_event {
    uint64_t index;
    int64_t at_ms;
    struct slice job_id, worker_id;
    struct fsm_event e;
};

#define F(member, kind) WIRE_FIELD(flat_event, member, WIRE_KIND_##kind)
static const struct wire_desc event_fields[] = {
    [1] = F(index, U64),
    [2] = F(job_id, BYTES),
    [3] = F(e.from, I32),
    [4] = F(e.to, I32),
    [5] = F(e.attempt, U32),
    [6] = F(worker_id, BYTES),
    [7] = F(e.fencing_token, U64),
    [8] = F(at_ms, I64),
    [9] = F(e.failure_reason, I32),
    [10] = F(e.exit_code, I32),
    [11] = F(e.term_signal, I32),
    [12] = F(e.cancel_requested, BOOL),
};

struct slice convert_event(uint64_t index, int64_t at_ms, const struct fsm_event *event,
                           uint8_t out[CONVERT_EVENT_BYTES_MAX]) {
    struct flat_event flat = {.index = index, .at_ms = at_ms, .e = *event};
    char id[JOB_ID_BYTES_MAX];
    const uint8_t *end;

    job_id_format(event->job_seq, id);
    flat.job_id = slice_of(id, strlen(id));
    flat.worker_id = slice_of(event->worker_id, strlen(event->worker_id));
    /* A tag of one byte and a number of ten for each field. */
    ASSERT(ARRAY_LEN(event_fields) * 11 + sizeof(id) + flat.worker_id.len <=
           CONVERT_EVENT_BYTES_MAX);
    end = wire_encode(event_fields, ARRAY_LEN(event_fields), &flat, out);
    return slice_of(out, (size_t) (end - out));
}

const char *convert_state_name(Chronos__V1__JobState state) {
    switch (state) {
    case CHRONOS__V1__JOB_STATE__JOB_STATE_PENDING:
        return "PENDING";
    case CHRONOS__V1__JOB_STATE__JOB_STATE_RUNNING:
        return "RUNNING";
    case CHRONOS__V1__JOB_STATE__JOB_STATE_COMPLETED:
        return "COMPLETED";
    case CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED:
        return "FAILED";
    case CHRONOS__V1__JOB_STATE__JOB_STATE_CANCELLED:
        return "CANCELLED";
    case CHRONOS__V1__JOB_STATE__JOB_STATE_UNSPECIFIED:
    case _CHRONOS__V1__JOB_STATE_IS_INT_SIZE:
        break;
    }
    return "UNSPECIFIED";
}

bool convert_is_terminal(Chronos__V1__JobState state) {
    return state == CHRONOS__V1__JOB_STATE__JOB_STATE_COMPLETED ||
           state == CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED ||
           state == CHRONOS__V1__JOB_STATE__JOB_STATE_CANCELLED;
}

static const char *stay_text(int64_t ms, char out[UNITS_TEXT_BYTES_MAX]) {
    const int64_t day_ms = 24LL * 3600 * 1000;

    if (ms <= 0)
        return "ever";
    if (ms % day_ms != 0)
        return units_print_duration((uint64_t) ms, out);
    (void) snprintf(out, UNITS_TEXT_BYTES_MAX, "%" PRId64 " day%s", ms / day_ms,
                    ms == day_ms ? "" : "s");
    return out;
}

bool convert_removed(const struct fsm *f, uint64_t seq, struct errtext *ret) {
    char ended[UNITS_TEXT_BYTES_MAX], failed[UNITS_TEXT_BYTES_MAX], runs[UNITS_TEXT_BYTES_MAX];
    char id[JOB_ID_BYTES_MAX];
    struct fsm_retention t;

    if (!fsm_was_removed(f, seq))
        return false;
    job_id_format(seq, id);
    fsm_retention(f, &t);
    errtext_set(ret,
                "job %s was removed: ended jobs stay for %s, failed ones for %s, runs of schedules "
                "for %s%s, unless their queue or schedule says otherwise",
                id, stay_text(t.ended_ms, ended), stay_text(t.failed_ms, failed),
                stay_text(t.runs_ms, runs),
                t.max_jobs > 0 || t.max_bytes > 0 ? ", and the oldest go when there are too many"
                                                  : "");
    return true;
}

void convert_fail_read(struct api_call *call, uint64_t seq, int r) {
    char id[JOB_ID_BYTES_MAX];
    struct errtext removed;

    ASSERT(r != 0);
    job_id_format(seq, id);
    if (r == FSM_READ_NOT_FOUND && convert_removed(replica_fsm(call->api->replica), seq, &removed))
        api_fail(call, RPC_NOT_FOUND, "job_id: %s", removed.s);
    else if (r == FSM_READ_NOT_FOUND)
        api_fail(call, RPC_NOT_FOUND, "job_id: there is no job %s", id);
    else
        api_fail_read(call, id, r);
}
