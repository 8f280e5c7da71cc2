/* The records that a host has yet to report, and its reports. See host_cron.h.
 *
 * One report is in flight at a time. The states of the entries follow all records, because a state
 * makes the cluster record every earlier tick that it does not know. Such a tick counts as missed
 * only if it follows `reported_s`, because a restore or a full disk can lose the record of a run.
 */
#include "lib/host_cron/host_cron_internal.h"

#include "base/chain.h"
#include "lib/codec/pack.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#define TAILS_BYTES_MAX (16U << 20) /* above this sum, new results get short tails */
#define SHORT_TAIL_BYTES 1024UL
#define REPORT_BYTES (1U << 20)
/* The cluster recognizes a repeated run in the last 100 lines of its schedule's history. */
#define REPORT_RUNS_OF_ENTRY_MAX 32
#define RETRY_MS 500

/* ---- records --------------------------------------------------------------------------------- */

static void drop_result(struct host_cron *h, struct host_record *r) {
    ASSERT(!h || !r->run.result || h->tail_bytes >= r->run.result->output_tail.len);
    if (h && r->run.result)
        h->tail_bytes -= r->run.result->output_tail.len;
    if (r->run.result)
        chronos__v1__attempt_report__free_unpacked(TAKE_PTR(r->run.result), NULL);
}

/* Returns false if out of memory. */
static bool copy_result(struct host_cron *h, struct host_record *r,
                        const Chronos__V1__AttemptReport *result) {
    Chronos__V1__AttemptReport x = *result;
    _cleanup_(bytes_unrefp) struct bytes *packed = NULL;

    ASSERT(host_record_is_run(r) && !r->run.result);
    x.attempt = NULL;
    if (h->tail_bytes > TAILS_BYTES_MAX && x.output_tail.len > SHORT_TAIL_BYTES) {
        x.output_tail.data += x.output_tail.len - SHORT_TAIL_BYTES;
        x.output_tail.len = SHORT_TAIL_BYTES;
    }
    packed = pack_bytes(&x.base);
    if (packed)
        r->run.result = chronos__v1__attempt_report__unpack(NULL, packed->len, packed->data);
    h->tail_bytes += r->run.result ? x.output_tail.len : 0;
    return r->run.result;
}

static struct host_record *append(struct host_entry *e, const Chronos__V1__CronRun *run) {
    struct host_record *r = malloc(sizeof(*r));

    if (!r)
        return NULL;
    *r = (struct host_record){.run = *run, .entry = e, .is_due = true};
    r->run.base = (ProtobufCMessage) PROTOBUF_C_MESSAGE_INIT(&chronos__v1__cron_run__descriptor);
    r->run.schedule = e->schedule;
    r->run.result = NULL;
    CHAIN_APPEND(e->first, e->last, r);
    return r;
}

static void remove_record(struct host_cron *h, struct host_record *r) {
    ASSERT(!h || !r->in_flight);
    if (h)
        h->o.ops->forget(h->o.arg, &r->run);
    CHAIN_REMOVE_OF(r->entry->first, r->entry->last, r);
    drop_result(h, r);
    free(r);
}

void host_backlog_free(struct host_entry *e) {
    while (e->first)
        remove_record(NULL, e->first);
}

void host_backlog_discard(struct host_cron *h, struct host_entry *e) {
    while (e->first && !h->awaits_ack)
        remove_record(h, e->first);
}

static void store(struct host_cron *h, struct host_record *r) {
    h->has_news = r->is_due = true;
    h->o.ops->store(h->o.arg, &r->run);
}

/* Adds @tick_s to @r if that is a range of @outcome that has never been sent. */
static bool extend(struct host_cron *h, struct host_record *r, Chronos__V1__CronOutcome outcome,
                   bool drained, int64_t tick_s) {
    if (!r || host_record_is_run(r) || r->run.outcome != outcome || r->run.drained != drained ||
        r->run.resent || r->in_flight || tick_s <= r->run.last_tick_s)
        return false;
    r->run.last_tick_s = tick_s;
    r->run.count++;
    store(h, r);
    return true;
}

void host_backlog_add(struct host_cron *h, struct host_entry *e, const Chronos__V1__CronRun *run) {
    struct host_record *r =
        extend(h, e->last, run->outcome, run->drained, run->tick_s) ? NULL : append(e, run);

    ASSERT(run->entry == e->key && run->count == 1 && run->tick_s == e->decided_s);
    if (r)
        store(h, r);
}

/* Finishes a run that has left no result. A daemon is meant to run until its host goes down, and it
 * outlives a restore, after which the worker cannot find it. */
static void lose(struct host_cron *h, const Chronos__V1__CronRun *run) {
    Chronos__V1__AttemptReport lost = CHRONOS__V1__ATTEMPT_REPORT__INIT;
    char crashed[] = "the run ended without a result, as in a crash of its host";
    char restored[] = "its worker's directory was restored; the process may still be running";

    lost.message = h->o.is_restored ? restored : crashed;
    lost.started_at_ms = lost.finished_at_ms = run->id;
    if (run->outcome == OUTCOME(BOOTED) &&
        (h->claim.boot == HOST_BOOT_UNLISTED || h->o.is_restored)) {
        host_boot_cancel(&lost);
    } else {
        lost.outcome = CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_RELEASED;
        lost.started = true;
    }
    host_cron_finish(h, run->entry, run->id, &lost);
}

