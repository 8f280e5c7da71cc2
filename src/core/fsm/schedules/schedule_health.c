/* Tracks the outcomes of a schedule's runs and derives its health.
 *
 * A schedule starts failing ("broken") when a run fails after all of its attempts, or when a due
 * run is overdue ("stalled"; see schedule_stall.c). It stops failing when a run completes.
 * Cancelled and skipped runs cause only a warning (schedule_backstop.c). Manual runs count like any
 * other. A manual retry is not a separate run: if it completes, the original run counts as
 * completed, as if it had never failed. Deleting a schedule deletes its health.
 *
 * A failed batch that a run has submitted without returning it counts like a further run that has
 * failed, and its reopening like a retry.
 *
 * A manual run with its own values is separate work. Its failure is reported on its own, and keeps
 * the schedule failing for as long as it is an open failure. Its success ends no other failure.
 *
 * Health is tracked from feature level 3 on; runs that finished earlier are unknown. Thread: the
 * loop. */
#include "core/fsm/schedules/schedule_internal.h"

#include "core/fsm/jobs/family_view.h"
#include "core/fsm/jobs/jobs_shared.h"
#include "core/fsm/store.h"

#include <errno.h>
#include <stdlib.h>

#define NUMBERS 12 /* varints per run in the record, without the optional one */
#define VARINT_BYTES_MAX 10
#define LEVEL 3
#define SKIPPED_BIT 64U /* these bits are stored with the deadline outcomes */
#define OWN_VALUES_BIT 128U
#define LATE_REPORT_BIT 256U /* one more varint follows, which is report_delay_ms */
#define WAITED_SHIFT 9       /* the bits above them hold waited_ms */

struct runs {
    struct fsm_run items[FSM_SCHEDULE_RUNS_MAX + 1]; /* oldest first */
    size_t count;
};

/* ---- record encoding ------------------------------------------------------------------------- */

/* Returns the count of the numbers of the run that starts at @n. */
static size_t numbers_of(const uint64_t n[NUMBERS]) {
    return n[11] & LATE_REPORT_BIT ? NUMBERS + 1 : NUMBERS;
}

static struct fsm_run run_of(const uint64_t *n) {
    return (struct fsm_run){
        .first_job = n[0],
        .jobs = (uint32_t) n[1],
        .bad = (uint32_t) n[2],
        .job_seq = n[0] + n[3],
        .tick_s = (int64_t) n[4],
        .state = (Chronos__V1__JobState) n[5],
        .reason = (Chronos__V1__FailureReason) n[6],
        .exit_code = (int32_t) n[7],
        .term_signal = (int32_t) n[8],
        .began_ms = n[10] > 0 ? (int64_t) (n[9] - (n[10] - 1)) : 0,
        .ended_ms = (int64_t) n[9],
        .waited_ms = (int64_t) (n[11] >> WAITED_SHIFT),
        .report_delay_ms = numbers_of(n) > NUMBERS ? (int64_t) n[NUMBERS] : 0,
        .promises = (unsigned) n[11] & (SKIPPED_BIT - 1),
        .own_values = n[11] & OWN_VALUES_BIT,
        .skipped = (n[11] & SKIPPED_BIT) && n[5] != S_COMPLETED,
        .guarded = (n[11] & SKIPPED_BIT) && n[5] == S_COMPLETED,
    };
}

static bool read_runs(struct slice packed, struct runs *ret) {
    struct wire_reader r = wire_reader_of(packed);
    uint64_t n[NUMBERS + 1];
    int rc;

    ret->count = 0;
    while ((rc = numbers_next(&r, n, NUMBERS)) == 0) {
        if (ret->count == FSM_SCHEDULE_RUNS_MAX || n[0] == 0 || n[1] == 0 || n[1] > UINT32_MAX ||
            n[2] > n[1] || n[5] < S_COMPLETED || n[5] > S_CANCELLED)
            return false;
        if (numbers_of(n) > NUMBERS &&
            (numbers_next(&r, n + NUMBERS, 1) != 0 || n[NUMBERS] >= n[10]))
            return false;
        ret->items[ret->count++] = run_of(n);
    }
    return rc == WIRE_END;
}

