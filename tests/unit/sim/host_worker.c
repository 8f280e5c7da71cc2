/* The worker of the simulated host. See host_world.h. */
#include "unit/sim/host_world.h"

#include "core/controllers/workers/cron_report.h"
#include "lib/schedule/cron_entry.h"

const struct sim_entry sim_entries[ENTRIES] = {
    {"wild", "* * * * *", 1},  {"fixed", "0-59/2 0-23 * * *", 2}, {"flaky", "* * * * *", 1},
    {"moved", "* * * * *", 1}, {"remote", "* * * * *", 1},        {"boot", "@reboot", 0},
    {"daemon", "@reboot", 0},  {"boot-remote", "@reboot", 0}};
struct host_world hw;

static struct mono steady(void) {
    return (struct mono){.ns = hw.nodes.now_ns};
}

static void *copy(const ProtobufCMessage *m) {
    uint8_t *packed = arena_alloc(&hw.arena, protobuf_c_message_get_packed_size(m) + 1);

    return protobuf_c_message_unpack(m->descriptor, arena_pb(&hw.arena),
                                     protobuf_c_message_pack(m, packed), packed);
}

static int entry_of(const char *name) {
    int e = 0;

    while (strcmp(sim_entries[e].name, name) != 0)
        e++;
    return e;
}

/* ---- effects --------------------------------------------------------------------------------- */

static void op_claim(_unused_ void *arg, const struct host_claim *claim, bool sync) {
    hw.run_claim = hw.disk.claim = *claim;
    if (claim->items_count > 0)
        hw.run_claim.items =
            arena_memdup(&hw.arena, claim->items, claim->items_count * sizeof(*claim->items));
    hw.disk.claim.items_count = 0;
    hw.synced_claim = sync ? hw.disk.claim : hw.synced_claim;
}

static void op_describe(_unused_ void *arg, struct host_facts *io) {
    io->is_held = hw.held_ms != 0;
    io->released_ms = hw.released_ms;
    io->is_drained = hw.is_drained;
}

static void op_start(_unused_ void *arg, const Chronos__Internal__V1__HostEntry *entry,
                     const Chronos__V1__CronRun *run) {
    const bool is_long = rng_chance(&hw.rng, 300) && world_ms() < FAULTS_MINUTES * 60000LL;
    const int e = entry_of(entry->spec->name);

    assert_true(hw.runs_count < RUNS_MAX);
    oracle_start(e, run->tick_s, /* is_retry= */ false);
    hw.runs[hw.runs_count++] = (struct run){
        .entry = e,
        .key = run->entry,
        .id = run->id,
        .tick_s = run->tick_s,
        .state = e == FLAKY && rng_chance(&hw.rng, 500) ? S(FAILED) : S(COMPLETED),
        .end_ms = e == DAEMON
                      ? FOREVER
                      : world_ms() + (int64_t) rng_range(&hw.rng, 1, is_long ? 150000 : 2000)};
}

static size_t find_stored(int64_t id) {
    size_t i = 0;

    while (i < hw.disk.runs_count && hw.disk.runs[i]->id != id)
        i++;
    return i;
}

static void op_store(_unused_ void *arg, const Chronos__V1__CronRun *run) {
    const size_t i = find_stored(run->id);

    hw.disk.runs[i] = copy(&run->base);
    hw.disk.runs_count += i == hw.disk.runs_count;
}

/* A removal is not synced, so some records return after a restart. */
static void op_forget(_unused_ void *arg, const Chronos__V1__CronRun *run) {
    struct host_disk *d = &hw.disk;
    const size_t at = find_stored(run->id);

    for (size_t i = 0; i < hw.runs_count; i++)
        hw.runs[i].is_settled |= hw.runs[i].id == run->id;
    if (at < d->runs_count && rng_chance(&hw.rng, 900))
        memmove(d->runs + at, d->runs + at + 1, (--d->runs_count - at) * sizeof(*d->runs));
}

