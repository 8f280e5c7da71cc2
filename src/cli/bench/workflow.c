/* Both sides learn of completions from the same WatchJobs stream. The cluster runs no other jobs,
 * so a job has completed when the stream has reported one with at least its number. */
#include "cli/bench/workflow.h"

#include "cli/bench/requests.h"
#include "lib/codec/pack.h"
#include "lib/job/job_id.h"

#include "chronos/v1/job_service.pb-c.h"
#include "chronos/v1/schedule_service.pb-c.h"

#include <stdio.h>
#include <stdlib.h>

#define PATH_CREATE "/chronos.v1.ScheduleService/CreateSchedule"
#define PATH_TRIGGER "/chronos.v1.ScheduleService/TriggerSchedule"
#define STEPS 100U
#define ROUNDS_MIN 3U
#define WAIT_MS 30000U
#define STATE(x) CHRONOS__V1__JOB_STATE__JOB_STATE_##x

struct comparison {
    struct target *t;
    char name[16];
    struct bytes *submit, *trigger; /* owned */
    struct rpc_stream *watch;       /* NULL after the stream has ended */
    bool watching, failed;
    uint64_t awaited, completed; /* job numbers */
    struct histogram chains, singles;
};

/* ---- waiting for jobs ------------------------------------------------------------------------ */

static void on_events(void *arg, _unused_ struct rpc_stream *s, struct slice message) {
    Chronos__V1__WatchJobsResponse *m =
        chronos__v1__watch_jobs_response__unpack(NULL, message.len, message.data);
    struct comparison *c = arg;

    c->watching = true;
    c->failed = c->failed || !m;
    for (size_t i = 0; m && i < m->n_events; i++) {
        const Chronos__V1__JobEvent *e = m->events[i];
        uint64_t seq;

        if (e->to == STATE(COMPLETED) && job_id_parse(e->job_id, &seq) == 0)
            c->completed = MAX(c->completed, seq);
        c->failed = c->failed || e->to == STATE(FAILED) || e->to == STATE(CANCELLED);
    }
    chronos__v1__watch_jobs_response__free_unpacked(m, NULL);
}

static void on_end(void *arg, _unused_ struct rpc_stream *s,
                   _unused_ const struct rpc_result *res) {
    struct comparison *c = arg;

    c->watch = NULL;
}

static bool is_settled(const void *arg) {
    const struct comparison *c = arg;

    return c->failed || !c->watch || (c->watching && c->completed >= c->awaited);
}

/* Waits until the stream has started and the job @seq, unless it is 0, has completed. */
static int await_job(struct comparison *c, uint64_t seq) {
    int r;

    c->awaited = seq;
    r = bench_wait(c->t->b, is_settled, c, WAIT_MS);
    if (r == BENCH_TIMEOUT || (r == BENCH_OK && c->failed))
        return bench_fail("workflow: a job did not complete");
    return r == BENCH_OK && !c->watch ? bench_fail("workflow: the watch ended") : r;
}

static int open_watch(struct comparison *c) {
    static const struct rpc_stream_callbacks callbacks = {.on_message = on_events,
                                                          .on_end = on_end};
    _cleanup_(bytes_unrefp) struct bytes *request = request_watch(0);

    if (!request || rpc_stream_open(c->t->nodes[c->t->leader].channels[0], PATH_WATCH_JOBS, request,
                                    0, &callbacks, c, &c->watch) < 0)
        return bench_fail("out of memory");
    rpc_stream_writes_done(c->watch);
    return await_job(c, 0);
}

/* The stream refers to @c, so this waits for its end even after a signal. */
static void close_watch(struct comparison *c) {
    if (c->watch)
        rpc_stream_cancel(c->watch);
    while (c->watch)
        (void) uv_run(&c->t->b->loop, UV_RUN_ONCE);
}

/* ---- the two sides --------------------------------------------------------------------------- */

static int call(struct comparison *c, const char *path, struct bytes *request, struct bytes **ret) {
    struct errtext why = {"out of memory"};
    int r =
        request ? target_call(c->t, c->t->leader, path, request, WAIT_MS, ret, &why) : BENCH_FAILED;

    if (r == BENCH_FAILED)
        (void) bench_fail("workflow: %s: %s", path, why.s);
    return r;
}

static int create_chain(struct comparison *c) {
    Chronos__V1__CreateScheduleRequest m = CHRONOS__V1__CREATE_SCHEDULE_REQUEST__INIT;
    Chronos__V1__ScheduleSpec spec = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    Chronos__V1__JobSpec job = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Noop noop = CHRONOS__V1__NOOP__INIT;
    _cleanup_(bytes_unrefp) struct bytes *request = NULL, *reply = NULL;
    Chronos__V1__Step steps[STEPS], *list[STEPS];
    char names[STEPS][16], manual[] = "@manual", *cron[] = {manual};

    job.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_NOOP;
    job.noop = &noop;
    for (uint32_t i = 0; i < STEPS; i++) {
        (void) snprintf(names[i], sizeof(names[i]), "step-%u", i);
        chronos__v1__step__init(&steps[i]);
        steps[i].name = names[i];
        steps[i].job = &job;
        steps[i].n_after = i > 0;
        steps[i].after = i > 0 ? &steps[i - 1].name : NULL;
        list[i] = &steps[i];
    }
    spec.name = c->name;
    spec.cron = cron;
    spec.n_cron = 1;
    spec.steps = list;
    spec.n_steps = STEPS;
    m.spec = &spec;
    request = pack_bytes(&m.base);
    return call(c, PATH_CREATE, request, &reply);
}