static int pack_runs(struct fsm *f, const struct runs *runs) {
    uint8_t *packed = arena_alloc(&f->arena, runs->count * (NUMBERS + 1) * VARINT_BYTES_MAX + 1);
    uint8_t *p = packed;

    if (!packed)
        return -ENOMEM;
    for (size_t i = 0; i < runs->count; i++) {
        const struct fsm_run *x = &runs->items[i];
        const uint64_t n[NUMBERS + 1] = {
            x->first_job,
            x->jobs,
            x->bad,
            x->job_seq - x->first_job,
            (uint64_t) x->tick_s,
            (uint64_t) x->state,
            (uint64_t) x->reason,
            (uint32_t) x->exit_code,
            (uint32_t) x->term_signal,
            (uint64_t) x->ended_ms,
            x->began_ms == 0 ? 0 : (uint64_t) (x->ended_ms - x->began_ms) + 1,
            x->promises | (x->skipped || x->guarded ? SKIPPED_BIT : 0) |
                (x->own_values ? OWN_VALUES_BIT : 0) |
                (x->report_delay_ms > 0 ? LATE_REPORT_BIT : 0) |
                (uint64_t) x->waited_ms << WAITED_SHIFT,
            (uint64_t) x->report_delay_ms,
        };

        for (size_t k = 0; k < numbers_of(n); k++)
            p = wire_put_varint(p, n[k]);
    }
    f->work->rec.runs = slice_of(packed, (size_t) (p - packed));
    return 0;
}

bool health_record_ok(const struct record_schedule *rec) {
    struct runs runs;

    return read_runs(rec->runs, &runs) && each_ended_ok(rec) &&
           rec->last_line.len <= FSM_SCHEDULE_LINE_BYTES_MAX && deadlines_record_ok(rec) &&
           rec->stall >= 0 && rec->stall <= (int32_t) HEALTH_REASON(CANNOT_FIRE) &&
           rec->report <= REPORT_SENT;
}

void health_view(struct fsm_schedule *s, const struct record_schedule *rec) {
    const unsigned broken = deadlines_broken(rec->promised);
    const struct health_facts facts = {
        .cannot_fire = rec->alarm.len > 0,
        .stall = (Chronos__V1__HealthReason) rec->stall,
        .failed = rec->consecutive_failures + rec->open_failures > 0,
        .late = fsm_deadline(broken, DEADLINE_START) || fsm_deadline(broken, DEADLINE_FINISH),
        .not_reported = rec->host_silent && !rec->paused,
        .no_success = backstop_is_reached(rec) && !rec->paused,
        .too_long = fsm_deadline(broken, DEADLINE_LENGTH),
        .missed = rec->missed > 0,
        .incomplete = rec->omits_workers && rec->on_each && !rec->paused,
    };

    s->stalled = rec->stall != 0;
    s->broken = (facts.failed || s->stalled) && !rec->retired;
    s->expecting = rec->expected_ms != 0;
    s->unreported = rec->report == REPORT_PENDING;
    s->late = broken != 0 && !rec->retired;
    s->health = rec->retired ? 0 : (uint8_t) health_reason(&facts);
}

int64_t health_longest_ms(const struct record_schedule *rec) {
    int64_t longest_ms = 0;
    struct runs runs;

    if (!read_runs(rec->runs, &runs))
        return 0;
    for (const struct fsm_run *x = runs.items; x < runs.items + runs.count; x++)
        if (x->state == S_COMPLETED && x->began_ms != 0 && !x->guarded)
            longest_ms = MAX(longest_ms, fsm_run_duration_ms(x) - x->waited_ms);
    return longest_ms;
}

static bool is_guarded(const struct fsm *f, const struct record_job *job) {
    return f->feature_level >= FSM_UNLIMITED_LEVEL &&
           fsm_job_is_guarded(job->state, job->spec, job->failure_message.len);
}

/* Updates longest_run_ms if the command of the stored @run has completed. A run from a lower
 * feature level does not prove that, because it does not record whether a guard has ended it. */
static void remember_longest(struct fsm *f, const struct fsm_run *run) {
    if (f->feature_level >= FSM_UNLIMITED_LEVEL && run->state == S_COMPLETED && !run->guarded)
        f->work->rec.longest_run_ms = MAX((int64_t) 1, health_longest_ms(&f->work->rec));
}

size_t health_cancelled_runs(const struct record_schedule *rec) {
    struct runs runs;
    size_t count = 0;

    if (!read_runs(rec->runs, &runs))
        return 0;
    while (count < runs.count && runs.items[runs.count - 1 - count].state == S_CANCELLED &&
           !runs.items[runs.count - 1 - count].skipped &&
           !fsm_run_is_rejected(&runs.items[runs.count - 1 - count]))
        count++;
    return count;
}

bool health_has_newer_success(const struct record_schedule *rec, uint64_t first_job) {
    struct runs runs;

    if (!read_runs(rec->runs, &runs))
        return false;
    for (const struct fsm_run *x = runs.items; x < runs.items + runs.count; x++)
        if (x->state == S_COMPLETED && x->first_job > first_job)
            return true;
    return false;
}