/* Finishes the runs whose time is over. If @stops is true, it stops the others. */
static void finish_runs(bool stops) {
    for (struct run *r = hw.runs; r < hw.runs + hw.runs_count; r++) {
        Chronos__V1__AttemptReport result = CHRONOS__V1__ATTEMPT_REPORT__INIT;
        char name[CRON_RUN_NAME_BYTES];

        if (r->end_ms == 0 || (world_ms() < r->end_ms && !stops))
            continue;
        result.outcome = r->state == S(FAILED) ? O(FAILED) : O(COMPLETED);
        result.reason = r->state == S(FAILED) ? FAILURE_REASON(EXIT_CODE) : 0;
        result.started = true;
        result.started_at_ms = r->id;
        result.finished_at_ms = host_wall().ms;
        if (world_ms() < r->end_ms) {
            result.outcome = O(RELEASED);
            result.reason = FAILURE_REASON(INTERRUPTED);
            r->state = r->entry >= BOOT ? S(CANCELLED) : S(FAILED);
            oracle_interrupted(r->entry);
            host_cron_interrupt(hw.cron, cron_run_format(r->key, r->id, name), (uint64_t) r->tick_s,
                                /* host_stops= */ false, &result);
        } else if (r->state == S(FAILED) && !r->may_be_unrecorded) {
            oracle_failed(r->entry, r->tick_s);
        }
        r->end_ms = 0;
        host_cron_finish(hw.cron, r->key, r->id, &result);
    }
}

static bool is_running(int64_t id) {
    for (size_t i = 0; i < hw.runs_count; i++)
        if (hw.runs[i].id == id)
            return hw.runs[i].end_ms != 0;
    return false;
}

/* ---- the mirror ------------------------------------------------------------------------------ */

void host_worker_publish(void) {
    Chronos__Internal__V1__HostTable *table;

    if (!hw.cron || !hw.disk.schedules)
        return;
    if (!hw.cron_runs && hw.cron_ran_ms == FOREVER)
        hw.cron_ran_ms = host_wall().ms;
    table = copy(&hw.disk.schedules->base);
    table->cron_ran_ms = hw.cron_runs ? -1 : hw.cron_ran_ms;
    table->n_entries = 0;
    for (int e = 0; e < ENTRIES && !hw.cron_runs; e++) {
        table->entries[e]->key += (uint64_t) hw.lines[e].version * ENTRIES;
        table->entries[e]->edited_ms = hw.lines[e].edited_ms;
        if (hw.lines[e].is_present)
            table->entries[table->n_entries++] = table->entries[e];
    }
    assert_int_equal(host_cron_set_table(hw.cron, table, host_wall()), 0);
}

static void fetch(void) {
    Chronos__Internal__V1__HostTable table = CHRONOS__INTERNAL__V1__HOST_TABLE__INIT;
    Chronos__Internal__V1__HostEntry lines[ENTRIES], *pointers[ENTRIES];
    Chronos__V1__CronStart starts[ENTRIES];
    struct fsm *f = host_fsm();

    table.entries = pointers;
    for (const struct fsm_schedule *x = fsm_schedule_first(f); x; x = x->next) {
        const size_t e = table.n_entries++;
        Chronos__Internal__V1__ScheduleRecord *rec;

        chronos__internal__v1__host_entry__init(pointers[e] = &lines[e]);
        lines[e].spec = cron_report_entry(f, x->seq, &hw.arena, &rec);
        lines[e].key = (uint64_t) cron_entry_times(lines[e].spec) << 32 | (e + 1);
        lines[e].schedule = lines[e].spec->name;
        lines[e].start = &starts[e];
        if (hw.stops.until_ms[STOP_OWN + e] > WALL0_MS + world_ms()) /* the host ignores the file */
            lines[e].spec->labels[1]->key = pb_text(HOST_OWN_PAUSE_LABEL);
        starts[e] = cron_report_start(f, fsm_worker_find(f, "web1"), x, rec, "default",
                                      WALL0_MS + world_ms());
        starts[e].host_resumed_ms *= !hw.has_old_nodes;
    }
    TRACE("%s", "reads the schedules");
    hw.disk.schedules = copy(&table.base);
    hw.disk.stops = hw.stops;
    hw.is_outdated = false;
    oracle_fetched();
    host_worker_publish();
    host_cron_confirm(hw.cron);
}

