/* Removes finished jobs whose retention period has expired.
 *
 * The leader scans a few jobs at a time, with pauses, and proposes RemoveJobs. The final decision
 * is made when that entry is applied. To avoid rereading millions of jobs, job numbers are divided
 * into ranges, each with the earliest time at which one of its jobs can be removed. A job is thus
 * read when it first becomes old enough, and again whenever its range is due. A new leader starts
 * with a single range and splits it while scanning. It does not read the newest jobs, which are too
 * young to be removed. Thread: the loop. */
#include "core/controllers/duties.h"

#include "core/fsm/command.h"

#include <string.h>

#define RANGES_MAX 4096
#define RANGE_JOBS 1024 /* jobs per range at first; doubles each time RANGES_MAX is reached */
#define PAUSE_MS 20     /* pause between scans, which limits their CPU use */
#define LOOK_AGAIN_MS (3600 * 1000LL)
/* The interval between batches of removals while a count or size limit is exceeded. */
#define OVER_MS 1000

#define BODY(name) CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_##name

struct range {
    uint64_t first_seq; /* the range ends where the next one starts */
    int64_t due_ms;     /* cluster time at which to scan the range again */
};

struct retention {
    /* Sorted by first_seq. The first range starts at job 1, and the last has no upper bound. */
    struct range ranges[RANGES_MAX];
    size_t count; /* 0 before initialization */
    size_t range_jobs;
    /* Time of the next scan, or MONO_NEVER if there is nothing to do until a log entry is
     * applied. */
    struct mono next_at;

    /* The scan in progress, if `looking` is true. `at` is the index of the range being scanned. */
    bool looking;
    size_t at;
    uint64_t from_seq;
    size_t looked_at;
    int64_t due_ms;

    /* While a count or size limit is exceeded, ranges are scanned from the start, whether or not
     * they are due. If all remaining jobs must be kept, the scan is repeated after an hour. */
    size_t over_at;
    struct mono over_next_at;

    bool proposing;
    /* One job of the pending RemoveJobs proposal. It identifies the range that contains all of the
     * proposal's jobs. */
    uint64_t proposed_seq;
};

static struct retention *retention_of(const struct replica *r) {
    return replica_duty_state(r, &retention_duty);
}

static int begin(struct replica *r) {
    struct retention *t = retention_of(r);

    /* Keep `proposing` and the fields after it, because a proposal may still be in flight. */
    memset(t, 0, offsetof(struct retention, proposing));
    t->ranges[0] = (struct range){.first_seq = 1, .due_ms = INT64_MIN};
    t->count = 1;
    t->range_jobs = RANGE_JOBS;
    return 0;
}

/* Restarts the scan, for example after a leadership change. */
static void led(struct replica *r) {
    (void) begin(r);
    replica_want_turn(r);
}

static void applied(struct replica *r, const struct fsm_output *out) {
    struct retention *t = retention_of(r);

    if (!replica_is_leader(r))
        return;
    if (out->retention_changed || out->kind == BODY(STEP_CLOCK) ||
        out->kind == BODY(SET_FEATURE_LEVEL) || out->kind == BODY(SET_FIRST_LEVEL))
        led(r);
    else if (out->events_count > 0 && fsm_retention_is_over(replica_fsm(r)))
        t->next_at = mono_min(t->next_at, mono_add_ms(replica_turn_at(r), OVER_MS));
}

/* ---- ranges ---------------------------------------------------------------------------------- */

static uint64_t end_of(const struct retention *t, size_t i) {
    return i + 1 < t->count ? t->ranges[i + 1].first_seq : UINT64_MAX;
}

/* Halves the number of ranges by merging adjacent pairs. */
static void merge(struct retention *t) {
    ASSERT(t->count == RANGES_MAX);
    for (size_t i = 0; i < RANGES_MAX / 2; i++)
        t->ranges[i] =
            (struct range){.first_seq = t->ranges[2 * i].first_seq,
                           .due_ms = MIN(t->ranges[2 * i].due_ms, t->ranges[2 * i + 1].due_ms)};
    t->count = RANGES_MAX / 2;
    t->range_jobs *= 2;
}