static int64_t success_ms(const struct fsm_run *runs, size_t count) {
    int64_t ms = 0;

    for (size_t i = 0; i < count; i++)
        if (runs[i].state == S_COMPLETED)
            ms = MAX(ms, runs[i].ended_ms);
    return ms;
}

int64_t health_stored_success_ms(const struct record_schedule *rec) {
    struct runs runs;

    return read_runs(rec->runs, &runs) ? success_ms(runs.items, runs.count) : 0;
}

int64_t fsm_schedule_last_success_ms(const Chronos__Internal__V1__ScheduleRecord *rec) {
    struct fsm_run runs[FSM_SCHEDULE_RUNS_MAX];
    const size_t count = fsm_schedule_runs(rec, runs);

    return rec->last_success_ms != 0 ? rec->last_success_ms : success_ms(runs, count);
}

int64_t health_usual_ms(const struct record_schedule *rec) {
    struct runs runs;

    return read_runs(rec->runs, &runs) ? fsm_schedule_usual_ms(runs.items, runs.count) : 0;
}

size_t fsm_schedule_runs(const Chronos__Internal__V1__ScheduleRecord *rec,
                         struct fsm_run ret[FSM_SCHEDULE_RUNS_MAX]) {
    size_t count = 0;

    for (size_t at = 0; count < FSM_SCHEDULE_RUNS_MAX && at + NUMBERS <= rec->n_runs &&
                        at + numbers_of(rec->runs + at) <= rec->n_runs;
         at += numbers_of(rec->runs + at))
        ret[count++] = run_of(rec->runs + at);
    return count;
}

static int by_size(const void *a, const void *b) {
    int64_t x = *(const int64_t *) a, y = *(const int64_t *) b;

    return (x > y) - (x < y);
}

int64_t fsm_schedule_usual_ms(const struct fsm_run *runs, size_t count) {
    int64_t took_ms[FSM_SCHEDULE_RUNS_MAX];
    size_t n = 0;

    ASSERT(count <= FSM_SCHEDULE_RUNS_MAX);
    for (size_t i = 0; i < count; i++)
        if (runs[i].state == S_COMPLETED && runs[i].began_ms != 0)
            took_ms[n++] = fsm_run_duration_ms(&runs[i]) - runs[i].waited_ms;
    if (n < FSM_SCHEDULE_RUNS_USUAL)
        return 0;
    qsort(took_ms, n, sizeof(took_ms[0]), by_size);
    return MAX(took_ms[n / 2], (int64_t) 1);
}

const struct u64map *fsm_schedules_unwell(const struct fsm *f) {
    return &f->schedule_set->unwell;
}

uint64_t fsm_schedules_with_health(const struct fsm *f, uint8_t health) {
    return f->schedule_set->health_counts[health];
}

const struct fsm_schedule *fsm_schedule_next_unwell(const struct fsm *f, size_t *pos) {
    const struct u64map_slot *x = u64map_next(&f->schedule_set->unwell, pos);

    return x ? x->value : NULL;
}

int fsm_schedule_next_trouble(struct fsm *f, size_t *pos, struct fsm_trouble *ret) {
    const struct u64map_slot *x = u64map_next(&f->schedule_set->troubled, pos);

    return x ? fsm_schedule_trouble(f, x->value, ret) : FSM_READ_NOT_FOUND;
}

int fsm_schedule_trouble(struct fsm *f, const struct fsm_schedule *s, struct fsm_trouble *ret) {
    uint8_t key[RECORD_SCHEDULE_KEY_BYTES];
    struct record_schedule rec;
    struct slice value;
    int r = store_read(f, record_schedule_key(s->seq, key), &value);

    if (r != 0 || record_decode(&record_shape_schedule, value, &rec, NULL) < 0 ||
        rec.name.len >= sizeof(ret->name) || rec.queue.len >= sizeof(ret->queue))
        return r < 0 ? r : ERR_CORRUPT;
    *ret = (struct fsm_trouble){
        .broken_since_ms = FSM_FAILING_SINCE_MS(&rec), .seq = s->seq, .late = s->late};
    if (rec.queue.len > 0)
        memcpy(ret->queue, rec.queue.data, rec.queue.len);
    memcpy(ret->name, rec.name.data, rec.name.len);
    return 0;
}

/* Returns true if @run counts among the consecutive failures. */
static bool counts_as_failure(const struct fsm_run *run) {
    return run->state == S_FAILED && !run->own_values;
}

/* Returns true if @run ends the consecutive failures. If a parameter has become required, no run
 * with the defaults can follow, so any success counts. */
static bool counts_as_success(const struct fsm *f, const struct fsm_run *run) {
    return run->state == S_COMPLETED && (!run->own_values || f->work->rec.params_required);
}