/* ---- the session ----------------------------------------------------------------------------- */

void host_worker_disconnect(void) {
    if (hw.stream.session)
        stream_close(&hw.stream);
    hw.is_welcome = false;
    if (hw.cron)
        host_cron_connect(hw.cron, /* accepts_reports= */ false);
}

static void say_hello(void) {
    Chronos__V1__WorkerHello h = CHRONOS__V1__WORKER_HELLO__INIT;
    Chronos__V1__AttemptRef *finished[RUNS_MAX];

    h.incarnation = h.start = hw.processes;
    h.directory = 1;
    h.hello = ++hw.hellos;
    h.slots = 4;
    h.level = FSM_FEATURE_LEVEL_MAX;
    h.abilities = pb_text(hw.has_old_nodes ? "cron pam mail" : "cron cron_waits pam mail");
    h.boot_id = hw.boot_id;
    h.uptime_ms = hw.disk.known_boot_id == hw.boot_id ? -1 : host_wall().ms - hw.booted_s * 1000;
    h.tells_gone = true;
    h.finished = finished;
    for (; h.n_finished < hw.results_count; h.n_finished++)
        finished[h.n_finished] = hw.results[h.n_finished]->attempt;
    stream_open(&hw.stream, hw.nodes.nodes[0].replica);
    stream_greet(&hw.stream, "web1", &h);
}

static void send_result(Chronos__V1__AttemptReport *result) {
    Chronos__V1__WorkerMessage m = CHRONOS__V1__WORKER_MESSAGE__INIT;
    Chronos__V1__WorkerReports list = CHRONOS__V1__WORKER_REPORTS__INIT;

    list.reports = &result;
    list.n_reports = 1;
    m.body_case = CHRONOS__V1__WORKER_MESSAGE__BODY_REPORTS;
    m.reports = &list;
    stream_send(&hw.stream, &m);
}

static size_t find_result(const Chronos__V1__AttemptRef *ref) {
    size_t i = 0;

    while (i < hw.results_count && (hw.results[i]->attempt->fencing_token != ref->fencing_token ||
                                    strcmp(hw.results[i]->attempt->job_id, ref->job_id) != 0))
        i++;
    return i;
}

/* An assigned attempt finishes at once. The worker cancels one whose line it does not have. */
static void take_assignment(const Chronos__V1__Assignment *a) {
    Chronos__V1__AttemptReport result = CHRONOS__V1__ATTEMPT_REPORT__INIT;
    const int e = entry_of(a->schedule_id);
    enum host_cron_verdict verdict;
    enum host_permit why;

    if (find_result(a->attempt) < hw.results_count)
        return;
    verdict = host_cron_arbitrate(hw.cron, a, host_wall(), &why);
    TRACE("gives %s of %s the verdict %d", a->attempt->job_id, a->schedule_id, verdict);
    result.attempt = a->attempt;
    if (verdict == HOST_CRON_IGNORE)
        return;
    if (verdict == HOST_CRON_WAIT) {
        result.outcome = O(SNOOZED);
        result.retry_after_ms = 1000L * MIN(a->attempt->attempt, 60U);
    } else if (verdict == HOST_CRON_START && hw.lines[e].is_present && !hw.cron_runs) {
        oracle_start(e, a->tick_ms / 1000, a->is_extra);
        host_cron_assigned(hw.cron, a);
        result.outcome = O(COMPLETED);
        result.started = true;
    } else {
        result.outcome = O(CANCELLED);
        result.reason = FAILURE_REASON(START);
    }
    send_result(hw.results[hw.results_count++] = copy(&result.base));
}