int host_cron_restore(struct host_cron *h, const Chronos__V1__CronRun *run, bool is_running) {
    struct host_entry *e = host_entry_get(h, run->entry);
    struct host_record *r = e ? append(e, run) : NULL;
    struct host_boot_item b = {.key = run->entry,
                               .tick_s = run->tick_s,
                               .token = (uint64_t) run->tick_s,
                               .state = BOOT_STARTED};

    ASSERT(h->table_state == TABLE_NONE);
    if (!r || (run->result && host_record_is_run(r) && !copy_result(h, r, run->result)))
        return -ENOMEM;
    if (run->schedule[0])
        (void) snprintf(e->schedule, sizeof(e->schedule), "%s", run->schedule);
    if (run->reported_s == 0) /* a full disk has left the run without a record */
        r->run.reported_s = h->inherited_s;
    r->run.resent = true;
    e->decided_s = run->last_tick_s;
    h->last_id = run->id;
    if (!is_running)
        lose(h, run);
    else if (run->outcome == OUTCOME(BOOTED) &&
             !host_cron_is_boot_run(h, cron_run_format(run->entry, run->id, b.job_id), b.token))
        return host_boot_add(h, b); /* release 0.6.0 has stored no list */
    return 0;
}

/* Replaces the oldest result of @e with a count if it has too many. */
static void limit_results(struct host_cron *h, struct host_entry *e) {
    struct host_record *oldest = NULL;
    size_t count = 0;

    for (struct host_record *r = e->last; r; r = r->prev) {
        count += r->run.result && !r->in_flight;
        oldest = r->run.result && !r->in_flight ? r : oldest;
    }
    if (count <= HOST_CRON_RESULTS_MAX)
        return;
    ASSERT(oldest && host_record_is_run(oldest));
    if (extend(h, oldest->prev, OUTCOME(DROPPED), /* drained= */ false, oldest->run.tick_s)) {
        remove_record(h, oldest);
        return;
    }
    drop_result(h, oldest);
    oldest->run.outcome = OUTCOME(DROPPED);
    store(h, oldest);
}

void host_cron_finish(struct host_cron *h, uint64_t entry, int64_t id,
                      const Chronos__V1__AttemptReport *result) {
    struct host_entry *e = u64map_get(&h->by_key, entry);
    struct host_record *r = e ? e->last : NULL;

    while (r && r->run.id != id)
        r = r->prev;
    if (!r || !host_record_is_run(r) || r->run.result)
        return;
    if (!copy_result(h, r, result) && !r->in_flight) {
        remove_record(h, r);
        h->has_news = h->kept_is_due = true; /* the cluster then records it as lost */
        return;
    }
    store(h, r);
    limit_results(h, e);
}

/* ---- reports --------------------------------------------------------------------------------- */

/* Ends the report in flight. Its records and states are due again, unless they were settled. */
static void end_report(struct host_cron *h, size_t runs_settled, bool is_complete) {
    ASSERT(runs_settled <= h->runs_count);
    for (size_t i = runs_settled; i < h->runs_count; i++) {
        ASSERT(h->runs[i]->in_flight);
        h->runs[i]->in_flight = false;
        h->runs[i]->is_due = true;
        h->runs[i]->run.resent = true;
    }
    for (size_t i = 0; !is_complete && i < h->entries_count; i++)
        h->entries[i].entry->state_is_due = true;
    h->kept_is_due = h->kept_is_due || (h->listed_kept && !is_complete);
    h->runs_count = h->entries_count = 0;
    h->awaits_ack = h->listed_kept = false;
    h->has_news = true;
}

/* The cluster may have been restored, so the unfinished runs and all states are sent again. */
void host_cron_connect(struct host_cron *h, bool accepts_reports) {
    end_report(h, 0, /* is_complete= */ false);
    h->accepts_reports = accepts_reports;
    h->kept_is_due = true;
    if (accepts_reports && h->table_state == TABLE_USABLE)
        host_cron_set_table_state(h, TABLE_STALE);
    for (struct host_entry *e = h->first; e; e = e->next) {
        e->state_is_due = true;
        for (struct host_record *r = e->first; r; r = r->next)
            r->is_due = true;
    }
}

/* Returns true if @ret has all records that are due. */
static bool add_runs(struct host_cron *h, Chronos__V1__WorkerCronReport *ret) {
    size_t bytes = 0;

    for (struct host_entry *e = h->first; e; e = e->next) {
        const size_t before = h->runs_count;

        for (struct host_record *r = e->schedule[0] ? e->first : NULL; r; r = r->next) {
            if (!r->is_due)
                continue;
            if (h->runs_count == HOST_CRON_REPORT_RUNS_MAX || bytes > REPORT_BYTES ||
                h->runs_count - before == REPORT_RUNS_OF_ENTRY_MAX)
                return false;
            ASSERT(!r->in_flight);
            r->is_due = false;
            r->in_flight = true;
            bytes += chronos__v1__cron_run__get_packed_size(&r->run);
            h->runs[h->runs_count++] = r;
            ret->runs[ret->n_runs++] = &r->run;
        }
    }
    return true;
}