bool health_last_failed(const struct fsm *f, size_t skip, struct fsm_run *ret) {
    struct runs runs;

    if (!read_runs(f->work->rec.runs, &runs))
        return false;
    runs.count -= MIN(runs.count, skip);
    while (runs.count > 0 && !counts_as_failure(&runs.items[runs.count - 1]))
        runs.count--;
    if (runs.count > 0)
        *ret = runs.items[runs.count - 1];
    return runs.count > 0;
}

/* ---- changing the health --------------------------------------------------------------------- */

struct health_change health_unchanged(const struct fsm *f, enum health_kind kind) {
    const struct record_schedule *rec = &f->work->rec;

    return (struct health_change){.kind = kind,
                                  .failures = rec->consecutive_failures,
                                  .broken_since_ms = rec->broken_since_ms,
                                  .missed = rec->missed,
                                  .stall = (Chronos__V1__HealthReason) rec->stall};
}

int schedule_health_set(struct fsm *f, struct apply *a, const struct health_change *c) {
    struct record_schedule *rec = &f->work->rec;
    int r;

    ASSERT(f->work->view);
    ASSERT(f->feature_level >= LEVEL);
    ASSERT((c->failures > 0) == (c->broken_since_ms != 0));
    ASSERT(c->kind == HEALTH_STALL || c->kind == HEALTH_ACKNOWLEDGED ||
           (c->tick == NULL) != (c->run == NULL));
    if (rec->stall == 0 && c->stall != HEALTH_REASON(NONE))
        rec->stalled_since_ms = a->now_ms;
    r = notices_health(f, a, c);
    rec->stall = (int32_t) c->stall;
    rec->stalled_since_ms = rec->stall != 0 ? rec->stalled_since_ms : 0;
    rec->consecutive_failures = c->failures;
    rec->broken_since_ms = c->broken_since_ms;
    rec->missed = c->missed;
    return r;
}

/* ---- finished runs --------------------------------------------------------------------------- */

struct slice fsm_last_line(struct slice output) {
    size_t end = output.len, begin;

    while (end > 0 && output.data[end - 1] <= ' ')
        end--;
    for (begin = end; begin > 0; begin--)
        if (output.data[begin - 1] == '\n' || output.data[begin - 1] == '\r')
            break;
    if (begin == end)
        return (struct slice){0};
    output = slice_of(output.data + begin, end - begin);
    return slice_of(output.data, utf8_cut(output, FSM_SCHEDULE_LINE_BYTES_MAX));
}

struct slice fsm_run_line(int32_t reason, struct slice message, struct slice output) {
    const uint8_t *end;

    if ((reason != CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_ERROR &&
         reason != CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_MEMBERS &&
         reason != CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_CHILD) ||
        message.len == 0)
        return fsm_last_line(output);
    end = memchr(message.data, '\n', message.len);
    return fsm_last_line(end ? slice_of(message.data, (size_t) (end - message.data)) : message);
}

static int keep_line(struct fsm *f, const struct record_job *rec) {
    struct slice line = fsm_run_line(rec->failure_reason, rec->failure_message, rec->output_tail);
    void *copy = line.len > 0 ? arena_memdup(&f->arena, line.data, line.len) : NULL;

    if (line.len > 0 && !copy)
        return -ENOMEM;
    f->work->rec.last_line = slice_of(copy, line.len);
    return 0;
}

static void take_facts(struct fsm_run *run, const struct record_job *rec) {
    run->reason = (Chronos__V1__FailureReason) rec->failure_reason;
    run->exit_code = rec->exit_code;
    run->term_signal = rec->term_signal;
}

/* Copies the failure details and the last line of output from the job run->job_seq, which
 * determined the outcome of a run with several jobs. If that job has been removed, they stay
 * empty. */
static int read_failed(struct fsm *f, struct apply *a, struct fsm_run *run) {
    struct record_job rec;
    int r = jobs_read_ended(f, a, run->job_seq, &rec);

    if (r != 0)
        return r == STORE_NOT_FOUND ? keep_line(f, &(struct record_job){0}) : r;
    take_facts(run, &rec);
    return keep_line(f, &rec);
}

static int add_run(struct fsm *f, const struct fsm_run *run) {
    struct runs runs;

    if (!read_runs(f->work->rec.runs, &runs))
        return ERR_CORRUPT;
    runs.items[runs.count++] = *run;
    if (runs.count > FSM_SCHEDULE_RUNS_MAX)
        memmove(runs.items, runs.items + 1, --runs.count * sizeof(runs.items[0]));
    return pack_runs(f, &runs);
}

