/* See sim_cron.h. */
#include "sim/fakes/sim_cron.h"

#include "core/controllers/workers/cron_report.h"
#include "lib/schedule/cron_entry.h"
#include "sim/checkers/checker_model.h"
#include "sim/models/schedule_model.h"

#include <stdlib.h>
#include <string.h>

#define DECISION(x) CHRONOS__V1__CRON_OUTCOME__CRON_OUTCOME_##x
#define OUTCOME(x) CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_##x
#define ENTRIES_MAX 8
#define RECORDS_MAX 32 /* further ticks are missed */
#define NAME_BYTES 16
#define LATE_S_MAX 3 /* a host that wakes up later misses the older ticks */

struct entry {
    uint64_t key, seq;
    char name[NAME_BYTES];
    struct rule rule;
    bool at_boot;
    bool by_host, wants_host; /* the cluster's view, and the host's */
    int64_t paused_until_ms;
    int64_t decided_s, assigned_s, reported_s; /* the highest ticks */
};

struct record {
    Chronos__V1__CronRun run; /* without `schedule` and `result` */
    char name[NAME_BYTES];
    Chronos__V1__AttemptReport result;
    uint64_t ends_at; /* 0 unless it is running */
    bool is_due, in_flight;
};

struct sim_cron {
    struct entry entries[ENTRIES_MAX];
    struct record records[RECORDS_MAX];
    size_t entries_count, records_count;
    int64_t skew_ms, cursor_s, last_id;
    uint64_t wake_at;
    bool states_are_due, kept_is_due, awaits_ack;
    bool backs_off; /* until the next second */
};

bool sim_cron_is_host(const struct sim_worker *wk) {
    return wk->world->cron_hosts && wk->tells_gone && strcmp(wk->id, SIM_CRON_HOST) == 0;
}

/* Returns NULL unless @wk starts entries. */
static struct sim_cron *cron_of(struct sim_worker *wk) {
    if (!sim_cron_is_host(wk))
        return NULL;
    if (!wk->cron)
        wk->cron = calloc(1, sizeof(*wk->cron));
    ASSERT(wk->cron);
    return wk->cron;
}

void sim_cron_free(struct sim_worker *wk) {
    free(TAKE_PTR(wk->cron));
}

static int64_t now_ms(const struct sim_worker *wk) {
    return sim_now_ms(wk->world) + wk->cron->skew_ms;
}

/* Returns the state of the worker's node if that accepts reports, or else NULL. */
static struct fsm *state_of(const struct sim_worker *wk) {
    const struct sim_node *n = &wk->world->nodes[wk->node];
    struct fsm *f = wk->welcomed && !wk->session_ended && n->up ? replica_fsm(n->replica) : NULL;
    const struct fsm_worker *k = f ? fsm_worker_find(f, wk->id) : NULL;

    return k && fsm_worker_starts_entries(f, k) ? f : NULL;
}

/* ---- the table ------------------------------------------------------------------------------- */

static struct entry *find_entry(struct sim_cron *c, uint64_t key) {
    for (struct entry *e = c->entries; e < c->entries + c->entries_count; e++)
        if (e->key == key)
            return e;
    return NULL;
}

/* Does the work of the mirror process. Now and then, an entry changes sides. */
static void read_table(struct sim_worker *wk) {
    struct entry table[ENTRIES_MAX];
    struct sim_cron *c = wk->cron;
    struct world *w = wk->world;
    struct fsm *f = state_of(wk);
    size_t count = 0;

    if (!f)
        return;
    arena_clear(&w->arena);
    for (const struct fsm_schedule *s = fsm_schedule_first(f); s; s = s->next) {
        const Chronos__V1__ScheduleSpec *spec = cron_report_entry(f, s->seq, &w->arena, NULL);
        const struct entry *old;
        struct entry *e;
        uint64_t key;

        if (!spec || !cron_entry_is_of(spec, wk->id))
            continue;
        ASSERT(count < ENTRIES_MAX);
        key = (uint64_t) cron_entry_times(spec) << 32 | (uint32_t) s->seq;
        old = find_entry(c, key);
        e = &table[count++];
        *e =
            old ? *old
                : (struct entry){.key = key, .seq = s->seq, .wants_host = rng_chance(&w->rng, 600)};
        (void) snprintf(e->name, sizeof(e->name), "%s", spec->name);
        (void) rule_read(spec, &e->rule);
        e->at_boot = s->boot_worker != 0;
        e->by_host = s->host != 0;
        e->wants_host = w->healing ? e->by_host : e->wants_host != rng_chance(&w->rng, 50);
        e->paused_until_ms = fsm_schedule_paused_until_ms(f, s, spec->job->queue, now_ms(wk));
    }
    memcpy(c->entries, table, count * sizeof(*table));
    c->entries_count = count;
    c->states_are_due = count > 0;
}