static void add_states(struct host_cron *h, Chronos__V1__CronEntryState *states,
                       Chronos__V1__WorkerCronReport *ret) {
    for (struct host_entry *e = h->first; e && ret->n_entries < ARRAY_LEN(h->entries);
         e = e->next) {
        Chronos__V1__CronEntryState *s = &states[ret->n_entries];
        const struct host_boot_item *b = e->state_is_due ? host_boot_find(h, e) : NULL;
        /* The cluster would not start an @reboot entry that it gets back after the boot. */
        const bool by_host = e->wants_host || (b && b->state == BOOT_OWED);

        if (!e->state_is_due || !e->schedule[0] || !e->line || !e->line->start)
            continue;
        chronos__v1__cron_entry_state__init(s);
        s->schedule = e->schedule;
        s->entry = e->key;
        s->by_host = by_host;
        s->until_s = host_entry_cursor(h, e);
        s->paused_until_ms = e->line->start->paused_until_ms;
        s->reported_s = e->handled_s;
        e->state_is_due = false;
        e->has_taken = e->has_taken || by_host;
        h->entries[h->entries_count].entry = e;
        h->entries[h->entries_count++].by_host = by_host;
        ret->entries[ret->n_entries++] = s;
    }
}

static void add_kept(struct host_cron *h, struct arena *arena, Chronos__V1__WorkerCronReport *ret) {
    size_t count = 0;

    for (const struct host_entry *e = h->first; e; e = e->next)
        for (const struct host_record *r = e->first; r; r = r->next)
            count++;
    ret->kept_ids = arena_alloc(arena, (count + 1) * sizeof(*ret->kept_ids));
    for (const struct host_entry *e = h->first; e && ret->kept_ids; e = e->next)
        for (const struct host_record *r = e->first; r; r = r->next)
            ret->kept_ids[ret->n_kept_ids++] = r->run.id;
    h->listed_kept = ret->kept_ids;
    ret->lists_kept = h->listed_kept;
    h->kept_is_due = !h->listed_kept;
}

bool host_cron_report(struct host_cron *h, struct mono now, struct arena *arena,
                      Chronos__V1__WorkerCronReport *ret) {
    Chronos__V1__CronEntryState *states;

    if (!h->accepts_reports || !h->has_news || h->awaits_ack || !mono_reached(now, h->retry_at))
        return false;
    ASSERT(h->runs_count == 0 && h->entries_count == 0);
    chronos__v1__worker_cron_report__init(ret);
    ret->runs = arena_alloc(arena, ARRAY_LEN(h->runs) * sizeof(*ret->runs));
    ret->entries = arena_alloc(arena, ARRAY_LEN(h->entries) * sizeof(*ret->entries));
    states = arena_alloc(arena, ARRAY_LEN(h->entries) * sizeof(*states));
    if (!ret->runs || !ret->entries || !states)
        return false;
    if (add_runs(h, ret)) {
        add_states(h, states, ret);
        if (h->kept_is_due)
            add_kept(h, arena, ret);
    }
    h->has_news = false;
    h->awaits_ack = ret->n_runs + ret->n_entries > 0 || ret->lists_kept;
    return h->awaits_ack;
}

/* The schedule of @r does not exist. If its entry is in the table, the mirror creates a new one. */
static void orphan(struct host_record *r) {
    if (r->entry->line) {
        r->entry->schedule[0] = '\0';
        r->is_due = true;
    }
}

static void settle(struct host_cron *h, struct host_record *r) {
    ASSERT(r->in_flight);
    r->in_flight = false;
    r->run.resent = true;
    if (r->is_due) /* it has finished since it was sent, or it has no schedule */
        return;
    if (r->run.result || !host_record_is_run(r))
        remove_record(h, r);
}

void host_cron_acknowledge(struct host_cron *h, const Chronos__V1__NodeCronAck *ack,
                           struct mono now) {
    const size_t settled = MIN((size_t) ack->runs, h->runs_count);

    if (!h->awaits_ack)
        return;
    for (size_t i = 0; i < ack->n_unknown_runs; i++)
        if (ack->unknown_runs[i] < settled)
            orphan(h->runs[ack->unknown_runs[i]]);
    for (size_t i = 0; i < ack->n_unknown_entries; i++)
        if (ack->unknown_entries[i] < h->entries_count)
            h->entries[ack->unknown_entries[i]].entry->schedule[0] = '\0';
    for (size_t i = 0; i < settled; i++)
        settle(h, h->runs[i]);
    for (size_t i = 0; ack->complete && i < h->entries_count; i++)
        h->entries[i].entry->has_taken = h->entries[i].by_host;
    if (!ack->complete)
        h->retry_at = mono_add_ms(now, RETRY_MS);
    end_report(h, settled, ack->complete);
}

bool host_cron_is_reporting(const struct host_cron *h) {
    return h->accepts_reports && (h->has_news || h->awaits_ack);
}
