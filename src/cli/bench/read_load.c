#include "cli/bench/read_load.h"

#include "cli/bench/load.h"
#include "lib/codec/wire.h"
#include "cli/bench/requests.h"

#include "chronos/generated/field_numbers.h"

#include <stdlib.h>

#define JOBS 10000U
#define BATCH 1000U
#define CALL_MS 10000U

struct read_load {
    struct target *t;
    struct bytes *requests[JOBS]; /* owned */
    size_t count;
};

static void add_ids(struct read_load *r, struct slice reply) {
    struct wire_reader w = wire_reader_of(reply);
    struct slice result, id;

    while (wire_next_bytes(&w, FIELD_SUBMIT_JOBS_RESPONSE_RESULTS, &result) == 0) {
        struct wire_reader inner = wire_reader_of(result);

        while (r->count < JOBS && wire_next_bytes(&inner, FIELD_SUBMIT_JOB_RESULT_JOB_ID, &id) == 0)
            r->requests[r->count++] = request_get_job(id);
    }
}

static int submit_some(struct read_load *r) {
    struct target *t = r->t;
    _cleanup_(bytes_unrefp) struct bytes *request =
        request_submit_batch(REQUEST_NOOP, t->b->o->payload_bytes, BATCH);
    _cleanup_(bytes_unrefp) struct bytes *reply = NULL;
    struct errtext why = {""};
    size_t before = r->count;
    int rc = target_call(t, t->leader, PATH_SUBMIT_JOBS, request, CALL_MS, &reply, &why);

    if (rc == BENCH_FAILED)
        return bench_fail("read: could not create the jobs to read: %s", why.s);
    if (rc == BENCH_OK)
        add_ids(r, bytes_slice(reply));
    if (rc == BENCH_OK && (r->count != before + BATCH || !r->requests[r->count - 1]))
        return bench_fail("read: a job was rejected, or memory ran out");
    return rc;
}

int read_load_new(struct target *t, struct read_load **ret) {
    struct read_load *r = calloc(1, sizeof(*r));
    int rc = BENCH_OK;

    if (!r)
        return bench_fail("out of memory");
    r->t = t;
    while (rc == BENCH_OK && r->count < JOBS)
        rc = submit_some(r);
    if (rc == BENCH_OK)
        *ret = r;
    else
        (void) read_load_free(r);
    return rc;
}

struct read_load *read_load_free(struct read_load *r) {
    if (!r)
        return NULL;
    for (size_t i = 0; i < r->count; i++)
        r->requests[i] = bytes_unref(r->requests[i]);
    free(r);
    return NULL;
}

int read_load_run(struct read_load *r, const struct read_spec *s, struct bench_result *ret) {
    struct load_spec spec = {.name = s->name,
                             .concurrency = s->concurrency,
                             .batch = 1,
                             .warm_ms = s->warm_ms,
                             .measure_ms = s->measure_ms,
                             .path = PATH_GET_JOB,
                             .requests = r->requests,
                             .requests_count = r->count,
                             .by_follower = s->by_follower};

    return load_run(r->t, &spec, ret);
}