/* Triggers the workflow and waits for its last step. The jobs of a run have consecutive numbers. */
static int run_chain(struct comparison *c) {
    _cleanup_(bytes_unrefp) struct bytes *reply = NULL;
    Chronos__V1__TriggerScheduleResponse *m;
    uint64_t first = 0;
    bool started;
    int r = call(c, PATH_TRIGGER, c->trigger, &reply);

    if (r != BENCH_OK)
        return r;
    m = chronos__v1__trigger_schedule_response__unpack(NULL, reply->len, reply->data);
    started = m && m->outcome && job_id_parse(m->outcome->run_id, &first) == 0;
    chronos__v1__trigger_schedule_response__free_unpacked(m, NULL);
    return started ? await_job(c, first + STEPS - 1) : bench_fail("workflow: no run was started");
}

static int run_single(struct comparison *c) {
    _cleanup_(bytes_unrefp) struct bytes *reply = NULL;
    Chronos__V1__SubmitJobResponse *m;
    uint64_t seq = 0;
    bool submitted;
    int r = call(c, PATH_SUBMIT_JOB, c->submit, &reply);

    if (r != BENCH_OK)
        return r;
    m = chronos__v1__submit_job_response__unpack(NULL, reply->len, reply->data);
    submitted = m && job_id_parse(m->job_id, &seq) == 0;
    chronos__v1__submit_job_response__free_unpacked(m, NULL);
    return submitted ? await_job(c, seq) : bench_fail("workflow: SubmitJob returned no job id");
}

static int run_round(struct comparison *c, bool measured) {
    const uint64_t start_ns = uv_hrtime();
    int r = run_chain(c);
    const uint64_t middle_ns = uv_hrtime();

    for (uint32_t i = 0; r == BENCH_OK && i < STEPS; i++)
        r = run_single(c);
    if (r == BENCH_OK && measured) {
        histogram_add(&c->chains, middle_ns - start_ns);
        histogram_add(&c->singles, uv_hrtime() - middle_ns);
    }
    return r;
}

static int measure(struct comparison *c, uint64_t measure_ms, struct bench_result *ret) {
    const uint64_t end_ns = uv_hrtime() + measure_ms * NS_PER_MS;
    struct latency singles;
    struct usage_mark mark;
    int r = BENCH_OK;

    target_usage_begin(c->t, &mark);
    while (r == BENCH_OK && (c->chains.total < ROUNDS_MIN || uv_hrtime() < end_ns))
        r = run_round(c, /* measured= */ true);
    if (r != BENCH_OK)
        return r;
    *ret = (struct bench_result){.name = "workflow",
                                 .concurrency = 1,
                                 .batch = STEPS,
                                 .count = c->chains.total,
                                 .no_ratio = true};
    target_usage_end(c->t, &mark, &ret->usage);
    latency_of(&c->chains, &ret->latency);
    latency_of(&c->singles, &singles);
    ret->ops_s = STEPS * 1e9 / (double) ret->latency.p50_ns;
    bench_result_extra(ret, "chain_ms", (double) ret->latency.p50_ns / 1e6);
    bench_result_extra(ret, "single_jobs_ms", (double) singles.p50_ns / 1e6);
    bench_result_extra(ret, "of_single_jobs",
                       (double) ret->latency.p50_ns / (double) singles.p50_ns);
    return BENCH_OK;
}

int workflow_bench_run(struct target *t, uint64_t measure_ms, struct bench_result *ret) {
    Chronos__V1__TriggerScheduleRequest trigger = CHRONOS__V1__TRIGGER_SCHEDULE_REQUEST__INIT;
    _cleanup_(freep) struct comparison *c = calloc(1, sizeof(*c)); /* histograms are large */
    int r;

    if (!c)
        return bench_fail("out of memory");
    c->t = t;
    (void) snprintf(c->name, sizeof(c->name), "chain");
    trigger.name = c->name;
    c->trigger = pack_bytes(&trigger.base);
    c->submit = request_submit(REQUEST_NOOP, /* payload_bytes= */ 0);
    r = create_chain(c);
    if (r == BENCH_OK)
        r = open_watch(c);
    if (r == BENCH_OK)
        r = run_round(c, /* measured= */ false);
    if (r == BENCH_OK)
        r = measure(c, measure_ms, ret);
    close_watch(c);
    (void) bytes_unref(c->trigger);
    (void) bytes_unref(c->submit);
    return r;
}