/* Returns the schedule's health after its newest run, @run, has finished. A run that omitted a busy
 * or failing worker (@is_partial) does not end a failure, because a busy one may be failing too. A
 * daemon never succeeds, so a run that its host has stopped (@is_stopped) ends one instead. */
static struct health_change change_by(const struct fsm *f, const struct fsm_run *run,
                                      bool is_partial, bool is_stopped) {
    struct health_change c = health_unchanged(f, HEALTH_ENDED);

    c.run = run;
    if (run->state == S_FAILED && run->own_values) {
        c.single_run = FSM_NOTICE_BROKEN;
    } else if (run->state == S_FAILED) {
        c.kind = HEALTH_FAILED;
        c.broken_since_ms = c.failures++ == 0 ? MAX(run->ended_ms, (int64_t) 1) : c.broken_since_ms;
    } else if (is_stopped || (counts_as_success(f, run) && !is_partial)) {
        c.kind = c.failures > 0 ? HEALTH_FIXED : HEALTH_ENDED;
        c.failures = c.missed = 0;
        c.broken_since_ms = 0;
    } else if (run->skipped && backstop_expects_no_success(&f->work->rec)) {
        c.missed = 0;
    }
    return c;
}

/* Returns true if the cancelled job @rec belongs to an @reboot entry, unless a user has stopped it.
 * All earlier runs of a daemon are cancelled too, and no success would ever end the warning.
 * Also returns true for a triggered run under REPLACE_WAITING, which the next trigger is meant to
 * cancel. Ticks that replace each other still count, because their approvals never expire. */
static bool is_routine_cancellation(const struct fsm *f, const struct record_job *rec) {
    if (rec->trigger != 0 && f->work->rec.overlap == (int32_t) OVERLAP(REPLACE_WAITING))
        return true;
    return f->feature_level >= FSM_LOST_BOOT_LEVEL && jobs_is_boot_run(f, rec) &&
           !(rec->cancel_requested && rec->attempt > 0);
}

static void set_report_delay(struct fsm_run *run, int64_t delay_ms) {
    run->report_delay_ms = run->began_ms == 0 ? 0 : MIN(delay_ms, run->ended_ms - run->began_ms);
}

/* Sets run->report_delay_ms. It is the delay of the job @last, which has finished the run, unless
 * another of the run's jobs has ended during that time. Returns 0 or a negative error. */
static int find_report_delay(struct fsm *f, struct apply *a, uint64_t last, int64_t delay_ms,
                             struct fsm_run *run) {
    for (uint64_t seq = run->first_job; delay_ms > 0 && seq < run->first_job + run->jobs; seq++) {
        struct record_job job;
        const int r = seq == last ? STORE_NOT_FOUND : jobs_read_ended(f, a, seq, &job);

        if (r < 0)
            return r;
        if (r == 0)
            delay_ms = MIN(delay_ms, run->ended_ms - job.finished_at_ms + job.report_delay_ms);
    }
    set_report_delay(run, MAX(delay_ms, (int64_t) 0));
    return 0;
}

/* Returns true if @x is the failure of a batch that the run with the first job @first has
 * submitted. Such a failure has the run's tick and a later job. */
static bool is_failed_batch(const struct fsm_run *x, uint64_t first, int64_t tick_s) {
    return x->state == S_FAILED && x->first_job > first && x->tick_s == tick_s &&
           x->began_ms == 0 &&
           (x->reason == CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_MEMBERS ||
            x->reason == CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_NOT_CLOSED);
}

static bool has_failed_batch(const struct fsm *f, uint64_t first, int64_t tick_s) {
    struct runs runs;

    if (f->feature_level < FSM_CHILDREN_LEVEL || !read_runs(f->work->rec.runs, &runs))
        return false;
    for (const struct fsm_run *x = runs.items; x < runs.items + runs.count; x++)
        if (is_failed_batch(x, first, tick_s))
            return true;
    return false;
}

/* A batch can fail before its handler has returned it. If @run then fails too, this removes the
 * batch from the stored runs, so that the failure counts once. */
static int drop_returned_batch(struct fsm *f, const struct fsm_run *run, bool *ret_is_dropped) {
    struct record_job batch;
    struct runs runs;
    int r;

    if (f->feature_level < FSM_CHILDREN_LEVEL || run->state != S_FAILED || run->own_values ||
        f->work->rec.consecutive_failures == 0 || !read_runs(f->work->rec.runs, &runs) ||
        runs.count == 0 || !is_failed_batch(&runs.items[--runs.count], run->first_job, run->tick_s))
        return 0;
    r = jobs_peek(f, runs.items[runs.count].first_job, &batch);
    *ret_is_dropped = r == 0 && fsm_family_of(&batch).is_returned;
    return *ret_is_dropped ? pack_runs(f, &runs) : MIN(r, 0);
}

