/* Implements "?wait=30s", which delays the response until the job has finished.
 *
 *              submitted             not finished
 * SubmitJob ------------> GetJob ------------------> WatchJobs, after the index of that response
 *                           ^                           |
 *                           +---finished, or timeout----+
 *
 * If the job has been replaced, the wait continues with its replacement. Once the request has
 * submitted a job, a failed step only ends the wait early, with status 202. A client would repeat
 * the submit after an error.
 *
 * For the id of a run, GetJob reports the whole run, and selects the job to watch (read.c).
 *
 * Each step is an ordinary API call, and the watch misses no event between the steps. A call can
 * start only after the previous one has finished, so the next step runs from the event loop, in
 * web_on_writable().
 *
 * A GetJob after the submit or after the job's last event needs no read barrier. This node has then
 * applied an entry that was committed during the request, so its state is recent enough.
 * See web.h. Thread: the event loop. */
#include "server/api/api_impl.h"
#include "server/api/http/web.h"

#include <stdio.h>

static void go(struct web_call *w, enum web_next next) {
    w->next = next;
    rpc_call_wake(w->rpc);
}

static bool time_is_over(const struct web_call *w) {
    return mono_reached(replica_now(w->api->replica), w->wait_end);
}

bool web_wait_takes_reply(struct web_call *w, const ProtobufCMessage *m) {
    if (m->descriptor == &chronos__v1__submit_job_response__descriptor) {
        const Chronos__V1__SubmitJobResponse *s = (const void *) m;

        (void) snprintf(w->job_id, sizeof(w->job_id), "%s", s->job_id);
        w->submitted = true;
        go(w, WEB_LOOK_LOCALLY);
        return true;
    }
    if (m->descriptor == &chronos__v1__get_job_response__descriptor) {
        const Chronos__V1__GetJobResponse *g = (const void *) m;

        if (g->job && g->job->replaced_by[0]) {
            (void) snprintf(w->job_id, sizeof(w->job_id), "%s", g->job->replaced_by);
            go(w, WEB_LOOK_LOCALLY);
            return true;
        }
        if (!g->job || job_state_is_terminal(g->job->state) || time_is_over(w))
            return false;
        (void) snprintf(w->job_id, sizeof(w->job_id), "%s", g->job->id);
        w->index = g->index;
        go(w, WEB_WATCH);
        return true;
    }
    return false;
}

bool web_wait_takes_message(struct web_call *w, const ProtobufCMessage *m) {
    const Chronos__V1__WatchJobsResponse *s = (const void *) m;

    if (!w->watches)
        return false;
    for (size_t i = 0; i < s->n_events && w->next == WEB_NOTHING; i++) {
        if (job_state_is_terminal(s->events[i]->to))
            go(w, WEB_LOOK_LOCALLY);
    }
    return true;
}

/* Responds with only the id of the submitted job, because the job cannot be read. */
static void reply_with_id(struct web_call *w) {
    Chronos__V1__GetJobResponse resp = CHRONOS__V1__GET_JOB_RESPONSE__INIT;
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Job job = CHRONOS__V1__JOB__INIT;

    job.id = w->job_id;
    job.spec = &spec;
    resp.job = &job;
    web_reply_directly(w, &resp.base);
}

bool web_wait_takes_end(struct web_call *w, enum rpc_code code) {
    if (w->watches && code == RPC_OUT_OF_RANGE) { /* the events have expired */
        go(w, WEB_LOOK);
        return true;
    }
    if (!w->submitted)
        return false;
    if (w->watches) {
        w->wait_end = replica_now(w->api->replica);
        go(w, WEB_LOOK_LOCALLY);
    } else {
        reply_with_id(w);
    }
    return true;
}

void web_wait_tick(struct web_call *w, struct mono now) {
    if (w->watches && w->next == WEB_NOTHING && mono_reached(now, w->wait_end))
        go(w, WEB_LOOK);
}

static void look(struct web_call *w, bool locally) {
    Chronos__V1__GetJobRequest req = CHRONOS__V1__GET_JOB_REQUEST__INIT;

    req.job_id = w->job_id;
    req.follow_replacements = true;
    if (locally)
        req.consistency = CHRONOS__V1__CONSISTENCY__CONSISTENCY_STALE;
    if (buf_reserve(&w->request, protobuf_c_message_get_packed_size(&req.base)) == 0)
        w->request.len = protobuf_c_message_pack(&req.base, w->request.data);
    web_run(w, &chronos__v1__job_service__descriptor, "GetJob");
}

static void watch(struct web_call *w) {
    Chronos__V1__WatchJobsRequest req = CHRONOS__V1__WATCH_JOBS_REQUEST__INIT;
    char step[JOB_ID_BYTES_MAX];
    char *id = w->step > 0 ? step : w->job_id;

    if (w->step > 0)
        job_id_format(w->step, step);
    req.after_index = w->index;
    req.job_ids = &id;
    req.n_job_ids = 1;
    if (buf_reserve(&w->request, protobuf_c_message_get_packed_size(&req.base)) == 0)
        w->request.len = protobuf_c_message_pack(&req.base, w->request.data);
    w->watches = true;
    web_run(w, &chronos__v1__job_service__descriptor, "WatchJobs");
}

void web_wait_go_on(struct web_call *w) {
    enum web_next next = w->next;

    w->next = WEB_NOTHING;
    w->watches = false;
    buf_clear(&w->request);
    if (next == WEB_WATCH)
        watch(w);
    else
        look(w, next == WEB_LOOK_LOCALLY);
}