bool sim_cron_admits(struct sim_worker *wk, uint64_t seq, const Chronos__V1__Assignment *a) {
    struct sim_cron *c = cron_of(wk);
    const struct sim_node *n = &wk->world->nodes[wk->node];
    const struct fsm_job *j = c && n->up ? fsm_job_find(replica_fsm(n->replica), seq) : NULL;

    if (!j || !a->is_entry || a->is_extra)
        return true;
    read_table(wk);
    for (struct entry *e = c->entries; e < c->entries + c->entries_count; e++) {
        if (e->seq != j->schedule_seq)
            continue;
        if (a->tick_ms / 1000 <= e->decided_s)
            return false;
        e->assigned_s = MAX(e->assigned_s, a->tick_ms / 1000);
    }
    return true;
}

/* ---- ticks and runs -------------------------------------------------------------------------- */

static bool is_run(const struct record *r) {
    return r->run.outcome == DECISION(STARTED) || r->run.outcome == DECISION(BOOTED);
}

static Chronos__V1__CronOutcome draw_decision(struct world *w, const struct entry *e,
                                              int64_t tick_s) {
    if (e->paused_until_ms < 0 || tick_s * 1000 < e->paused_until_ms)
        return DECISION(PAUSED);
    if (rng_chance(&w->rng, 80))
        return rng_chance(&w->rng, 600) ? DECISION(HELD) : DECISION(DROPPED);
    return e->at_boot ? DECISION(BOOTED) : DECISION(STARTED);
}

static void decide(struct sim_worker *wk, struct entry *e, int64_t tick_s) {
    struct sim_cron *c = wk->cron;
    struct world *w = wk->world;
    /* While an entry changes sides, both decide its ticks. This host prolongs that time. */
    const bool starts = e->wants_host || e->by_host || (!w->healing && rng_chance(&w->rng, 900));
    struct record *r;

    if (!starts || tick_s <= e->assigned_s || c->records_count == RECORDS_MAX)
        return;
    r = &c->records[c->records_count++];
    *r = (struct record){.run = CHRONOS__V1__CRON_RUN__INIT,
                         .result = CHRONOS__V1__ATTEMPT_REPORT__INIT,
                         .is_due = true};
    memcpy(r->name, e->name, sizeof(r->name));
    r->run.entry = e->key;
    r->run.id = c->last_id = MAX(c->last_id + 1, now_ms(wk));
    r->run.tick_s = r->run.last_tick_s = tick_s;
    r->run.count = 1;
    r->run.outcome = draw_decision(w, e, tick_s);
    r->run.drained = r->run.outcome == DECISION(HELD) && rng_chance(&w->rng, 500);
    e->decided_s = MAX(e->decided_s, tick_s);
    /* A late report finds the job that the cluster has created for the tick. */
    if (!e->by_host && !e->at_boot && !w->healing && rng_chance(&w->rng, 700))
        c->backs_off = true;
    sim_trace(w, "worker %s: decides tick %lld of %s: outcome=%d id=%lld", wk->id,
              (long long) tick_s, e->name, (int) r->run.outcome, (long long) r->run.id);
    if (!is_run(r))
        return;
    r->ends_at = w->now_ns + sim_worker_draw_duration_ns(w);
    sim_worker_wake_in(wk, r->ends_at - w->now_ns);
}

static void finish(struct sim_worker *wk, struct record *r, Chronos__V1__AttemptOutcome outcome) {
    r->ends_at = 0;
    r->is_due = true;
    r->result.outcome = outcome;
    r->result.started = true;
    r->result.finished_at_ms = now_ms(wk);
    if (outcome != OUTCOME(FAILED))
        return;
    r->result.reason = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_EXIT_CODE;
    r->result.exit_code = (int32_t) sim_worker_exit_code(&wk->world->rng);
    r->result.skipped = rng_chance(&wk->world->rng, 200);
}

/* Ends the run of an @reboot entry as a drain or a crash does. A job that is cancelled in the same
 * way, but has not run, leaves the health of its schedule unchanged. */
static void stop(struct sim_worker *wk, struct record *r) {
    if (rng_chance(&wk->world->rng, 300)) { /* as release 0.6.0 reports it */
        finish(wk, r, OUTCOME(RELEASED));
        r->result.reason = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_INTERRUPTED;
        r->result.host_continues = rng_chance(&wk->world->rng, 300);
        return;
    }
    finish(wk, r, OUTCOME(CANCELLED));
    r->result.reason = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_START;
    r->result.started = false;
    r->result.stopped = rng_chance(&wk->world->rng, 800);
}