/* Closes the last range, which has reached its maximum size, and starts a new one at @next_seq. */
static void split(struct retention *t, uint64_t next_seq) {
    t->ranges[t->at].due_ms = t->due_ms;
    if (t->count == RANGES_MAX)
        merge(t);
    t->ranges[t->count++] = (struct range){.first_seq = next_seq, .due_ms = INT64_MIN};
    t->looking = false;
}

static void finish(struct retention *t) {
    t->ranges[t->at].due_ms = t->due_ms;
    t->looking = false;
    if (t->looked_at > 0 || t->at == 0 || t->at + 1 == t->count)
        return;
    /* The range is empty, so merge it into the previous one. */
    memmove(t->ranges + t->at, t->ranges + t->at + 1,
            (t->count - t->at - 1) * sizeof(t->ranges[0]));
    t->count--;
    t->over_at -= t->over_at > t->at;
}

static bool start(struct retention *t, size_t i) {
    if (i >= t->count)
        return false;
    t->looking = true;
    t->at = i;
    t->from_seq = t->ranges[i].first_seq;
    t->looked_at = 0;
    t->due_ms = INT64_MAX;
    return true;
}

/* Starts scanning the first range that is due. If none is, returns false and stores the earliest
 * due time in *ret_ms. */
static bool pick_due(struct retention *t, int64_t now_ms, int64_t *ret_ms) {
    size_t i = 0;

    *ret_ms = INT64_MAX;
    for (; i < t->count && t->ranges[i].due_ms > now_ms; i++)
        *ret_ms = MIN(*ret_ms, t->ranges[i].due_ms);
    return start(t, i);
}

/* Starts scanning the next range, whether or not it is due, because a count or size limit is
 * exceeded. Returns false if all ranges have been scanned. */
static bool pick_over(struct replica *r) {
    struct retention *t = retention_of(r);

    if (start(t, t->over_at)) {
        t->over_at++;
        return true;
    }
    t->over_at = 0;
    t->over_next_at = mono_add_ms(replica_turn_at(r), LOOK_AGAIN_MS);
    return false;
}

/* ---- removing -------------------------------------------------------------------------------- */

/* Schedules another scan of the range of the last proposal, because some of its jobs were not
 * removed. */
static void look_again(struct retention *t, int64_t due_ms) {
    size_t i = 0;

    while (end_of(t, i) <= t->proposed_seq)
        i++;
    t->ranges[i].due_ms = MIN(t->ranges[i].due_ms, due_ms);
    if (t->looking && t->at == i)
        t->due_ms = MIN(t->due_ms, due_ms);
}

static void done(void *arg, const struct replica_proposed *res) {
    struct replica *r = arg;
    struct retention *t = retention_of(r);
    bool all = res->status == REPLICA_OK;

    for (size_t i = 0; all && i < res->output->results_count; i++)
        all = res->output->results[i].code == FSM_OK;
    t->proposing = false;
    if (!all && t->count > 0)
        look_again(t, replica_wall(r).ms + LOOK_AGAIN_MS);
    t->proposed_seq = 0;
    replica_want_turn(r);
}

static int propose(struct replica *r, const struct fsm_old_jobs *o) {
    Chronos__Internal__V1__LogCommand cmd = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__RemoveJobs body = CHRONOS__INTERNAL__V1__REMOVE_JOBS__INIT;
    Chronos__Internal__V1__RemoveJobsItem items[FSM_OLD_JOBS_MAX], *pointers[FSM_OLD_JOBS_MAX];
    struct bytes *command = NULL;
    int rc;

    for (size_t i = 0; i < o->count; i++) {
        chronos__internal__v1__remove_jobs_item__init(&items[i]);
        items[i].job_seq = o->seqs[i];
        pointers[i] = &items[i];
    }
    body.n_items = o->count;
    body.items = pointers;
    cmd.body_case = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_REMOVE_JOBS;
    cmd.remove_jobs = &body;
    rc = command_encode(&cmd, &command);
    return rc != 0 ? rc
                   : replica_propose(r, command, REPLICA_INTERNAL | REPLICA_OWN_TERM, MONO_NEVER,
                                     done, r);
}

