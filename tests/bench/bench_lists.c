/* How quickly jobs are found among millions. Not a test; run it by hand:
 *   bench_lists DIR JOBS   adds ended jobs to a state store (of a stopped node, or a new one), then
 *                          has them indexed and searches them
 *   bench_lists DIR        searches what is there
 * Each search is for one page of 100, the first time and again, as ListJobs does it. One job in
 * 1,000 has failed; there are 10 queues, 20 workers, 100 schedules, and one job in 100 has a label.
 */
#include "core/fsm/index/find.h"
#include "core/fsm/record.h"
#include "platform/rocks/kv_rocks.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define STATE(x) CHRONOS__V1__JOB_STATE__JOB_STATE_##x
#define BATCH 2000
#define PAGE 100
#define BASE_MS 1700000000000LL

static double now_ms(clockid_t clock) {
    struct timespec t;

    (void) clock_gettime(clock, &t);
    return (double) t.tv_sec * 1e3 + (double) t.tv_nsec / 1e6;
}

static void must(const char *what, int r, const struct errtext *e) {
    if (r >= 0)
        return;
    (void) fprintf(stderr, "%s: %s: %s\n", what, err_name(r), e ? e->s : "");
    exit(1);
}

/* ---- filling --------------------------------------------------------------------------------- */

static size_t spec_of(uint64_t seq, uint8_t out[256]) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__JobSpec__LabelsEntry entry = CHRONOS__V1__JOB_SPEC__LABELS_ENTRY__INIT;
    Chronos__V1__JobSpec__LabelsEntry *entries[] = {&entry};
    static char key[] = "db", value[] = "main", shell[] = "/usr/local/bin/backup --all --to /srv";

    entry.key = key;
    entry.value = value;
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL;
    spec.shell = shell;
    spec.labels = entries;
    spec.n_labels = seq % 100 == 0;
    return chronos__v1__job_spec__pack(&spec, out);
}

static bool failed(uint64_t seq) {
    return seq % 1000 == 7;
}

static void make_job(uint64_t seq, struct buf *out) {
    char queue[16], worker[16], schedule[16];
    uint8_t spec[256];
    struct record_job rec = {
        .spec = slice_of(spec, spec_of(seq, spec)),
        .state = failed(seq) ? STATE(FAILED) : STATE(COMPLETED),
        .attempt = 1,
        .max_attempts = 3,
        .fencing_token = 1,
        .created_at_ms = BASE_MS + (int64_t) seq,
        .started_at_ms = BASE_MS + (int64_t) seq,
        .finished_at_ms = BASE_MS + (int64_t) seq,
        .exit_code = failed(seq),
        .created_index = 1,
        .updated_index = 1,
    };

    rec.queue =
        slice_of(queue, (size_t) snprintf(queue, sizeof(queue), "queue%d", (int) (seq % 10)));
    rec.worker_id = slice_of(
        worker, (size_t) snprintf(worker, sizeof(worker), "worker%d", (int) (seq / 7 % 20)));
    if (seq % 2 == 0)
        rec.schedule = slice_of(schedule, (size_t) snprintf(schedule, sizeof(schedule), "nightly%d",
                                                            (int) (seq / 2 % 100)));
    must("encode", record_encode(&record_shape_job, &rec, out), NULL);
}

/* The head of an empty state. */
static void begin(struct kv *kv) {
    const struct fsm_output *out;
    struct errtext e = {0};
    struct fsm *f = NULL;

    must("open", fsm_open(kv, NULL, &f, &e), &e);
    if (fsm_applied_index(f) == 0)
        must("apply", fsm_apply(f, 1, 1, slice_of(NULL, 0), &out, &e), &e);
    must("write back", fsm_write_back(f), NULL);
    (void) fsm_free(f);
}

static void put_head(struct kv *kv, uint64_t next_seq, uint64_t done, uint64_t bad) {
    Chronos__Internal__V1__StateMeta *m;
    struct buf b = {.max = 1 << 20};
    struct kv_op op = {.key = slice_of("m", 1)};

    must("head", kv->ops->get(kv, op.key, &b), NULL);
    m = chronos__internal__v1__state_meta__unpack(NULL, b.len, b.data);
    ASSERT(m);
    m->next_job_seq = next_seq;
    m->jobs_by_state[STATE(COMPLETED)] += done;
    m->jobs_by_state[STATE(FAILED)] += bad;
    buf_clear(&b);
    must("head", buf_reserve(&b, chronos__internal__v1__state_meta__get_packed_size(m)), NULL);
    op.value = slice_of(b.data, chronos__internal__v1__state_meta__pack(m, b.data));
    must("head", kv->ops->write(kv, &op, 1), NULL);
    /* As an older release leaves it. */
    must("head", kv->ops->write(kv, &(struct kv_op){.key = slice_of("lx", 2), .del = true}, 1),
         NULL);
    chronos__internal__v1__state_meta__free_unpacked(m, NULL);
    buf_done(&b);
}