int health_run_ended(struct fsm *f, struct apply *a, const struct record_job *rec,
                     struct run_end *end) {
    struct fsm_run run = {
        .first_job = end->first,
        .jobs = (uint32_t) end->count,
        .bad = (uint32_t) end->bad,
        .job_seq = end->failed > 0 ? end->failed : end->job_seq,
        .tick_s = rec->tick_s,
        .state = end->bad == 0     ? S_COMPLETED
                 : end->failed > 0 ? S_FAILED
                                   : S_CANCELLED,
        .began_ms = end->began_ms == 0 ? 0 : MIN(end->began_ms + f->clock_steps_ms, end->ended_ms),
        .ended_ms = end->ended_ms,
        .promises = end->promises,
        .skipped = end->skipped,
        .guarded = end->count == 1 && is_guarded(f, rec),
        .own_values = rec->own_values,
    };
    struct fsm_run failed;
    struct health_change c;
    const int64_t delay_ms = rec->report_delay_ms;
    const bool is_stopped = run.state == S_CANCELLED && rec->host_stopped;
    bool is_partial = false, is_counted = false, is_blocked = false;
    int r;

    if (f->feature_level < LEVEL)
        return 0;
    if (run.job_seq == end->last) {
        take_facts(&run, rec);
        r = keep_line(f, rec);
    } else {
        r = read_failed(f, a, &run);
    }
    if (r == 0)
        r = find_report_delay(f, a, end->last, delay_ms, &run);
    if (r == 0)
        r = schedule_approval_waited(f, a, &run);
    if (r == 0 && (r = drop_returned_batch(f, &run, &is_counted)) == 0)
        r = add_run(f, &run);
    if (r == 0 && (run.skipped || run.guarded))
        r = backstop_find_hanging_run(f, a, &is_blocked);
    if (r == 0 && f->work->rec.on_each && f->work->rec.consecutive_failures > 0) {
        r = history_skipped_workers(f, a, end->first, &is_partial);
        is_partial = is_partial || f->work->rec.failing_workers.len > 0;
    }
    if (r == 0 && f->work->rec.consecutive_failures > 0 && !is_partial)
        is_partial = has_failed_batch(f, run.first_job, run.tick_s);
    c = is_counted ? health_unchanged(f, HEALTH_ENDED) : change_by(f, &run, is_partial, is_stopped);
    c.run = &run;
    c.at_ms = run.ended_ms;
    c.before_ms = health_last_failed(f, /* skip= */ 1, &failed) ? failed.ended_ms : 0;
    c.stall = stall_run_ended(f, a, &run, /* is_retry= */ false);
    if (run.state == S_COMPLETED && run.own_values && rec->tick_reason == (int32_t) REASON(RERUN) &&
        c.kind != HEALTH_FIXED && f->work->rec.stall == 0)
        c.single_run = FSM_NOTICE_FIXED;
    remember_longest(f, &run);
    if (run.state == S_COMPLETED && !is_blocked)
        backstop_run_completed(f, run.ended_ms);
    if (is_stopped) /* the host reports an entry that does not start */
        f->work->rec.unsuccessful_ticks = 0;
    if (r == 0)
        r = schedule_health_set(f, a, &c);
    end->rejected = fsm_run_is_rejected(&run);
    if (end->rejected && !backstop_is_reached(&f->work->rec)) /* the workflow works as intended */
        f->work->rec.unsuccessful_ticks = 0;
    if (r == 0 && (run.skipped || is_blocked))
        return backstop_run_skipped(f, a, run.ended_ms, is_blocked);
    return r == 0 && run.state == S_CANCELLED && !is_stopped && !is_routine_cancellation(f, rec)
               ? backstop_run_cancelled(f, a)
               : r;
}

/* ---- manual retries -------------------------------------------------------------------------- */

/* Returns the index of the run that contains the job @seq, or SIZE_MAX if it is no longer
 * stored. */
static size_t find_run(const struct runs *runs, uint64_t seq) {
    size_t i = runs->count;

    while (i > 0 && seq - runs->items[i - 1].first_job >= runs->items[i - 1].jobs)
        i--;
    return i > 0 ? i - 1 : SIZE_MAX;
}

/* Counts the failed runs since the last success. The run at @from must count as a success. */
static void count_failures(const struct fsm *f, const struct runs *runs, size_t from,
                           struct health_change *c) {
    c->missed = from + 1 == runs->count ? 0 : c->missed;
    for (size_t i = from; i < runs->count; i++) {
        if (counts_as_success(f, &runs->items[i])) {
            c->failures = 0;
            c->broken_since_ms = 0;
        } else if (counts_as_failure(&runs->items[i]) && c->failures++ == 0) {
            c->broken_since_ms = MAX(runs->items[i].ended_ms, (int64_t) 1);
        }
    }
}