/* Scans the next few jobs of the current range. Returns false if the store cannot be read or the
 * proposal fails; the caller retries later. */
static bool look(struct replica *r, int64_t now_ms) {
    struct retention *t = retention_of(r);
    struct fsm_old_jobs o;

    if (fsm_look_for_old(replica_fsm(r), t->from_seq, end_of(t, t->at), now_ms, &o) < 0)
        return false;
    if (o.count > 0 && propose(r, &o) != 0)
        return false;
    t->proposing = o.count > 0;
    t->proposed_seq = o.count > 0 ? o.seqs[0] : 0;
    t->looked_at += o.looked_at;
    t->due_ms = MIN(t->due_ms, o.due_ms);
    if (o.next_seq == 0 || o.next_seq >= end_of(t, t->at))
        finish(t);
    else if (t->at + 1 == t->count && t->looked_at >= t->range_jobs)
        split(t, o.next_seq);
    else
        t->from_seq = o.next_seq;
    return true;
}

static void turn(struct replica *r) {
    struct retention *t = retention_of(r);
    const struct fsm *f = replica_fsm(r);
    struct mono now = replica_turn_at(r);
    int64_t now_ms, due_ms = INT64_MAX;
    bool over;

    if (!replica_leads(r) || t->proposing || !mono_reached(now, t->next_at))
        return;
    if (fsm_feature_level(f) < 2 || !fsm_retention_is_on(f)) {
        t->next_at = MONO_NEVER;
        return;
    }
    t->next_at = mono_add_ms(now, PAUSE_MS);
    if (replica_wall_steps(r))
        return;
    now_ms = replica_wall(r).ms;
    over = fsm_retention_is_over(f) && mono_reached(now, t->over_next_at);
    if (t->looking || (over && pick_over(r)) || pick_due(t, now_ms, &due_ms)) {
        if (!look(r, now_ms))
            t->next_at = mono_add_ms(now, OVER_MS);
        return;
    }
    /* Limit the sleep, because the cluster time may change in the meantime. */
    t->next_at =
        mono_add_ms(now, due_ms < now_ms + LOOK_AGAIN_MS ? (uint64_t) MAX(due_ms - now_ms, PAUSE_MS)
                                                         : LOOK_AGAIN_MS);
}

static struct mono deadline(const struct replica *r) {
    const struct retention *t = retention_of(r);

    return replica_leads(r) && !t->proposing ? t->next_at : MONO_NEVER;
}

/* ---- status ---------------------------------------------------------------------------------- */

static bool status(struct replica *r, struct arena *a, Chronos__V1__GetClusterStatusResponse *s) {
    struct fsm_retention t;

    fsm_retention(replica_fsm(r), &t);
    s->retention = arena_alloc(a, sizeof(*s->retention));
    if (!s->retention)
        return false;
    chronos__v1__retention__init(s->retention);
    s->retention->ended_ms = t.ended_ms;
    s->retention->failed_ms = t.failed_ms;
    s->retention->runs_ms = t.runs_ms;
    s->retention->last_runs = t.last_runs;
    s->retention->max_jobs = t.max_jobs;
    s->retention->max_bytes = t.max_bytes;
    s->ended_bytes = t.bytes;
    s->jobs_removed = t.removed;
    return true;
}

const struct replica_duty retention_duty = {.state_bytes = sizeof(struct retention),
                                            .init = begin,
                                            .turn = turn,
                                            .deadline = deadline,
                                            .applied = applied,
                                            .led = led,
                                            .status = status};