static void fill(struct kv *kv, uint64_t first, uint64_t count) {
    static uint8_t keys[BATCH][RECORD_JOB_KEY_BYTES];
    static struct buf values[BATCH];
    static struct kv_op ops[BATCH];
    uint64_t bad = 0;

    for (size_t i = 0; i < BATCH; i++)
        buf_init(&values[i], 1 << 20);
    for (uint64_t seq = first; seq < first + count;) {
        size_t n = 0;

        for (; n < BATCH && seq < first + count; n++, seq++) {
            make_job(seq, &values[n]);
            bad += failed(seq);
            ops[n] = (struct kv_op){.key = record_job_key(seq, keys[n]),
                                    .value = slice_of(values[n].data, values[n].len)};
        }
        must("write", kv->ops->write(kv, ops, n), NULL);
    }
    for (size_t i = 0; i < BATCH; i++)
        buf_done(&values[i]);
    put_head(kv, first + count, count - bad, bad);
}

/* ---- searching ------------------------------------------------------------------------------- */

static int each(void *arg, uint64_t seq, const struct record_job *rec) {
    uint64_t *left = arg;

    (void) seq;
    (void) rec;
    return --*left == 0;
}

static void search(struct fsm *f, const char *name, const struct fsm_query *q, bool ascending) {
    double wall[2], cpu[2];
    uint64_t left = PAGE;
    struct arena arena;
    unsigned calls = 0;

    arena_init(&arena, 1UL << 24);
    for (int i = 0; i < 2; i++) {
        uint64_t at = ascending ? 1 : fsm_next_seq(f);
        int r;

        left = PAGE;
        calls = 0;
        wall[i] = now_ms(CLOCK_MONOTONIC);
        cpu[i] = now_ms(CLOCK_THREAD_CPUTIME_ID);
        do {
            r = fsm_find_jobs(f, q, &at, ascending, &arena, each, &left);
            calls++;
        } while (r == FSM_FIND_MORE);
        must(name, r, NULL);
        wall[i] = now_ms(CLOCK_MONOTONIC) - wall[i];
        cpu[i] = now_ms(CLOCK_THREAD_CPUTIME_ID) - cpu[i];
    }
    (void) printf("%-34s %-4s %3" PRIu64
                  " jobs, %u slices: first %.1f ms (cpu %.1f), again %.1f ms "
                  "(cpu %.1f)\n",
                  name, ascending ? "up" : "down", PAGE - left, calls, wall[0], cpu[0], wall[1],
                  cpu[1]);
    arena_done(&arena);
}

static void search_all(struct fsm *f) {
    const struct fsm_label label = {"db", "main"}, none = {"db", "nowhere"};
    const unsigned bad = 1U << STATE(FAILED);
    const struct {
        const char *name;
        struct fsm_query q;
    } all[] = {
        {"failed", {.states = bad}},
        {"running", {.states = 1U << STATE(RUNNING)}},
        {"queue", {.queue = "queue3"}},
        {"failed in a queue", {.states = bad, .queue = "queue7"}},
        {"schedule", {.schedule = "nightly7"}},
        {"failed of a schedule (none)", {.states = bad, .schedule = "nightly7"}},
        {"worker", {.worker_id = "worker3"}},
        {"failed on a worker", {.states = bad, .worker_id = "worker3"}},
        {"label", {.labels = &label, .labels_count = 1}},
        {"label nobody has", {.labels = &none, .labels_count = 1}},
        {"label and queue (none)", {.queue = "queue3", .labels = &label, .labels_count = 1}},
        {"queue, schedule, worker (none)",
         {.queue = "queue3", .schedule = "nightly7", .worker_id = "worker3"}},
    };

    for (size_t i = 0; i < ARRAY_LEN(all); i++)
        for (int up = 0; up < 2; up++)
            search(f, all[i].name, &all[i].q, up);
}

int main(int argc, char **argv) {
    double longest = 0, begun, cpu;
    struct errtext e = {0};
    struct fsm *f = NULL;
    struct kv *kv = NULL;
    unsigned steps = 0;

    if (argc < 2)
        return 2;
    must("open", kv_rocks_open(argv[1], &kv, &e), &e);
    begin(kv);
    if (argc > 2) {
        must("open", fsm_open(kv, NULL, &f, &e), &e);
        begun = now_ms(CLOCK_MONOTONIC);
        fill(kv, fsm_next_seq(f), strtoull(argv[2], NULL, 10));
        (void) fsm_free(f);
        (void) printf("filled in %.0f s\n", (now_ms(CLOCK_MONOTONIC) - begun) / 1e3);
    }
    must("open", fsm_open(kv, NULL, &f, &e), &e);
    begun = now_ms(CLOCK_MONOTONIC);
    cpu = now_ms(CLOCK_THREAD_CPUTIME_ID);
    for (; !fsm_index_complete(f); steps++) {
        double step = now_ms(CLOCK_THREAD_CPUTIME_ID);

        must("index", fsm_index_step(f), NULL);
        step = now_ms(CLOCK_THREAD_CPUTIME_ID) - step;
        longest = step > longest ? step : longest;
    }
    (void) printf("%" PRIu64
                  " jobs; indexed in %u slices, %.1f s (cpu %.1f s, longest slice %.1f ms)\n",
                  fsm_next_seq(f) - 1, steps, (now_ms(CLOCK_MONOTONIC) - begun) / 1e3,
                  (now_ms(CLOCK_THREAD_CPUTIME_ID) - cpu) / 1e3, longest);
    must("flush", kv->ops->flush(kv), NULL);
    (void) printf("%.0f MiB on disk\n", (double) kv->ops->disk_bytes(kv) / 1048576.0);
    search_all(f);
    (void) fsm_free(f);
    kv->ops->close(kv);
    return 0;
}