/* Marks the run at @at as completed by the retry @seq. */
static int mend(struct fsm *f, struct apply *a, struct runs *runs, size_t at, uint64_t seq,
                const struct record_job *rec) {
    struct record_schedule *s = &f->work->rec;
    struct fsm_run *run = &runs->items[at];
    struct health_change c = health_unchanged(f, HEALTH_ENDED);
    int r = 0;

    c.run = run;
    run->state = S_COMPLETED;
    run->skipped = false;
    run->guarded = run->jobs == 1 && is_guarded(f, rec);
    run->job_seq = seq;
    run->began_ms = rec->began_ms == 0 ? 0 : MIN(rec->began_ms + f->clock_steps_ms, a->now_ms);
    run->ended_ms = a->now_ms;
    set_report_delay(run, rec->report_delay_ms);
    take_facts(run, rec);
    backstop_run_completed(f, a->now_ms);
    if (at + 1 == runs->count)
        r = keep_line(f, rec);
    if (counts_as_success(f, run))
        count_failures(f, runs, at, &c);
    /* The stored runs include the failures that have been acknowledged. */
    if ((c.failures == 0 && s->failing_workers.len > 0) ||
        (f->feature_level >= FSM_TICK_TOOLS_LEVEL && c.failures > s->consecutive_failures)) {
        c.failures = s->consecutive_failures;
        c.broken_since_ms = s->broken_since_ms;
    }
    c.stall = stall_run_ended(f, a, run, /* is_retry= */ true);
    if (s->consecutive_failures > 0 && c.failures == 0)
        c.kind = HEALTH_FIXED;
    if (r == 0)
        r = pack_runs(f, runs);
    remember_longest(f, run);
    return r < 0 ? r : schedule_health_set(f, a, &c);
}

int health_retry_completed(struct fsm *f, struct apply *a, const struct record_job *rec,
                           uint64_t job_seq, bool *ret_run_completed) {
    const struct record_schedule *s = &f->work->rec;
    struct runs runs;
    size_t at;

    *ret_run_completed = false;
    if (!read_runs(s->runs, &runs))
        return ERR_CORRUPT;
    if (each_is_open(s, rec->again_job))
        return each_mended(f, rec->again_job);
    at = find_run(&runs, rec->again_job);
    /* If the run is no longer stored, it is too old to affect the health. It counts as completed
     * only if the schedule has one job per run, because the outcomes of other jobs are unknown. */
    if (at == SIZE_MAX) {
        *ret_run_completed = !s->on_each;
        return 0;
    }
    if (runs.items[at].bad == 0)
        return 0;
    *ret_run_completed = --runs.items[at].bad == 0;
    return *ret_run_completed ? mend(f, a, &runs, at, job_seq, rec) : pack_runs(f, &runs);
}

Chronos__V1__JobState health_run_state(const struct record_schedule *rec, uint64_t job_seq) {
    struct runs runs;
    size_t at = read_runs(rec->runs, &runs) ? find_run(&runs, job_seq) : SIZE_MAX;

    return at == SIZE_MAX ? S_NONE : runs.items[at].state;
}

int health_report_retry(struct fsm *f, struct apply *a, const struct record_job *rec,
                        uint64_t job_seq) {
    struct fsm_run run = {
        .job_seq = job_seq, .tick_s = rec->tick_s, .state = (Chronos__V1__JobState) rec->state};
    struct health_change c = health_unchanged(f, HEALTH_RETRIED);

    if (!rec->own_values && (f->feature_level < FSM_RUNS_LEVEL || run.state != S_FAILED ||
                             health_run_state(&f->work->rec, rec->again_job) != S_CANCELLED))
        return 0;
    health_open_failure(f, rec);
    take_facts(&run, rec);
    c.run = &run;
    c.single_run = run.state == S_FAILED ? FSM_NOTICE_BROKEN : FSM_NOTICE_FIXED;
    return notices_health(f, a, &c);
}

/* ---- batches that a run has submitted -------------------------------------------------------- */

int schedules_batch_failed(struct fsm *f, struct apply *a, uint64_t schedule, int64_t tick_s,
                           uint64_t batch) {
    struct fsm_run failed, run = {.first_job = batch,
                                  .jobs = 1,
                                  .bad = 1,
                                  .job_seq = batch,
                                  .tick_s = tick_s,
                                  .state = S_FAILED,
                                  .ended_ms = a->now_ms};
    struct health_change c;
    int r = schedule_load_any(f, a, schedule);

    if (r != 0 || (r = read_failed(f, a, &run)) != 0 || (r = add_run(f, &run)) != 0)
        return MIN(r, 0);
    c = change_by(f, &run, /* is_partial= */ false, /* is_stopped= */ false);
    c.at_ms = run.ended_ms;
    c.before_ms = health_last_failed(f, /* skip= */ 1, &failed) ? failed.ended_ms : 0;
    r = schedule_health_set(f, a, &c);
    return r < 0 ? r : schedule_store(f, a, FSM_SCHEDULE_STATE);
}