/* An @reboot entry often starts again, as after a drain. */
static void end_run(struct sim_worker *wk, struct record *r) {
    struct entry *e =
        r->run.outcome == DECISION(BOOTED) ? find_entry(wk->cron, r->run.entry) : NULL;
    struct world *w = wk->world;

    if (e && !w->healing && rng_chance(&w->rng, 500))
        stop(wk, r);
    else
        finish(wk, r,
               !w->healing && rng_chance(&w->rng, e ? 600 : 250) ? OUTCOME(FAILED)
                                                                 : OUTCOME(COMPLETED));
    if (e && !w->healing && rng_chance(&w->rng, 900))
        decide(wk, e, r->run.tick_s);
}

/* The clock usually steps by a few seconds, and rarely by more than the cluster allows for. */
static void step_clock(struct sim_worker *wk) {
    struct world *w = wk->world;

    if (w->healing)
        wk->cron->skew_ms = 0;
    else if (rng_chance(&w->rng, 100))
        wk->cron->skew_ms =
            rng_chance(&w->rng, 50) ? 400000 : (int64_t) rng_below(&w->rng, 6000) - 3000;
}

static void pass_seconds(struct sim_worker *wk) {
    struct sim_cron *c = wk->cron;
    int64_t now_s;

    c->backs_off = false;
    step_clock(wk);
    read_table(wk);
    now_s = now_ms(wk) / 1000;
    for (int64_t at = MAX(c->cursor_s, now_s - LATE_S_MAX) + 1; at <= now_s; at++)
        for (struct entry *e = c->entries; e < c->entries + c->entries_count; e++)
            if (rule_is_tick(&e->rule, at))
                decide(wk, e, at);
    /* A world has too few boots, so an @reboot entry also starts without one. */
    for (struct entry *e = c->entries; e < c->entries + c->entries_count; e++)
        if (e->at_boot && e->wants_host && !wk->world->healing && rng_chance(&wk->world->rng, 900))
            decide(wk, e, now_s);
    c->cursor_s = now_s;
}

void sim_cron_advance(struct sim_worker *wk) {
    struct sim_cron *c = cron_of(wk);
    struct world *w = wk->world;

    if (!c)
        return;
    for (struct record *r = c->records; r < c->records + c->records_count; r++)
        if (r->ends_at != 0 && r->ends_at <= w->now_ns)
            end_run(wk, r);
    if (!wk->stopping && now_ms(wk) / 1000 != c->cursor_s)
        pass_seconds(wk);
    if (c->entries_count + c->records_count == 0 || c->wake_at > w->now_ns)
        return;
    c->wake_at = w->now_ns + (uint64_t) (1000 - now_ms(wk) % 1000) * NS_PER_MS;
    sim_worker_wake_in(wk, c->wake_at - w->now_ns);
}

static bool runs_daemon(const struct sim_worker *wk, const struct fsm *f) {
    for (const struct sim_attempt *a = wk->attempts; a; a = a->next) {
        const struct fsm_job *j = a->ended || a->gone ? NULL : fsm_job_find(f, a->seq);
        const struct fsm_schedule *s =
            j && j->schedule_seq != 0 ? fsm_schedule_by_seq(f, j->schedule_seq) : NULL;

        if (s && s->boot_worker != 0)
            return true;
    }
    return false;
}

bool sim_cron_crashes(struct sim_worker *wk) {
    const struct fsm *f = cron_of(wk) && !wk->world->healing && !wk->stopping ? state_of(wk) : NULL;

    return f && runs_daemon(wk, f) && rng_chance(&wk->world->rng, 400);
}

/* Some records of running entries do not survive the boot. */
void sim_cron_boot(struct sim_worker *wk) {
    struct sim_cron *c = cron_of(wk);
    size_t kept = 0;

    if (!c)
        return;
    for (struct record *r = c->records; r < c->records + c->records_count; r++) {
        if (r->ends_at != 0 && rng_chance(&wk->world->rng, 300))
            continue;
        if (r->ends_at != 0 && r->run.outcome == DECISION(BOOTED))
            stop(wk, r);
        else if (r->ends_at != 0)
            finish(wk, r, OUTCOME(RELEASED));
        c->records[kept++] = *r;
    }
    c->records_count = kept;
    for (struct entry *e = c->entries; e < c->entries + c->entries_count; e++)
        if (e->at_boot)
            decide(wk, e, now_ms(wk) / 1000);
}

/* ---- reports --------------------------------------------------------------------------------- */

static Chronos__V1__CronRun *send_record(struct sim_worker *wk, struct record *r) {
    Chronos__V1__CronRun *run = sim_alloc(wk->world, sizeof(*run));
    const struct entry *e = find_entry(wk->cron, r->run.entry);

    if (e)
        memcpy(r->name, e->name, sizeof(r->name));
    *run = r->run;
    run->schedule = r->name;
    run->reported_s = e ? e->reported_s : 0;
    run->result = is_run(r) && r->ends_at == 0 ? &r->result : NULL;
    r->is_due = false;
    r->in_flight = true;
    r->run.resent = true;
    return run;
}