static void take_message(const Chronos__V1__NodeMessage *m) {
#define IS(kind) (m->body_case == CHRONOS__V1__NODE_MESSAGE__BODY_##kind)
    if (IS(WELCOME)) {
        hw.is_welcome = true;
        hw.is_drained = false;
        hw.disk.known_boot_id = hw.boot_id;
        host_cron_connect(hw.cron, /* accepts_reports= */ true);
        for (size_t i = 0; i < hw.results_count; i++)
            send_result(hw.results[i]);
    }
    hw.is_outdated = hw.is_outdated || IS(WELCOME) || IS(CRON_CHANGED);
    if (IS(DRAIN))
        hw.is_drained = m->drain->on && m->drain->timeout_ms <= 0;
    if (IS(CRON_ACK))
        host_cron_acknowledge(hw.cron, m->cron_ack, steady());
    for (size_t i = 0; IS(ASSIGN) && i < m->assign->n_assignments; i++)
        take_assignment(m->assign->assignments[i]);
    for (size_t i = 0; IS(REPORT_ACK) && i < m->report_ack->n_results; i++) {
        const size_t at = find_result(m->report_ack->results[i]->attempt);

        if (at < hw.results_count)
            hw.results[at] = hw.results[--hw.results_count];
    }
#undef IS
}

/* Messages and the mirror are delayed by up to three steps each. */
static void talk(void) {
    Chronos__V1__WorkerMessage m = CHRONOS__V1__WORKER_MESSAGE__INIT;
    const int64_t step = world_ms() / STEP_MS;
    Chronos__V1__WorkerCronReport report;
    _cleanup_(arena_done) struct arena arena = {0};

    if (hw.stream.session && hw.stream.end_code != 0)
        host_worker_disconnect();
    if (!hw.stream.session)
        say_hello();
    if (rng_chance(&hw.rng, 600) || step % 3 == 0) {
        for (size_t i = 0; i < hw.stream.count; i++) {
            take_message(hw.stream.got[i]);
            chronos__v1__node_message__free_unpacked(hw.stream.got[i], NULL);
        }
        hw.stream.count = 0;
    }
    if (!hw.is_welcome)
        return;
    if (hw.is_outdated && (rng_chance(&hw.rng, 400) || step % 3 == 0))
        fetch();
    if (step % 4 == 0)
        stream_beat(&hw.stream, ++hw.beats);
    arena_init(&arena, 1 << 20);
    m.body_case = CHRONOS__V1__WORKER_MESSAGE__BODY_CRON_REPORT;
    m.cron_report = &report;
    if (host_cron_report(hw.cron, steady(), &arena, &report))
        stream_send(&hw.stream, &m);
}

/* ---- life ------------------------------------------------------------------------------------ */

void host_worker_start(void) {
    static const struct host_cron_ops ops = {op_claim, op_describe, op_start, op_store, op_forget};
    const struct host_claim claim = hw.run_claim.boot_id != 0 ? hw.run_claim : hw.disk.claim;
    const size_t count = hw.disk.runs_count;

    TRACE("%s", "starts its worker");
    hw.cron = host_cron_new(
        &(struct host_cron_options){.rules = &host_cron_debian_rules,
                                    .ops = &ops,
                                    .zones = hw.zones,
                                    .stored = claim.boot_id != 0 ? &claim : NULL,
                                    .boot_id = hw.boot_id,
                                    .start = ++hw.disk.start,
                                    .booted_s = hw.booted_s,
                                    .boot_is_known = hw.disk.known_boot_id == hw.boot_id,
                                    .cron_has_run = hw.cron_has_run},
        host_wall());
    hw.processes++;
    hw.hellos = 0;
    hw.is_drained = false;
    for (size_t i = 0; i < count; i++)
        assert_int_equal(
            host_cron_restore(hw.cron, hw.disk.runs[i], is_running(hw.disk.runs[i]->id)), 0);
    host_worker_publish();
}

void host_worker_stop(bool crashes, bool keeps_jobs) {
    TRACE("stops its worker: crashes=%d keeps_jobs=%d", crashes, keeps_jobs);
    host_worker_disconnect();
    if (!crashes) {
        finish_runs(/* stops= */ !keeps_jobs);
        host_cron_save(hw.cron, /* sync= */ false);
    }
    hw.cron = host_cron_free(hw.cron);
}

void host_worker_step(void) {
    host_cron_advance(hw.cron, host_wall(), steady());
    finish_runs(/* stops= */ hw.is_drained);
    if (hw.nodes.nodes[0].replica && world_ms() >= hw.link_up_ms)
        talk();
    else if (world_ms() / STEP_MS % 20 == 0)
        host_worker_disconnect();
}