int schedules_batch_repaired(struct fsm *f, struct apply *a, uint64_t schedule, uint64_t batch,
                             uint64_t retry) {
    bool is_completed;
    int r = schedule_load_any(f, a, schedule);

    if (r != 0)
        return MIN(r, 0);
    r = health_retry_completed(f, a, &(struct record_job){.again_job = batch}, retry,
                               &is_completed);
    return r < 0 ? r : schedule_store(f, a, FSM_SCHEDULE_STATE);
}

/* ---- runs with their own values -------------------------------------------------------------- */

void health_open_failure(struct fsm *f, const struct record_job *rec) {
    if (rec->own_values && record_is_open_failure(rec) && f->work->rec.open_failures++ == 0)
        f->work->rec.open_failures_since_ms = MAX(rec->finished_at_ms, (int64_t) 1);
}

int health_report_closed(struct fsm *f, struct apply *a) {
    const struct health_change c = health_unchanged(f, HEALTH_RETRIED);

    if (f->feature_level < FSM_VERDICT_LEVEL || f->work->rec.open_failures > 0)
        return 0;
    f->work->rec.recovery_due = true;
    return notices_health(f, a, &c);
}

int schedules_close_failure(struct fsm *f, struct apply *a, const struct record_job *rec,
                            bool by_newer_job) {
    int r = rec->own_values && record_is_open_failure(rec)
                ? schedule_load_any(f, a, record_job_schedule(rec))
                : 1;

    if (r != 0)
        return MIN(r, 0);
    ASSERT(f->work->rec.open_failures > 0);
    if (--f->work->rec.open_failures == 0)
        f->work->rec.open_failures_since_ms = 0;
    r = by_newer_job ? 0 : health_report_closed(f, a);
    return r < 0 ? r : schedule_store(f, a, FSM_SCHEDULE_STATE);
}

/* ---- ticks that did not run ------------------------------------------------------------------ */

bool health_is_missed(int32_t reason) {
    return reason == (int32_t) REASON(WINDOW) || reason == (int32_t) REASON(MISSED) ||
           reason == (int32_t) REASON(CAP) || reason == (int32_t) REASON(HELD);
}

static int set_missed(struct fsm *f, struct apply *a, enum health_kind kind,
                      const struct outcome *o, uint64_t missed) {
    struct health_change c = health_unchanged(f, kind);

    c.tick = o;
    c.missed = missed;
    return schedule_health_set(f, a, &c);
}

/* Skipping a tick because the previous run is still unfinished is normally intended. Such a tick
 * counts as missed only if the schedule has a start or finish deadline. */
int health_not_run(struct fsm *f, struct apply *a, const struct outcome *o) {
    if (o->fired)
        return each_run_started(f, a, o);
    if (f->feature_level < LEVEL || (!health_is_missed(o->reason) && deadlines_not_run(f, o) == 0))
        return 0;
    return set_missed(f, a, HEALTH_MISSED, o, f->work->rec.missed + o->count);
}

/* Returns true if health_not_run() has counted the ticks of @line. A buffered tick keeps the
 * deadlines that it missed while it waited, even if it was then dropped on purpose. Below
 * FSM_MISSED_LEVEL, such a tick is regarded as counted. */
static bool was_counted(const struct fsm *f, const struct record_tick *line) {
    /* After a restore, the cause has the reason that was counted; see history_reason(). */
    const bool is_unrecorded = line->reason == (int32_t) REASON(UNRECORDED);
    const bool is_overlap =
        (is_unrecorded || line->reason == (int32_t) REASON(OVERLAP)) && !line->awaited_approval;

    return health_is_missed(is_unrecorded ? line->cause : line->reason) ||
           (line->promises != 0 && (is_overlap || f->feature_level < FSM_MISSED_LEVEL));
}

int health_withdraw(struct fsm *f, struct apply *a, const struct record_tick *line,
                    const struct outcome *o) {
    uint64_t missed = f->work->rec.missed;
    int r;

    if (missed == 0 || !was_counted(f, line))
        return 0;
    r = set_missed(f, a, HEALTH_WITHDRAWN, o, missed - MIN(missed, o->count));
    return r < 0 ? r : stall_ticks_withdrawn(f, a);
}