static Chronos__V1__CronEntryState *send_state(struct sim_worker *wk, struct entry *e) {
    Chronos__V1__CronEntryState *s = sim_new(wk->world, &chronos__v1__cron_entry_state__descriptor);

    s->schedule = e->name;
    s->entry = e->key;
    s->by_host = e->wants_host;
    s->until_s = wk->cron->cursor_s;
    s->paused_until_ms = e->paused_until_ms;
    s->reported_s = e->reported_s;
    return s;
}

Chronos__V1__WorkerCronReport *sim_cron_report(struct sim_worker *wk) {
    struct sim_cron *c = cron_of(wk);
    struct world *w = wk->world;
    Chronos__V1__WorkerCronReport *report;

    if (!c || c->awaits_ack || c->backs_off || wk->said_goodbye || !state_of(wk))
        return NULL;
    arena_clear(&w->arena);
    report = sim_new(w, &chronos__v1__worker_cron_report__descriptor);
    report->runs = sim_alloc(w, RECORDS_MAX * sizeof(void *));
    report->entries = sim_alloc(w, ENTRIES_MAX * sizeof(void *));
    report->kept_ids = sim_alloc(w, RECORDS_MAX * sizeof(int64_t));
    report->lists_kept = c->kept_is_due;
    for (struct record *r = c->records; r < c->records + c->records_count; r++) {
        if (r->is_due)
            report->runs[report->n_runs++] = send_record(wk, r);
        if (c->kept_is_due)
            report->kept_ids[report->n_kept_ids++] = r->run.id;
    }
    for (size_t i = 0; c->states_are_due && i < c->entries_count; i++)
        report->entries[report->n_entries++] = send_state(wk, &c->entries[i]);
    c->states_are_due = false;
    c->awaits_ack = report->n_runs + report->n_entries > 0 || report->lists_kept;
    return c->awaits_ack ? report : NULL;
}

bool sim_cron_is_settled(const struct sim_worker *wk) {
    for (size_t i = 0; wk->cron && sim_cron_is_host(wk) && i < wk->cron->records_count; i++)
        if (wk->cron->records[i].is_due || wk->cron->records[i].in_flight)
            return !state_of(wk);
    return true;
}

static bool is_unknown(const Chronos__V1__NodeCronAck *ack, uint32_t position) {
    for (size_t i = 0; i < ack->n_unknown_runs; i++)
        if (ack->unknown_runs[i] == position)
            return true;
    return false;
}

static void acknowledge(struct sim_worker *wk, const Chronos__V1__NodeCronAck *ack) {
    struct sim_cron *c = wk->cron;
    uint32_t position = 0;
    size_t kept = 0;

    for (struct record *r = c->records; r < c->records + c->records_count; r++) {
        struct entry *e = find_entry(c, r->run.entry);
        const bool is_settled = r->in_flight && position < ack->runs;

        if (is_settled && is_run(r) && !is_unknown(ack, position))
            checker_host_run_acknowledged(wk->world, r->run.id);
        if (is_settled && e)
            e->reported_s = MAX(e->reported_s, r->run.last_tick_s);
        position += r->in_flight;
        r->is_due = r->is_due || (r->in_flight && !is_settled);
        r->in_flight = false;
        if (r->is_due || r->ends_at != 0)
            c->records[kept++] = *r;
    }
    c->records_count = kept;
    c->awaits_ack = false;
    c->backs_off = !ack->complete && rng_chance(&wk->world->rng, 300);
    c->kept_is_due = c->kept_is_due && !ack->complete;
}

void sim_cron_receive(struct sim_worker *wk, const Chronos__V1__NodeMessage *m) {
#define IS(kind) (m->body_case == CHRONOS__V1__NODE_MESSAGE__BODY_##kind)
    struct sim_cron *c = cron_of(wk);
    uint64_t entry;
    int64_t id = 0;

    if (!c || !(IS(WELCOME) || IS(CRON_CHANGED) || IS(CRON_ACK) ||
                (IS(KILL) && cron_run_parse(m->kill->attempt->job_id, &entry, &id))))
        return;
    for (struct record *r = c->records; r < c->records + c->records_count; r++) {
        if (r->ends_at != 0 && r->run.id == id)
            finish(wk, r, OUTCOME(CANCELLED));
        r->is_due = r->is_due || IS(WELCOME);
        r->in_flight = r->in_flight && !IS(WELCOME);
    }
    c->awaits_ack = c->awaits_ack && !IS(WELCOME);
    c->kept_is_due = c->kept_is_due || IS(WELCOME);
    if (IS(CRON_ACK))
        acknowledge(wk, m->cron_ack);
    else if (!IS(KILL))
        read_table(wk);
    sim_worker_wake_in(wk, 0);
#undef IS
}
