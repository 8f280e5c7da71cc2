/* Simulates a host that starts its crontab entries, and the node that records them (ADR-0088).
 *
 * The host runs the real host_cron module, and the node is a real replica with all controllers. A
 * seed causes partitions, crashes and restores of the node, and changes of settings. It also causes
 * either restarts and boots of the host, or steps of its clock. A model of cron's main loop runs on
 * the same clock. At the end, the host must have started exactly the ticks that the model has, and
 * the history must have one outcome for each. CHRONOS_SEED selects the first seed. */
#include "unit/core/fsm/schedule_fixture.h"
#include "unit/core/node/node_stream.h"
#include "unit/core/node/node_world.h"
#include "unit/seed.h"

#include "base/rand.h"
#include "core/controllers/workers/cron_report.h"
#include "core/node/new_cluster.h"
#include "lib/schedule/cron_entry.h"
#include "lib/schedule/host_cron.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define SEEDS 30
#define STEP_MS 500
#define FAULTS_MINUTES 40
#define MINUTES 160 /* the range of the host's clock, which starts in the middle */
#define RUNS_MAX 512
#define WALL0_MS 1700000000000LL /* of node_world */
#define FIRST_MINUTE (WALL0_MS / 60000 - MINUTES / 2 + FAULTS_MINUTES / 2)
#define CHECK(condition, ...)                                                                      \
    do {                                                                                           \
        if (!(condition))                                                                          \
            fail_msg(__VA_ARGS__);                                                                 \
    } while (0)
/* NODE_WORLD_LOG=1 shows the events. */
#define TRACE(format, ...)                                                                         \
    (void) (getenv("NODE_WORLD_LOG") &&                                                            \
            fprintf(stderr, "%8" PRIu64 " host, minute %d:%02d " format "\n", now_ms(),            \
                    (int) (host_wall().ms / 60000 - FIRST_MINUTE),                                 \
                    (int) (host_wall().ms / 1000 % 60), __VA_ARGS__))

/* An operator pauses PAUSED, and moves MOVED between the cluster and the host. */
enum { WILD, FIXED, PAUSED, MOVED, BOOT, ENTRIES };
static const struct {
    const char *name, *cron;
    int64_t period; /* in minutes */
} entries[ENTRIES] = {{"wild", "* * * * *", 1},
                      {"fixed", "0-59/2 0-23 * * *", 2},
                      {"paused", "* * * * *", 1},
                      {"moved", "* * * * *", 1},
                      {"boot", "@reboot", 0}};

/* A run that the host has started itself. */
struct run {
    uint64_t entry;
    int64_t id;
    uint64_t end_ms; /* 0 once it has ended */
    bool is_lost;    /* a boot has ended it */
    bool is_settled; /* the host has dropped its record */
    bool may_be_unrecorded;
};

static struct node_world w;
static struct {
    struct rng rng;
    struct arena arena;
    struct zones *zones;
    bool steps_clock, is_moved;
    struct kv *backup;
    uint64_t node_up_ms, link_up_ms, host_up_ms; /* these are down until then */
    uint64_t calm_since_ms, host_fault_ms;       /* the last fault, and the earliest next one */

    struct host_cron *cron; /* NULL while the worker is down */
    int64_t offset_ms;
    uint64_t boot_id, known_boot_id, start, hellos, beats;
    int64_t booted_s;
    struct host_claim claim, synced_claim;
    Chronos__V1__CronRun *stored[RUNS_MAX];
    size_t stored_count;
    Chronos__Internal__V1__HostTable *table;
    struct stream stream;
    bool is_welcome, is_outdated;
    Chronos__V1__AttemptRef *finished[RUNS_MAX]; /* the assignments, which each session repeats */
    size_t finished_count;

    struct run runs[RUNS_MAX];
    size_t runs_count;
    unsigned started[ENTRIES][MINUTES], due[ENTRIES][MINUTES], boots_started;
    int64_t cron_clock, cron_virtual; /* the model's minutes; 0 while the host is off */
} s;

static uint64_t now_ms(void) {
    return w.now_ns / NS_PER_MS;
}

static struct wall host_wall(void) {
    return (struct wall){.ms = WALL0_MS + (int64_t) now_ms() + s.offset_ms};
}

static struct fsm *state(void) {
    return replica_fsm(w.nodes[0].replica);
}

static void *copy(const ProtobufCMessage *m) {
    uint8_t *packed = arena_alloc(&s.arena, protobuf_c_message_get_packed_size(m) + 1);

    return protobuf_c_message_unpack(m->descriptor, arena_pb(&s.arena),
                                     protobuf_c_message_pack(m, packed), packed);
}

/* ---- the model of cron ----------------------------------------------------------------------- */

static void model_run(int64_t minute, bool wild, bool fixed) {
    for (int e = 0; e < BOOT; e++)
        s.due[e][minute - FIRST_MINUTE] +=
            (e == FIXED ? fixed : wild) && minute % entries[e].period == 0;
}

/* Cron wakes up at the start of each minute, and compares it with the last one that it has run. */
static void model_step(void) {
    const int64_t minute = host_wall().ms / 60000, ahead = minute - s.cron_virtual;

    if (s.cron_clock == 0 || host_wall().ms % 60000 >= STEP_MS || minute == s.cron_clock)
        return;
    s.cron_clock = minute;
    if (ahead < 1 || ahead > 5)
        model_run(minute, /* wild= */ true, /* fixed= */ false);
    while (s.cron_virtual < minute)
        model_run(++s.cron_virtual, /* wild= */ ahead <= 5, /* fixed= */ true);
}

/* ---- the host -------------------------------------------------------------------------------- */

static void count_start(const char *name, int64_t tick_s) {
    TRACE("starts %s for minute %d", name, (int) (tick_s / 60 - FIRST_MINUTE));
    s.boots_started += strcmp(name, entries[BOOT].name) == 0;
    for (int e = 0; e < BOOT; e++)
        s.started[e][tick_s / 60 - FIRST_MINUTE] += strcmp(name, entries[e].name) == 0;
}

static void op_claim(_unused_ void *arg, const struct host_claim *claim, bool sync) {
    s.claim = *claim;
    s.synced_claim = sync ? *claim : s.synced_claim;
}

static bool op_is_held(_unused_ void *arg, _unused_ int64_t tick_s) {
    return false;
}

static void op_start(_unused_ void *arg, const Chronos__Internal__V1__HostEntry *entry,
                     const Chronos__V1__CronRun *run) {
    const bool is_long = rng_chance(&s.rng, 300) && now_ms() < FAULTS_MINUTES * 60000ULL;

    assert_true(s.runs_count < RUNS_MAX);
    count_start(entry->spec->name, run->tick_s);
    s.runs[s.runs_count++] =
        (struct run){.entry = run->entry,
                     .id = run->id,
                     .end_ms = now_ms() + rng_range(&s.rng, 1, is_long ? 150000 : 2000)};
}

static size_t find_stored(int64_t id) {
    size_t i = 0;

    while (i < s.stored_count && s.stored[i]->id != id)
        i++;
    return i;
}

static void op_store(_unused_ void *arg, const Chronos__V1__CronRun *run) {
    const size_t i = find_stored(run->id);

    s.stored[i] = copy(&run->base);
    s.stored_count += i == s.stored_count;
}

/* A removal is not synced, so some records return after a restart. */
static void op_forget(_unused_ void *arg, const Chronos__V1__CronRun *run) {
    const size_t at = find_stored(run->id);

    for (size_t i = 0; i < s.runs_count; i++)
        s.runs[i].is_settled |= s.runs[i].id == run->id;
    if (rng_chance(&s.rng, 900))
        memmove(s.stored + at, s.stored + at + 1, (--s.stored_count - at) * sizeof(*s.stored));
}

static void finish_runs(void) {
    for (struct run *r = s.runs; r < s.runs + s.runs_count; r++) {
        Chronos__V1__AttemptReport result = CHRONOS__V1__ATTEMPT_REPORT__INIT;

        if (r->end_ms == 0 || (now_ms() < r->end_ms && !r->is_lost))
            continue;
        r->end_ms = 0;
        result.outcome = r->is_lost ? O(RELEASED) : O(COMPLETED);
        result.started = true;
        result.started_at_ms = r->id;
        result.finished_at_ms = host_wall().ms;
        host_cron_finish(s.cron, r->entry, r->id, &result);
    }
}

static void start_worker(void) {
    static const struct host_cron_ops ops = {op_claim, op_is_held, op_start, op_store, op_forget};
    const struct host_claim claim = s.claim;

    if (s.cron_clock == 0) {
        s.cron_clock = s.cron_virtual = host_wall().ms / 60000;
        s.booted_s = host_wall().ms / 1000;
    }
    s.cron =
        host_cron_new(&(struct host_cron_options){.rules = &host_cron_debian_rules,
                                                  .ops = &ops,
                                                  .zones = s.zones,
                                                  .stored = s.start > 0 ? &claim : NULL,
                                                  .boot_id = s.boot_id,
                                                  .start = s.start + 1,
                                                  .booted_s = s.booted_s,
                                                  .boot_is_known = s.known_boot_id == s.boot_id},
                      host_wall());
    s.start++;
    s.hellos = 0;
    for (size_t i = 0; i < s.stored_count; i++)
        assert_int_equal(host_cron_restore(s.cron, s.stored[i]), 0);
    if (s.table)
        assert_int_equal(host_cron_set_table(s.cron, s.table, host_wall()), 0);
}

/* Does the work of the mirror process and of CronService. */
static void fetch_table(void) {
    Chronos__Internal__V1__HostTable table = CHRONOS__INTERNAL__V1__HOST_TABLE__INIT;
    Chronos__Internal__V1__HostEntry lines[ENTRIES], *pointers[ENTRIES];
    Chronos__V1__CronStart starts[ENTRIES];

    table.entries = pointers;
    for (const struct fsm_schedule *x = fsm_schedule_first(state()); x; x = x->next) {
        const size_t e = table.n_entries++;

        chronos__internal__v1__host_entry__init(pointers[e] = &lines[e]);
        chronos__v1__cron_start__init(lines[e].start = &starts[e]);
        lines[e].spec = cron_report_entry(state(), x->seq, &s.arena, NULL);
        lines[e].key = (uint64_t) cron_entry_times(lines[e].spec) << 32 | (e + 1);
        lines[e].schedule = lines[e].spec->name;
        starts[e].by_host = x->host != 0;
        starts[e].paused_until_ms =
            fsm_schedule_paused_until_ms(state(), x, "default", host_wall().ms);
    }
    s.table = copy(&table.base);
    s.is_outdated = false;
    assert_int_equal(host_cron_set_table(s.cron, s.table, host_wall()), 0);
}

/* ---- the session ----------------------------------------------------------------------------- */

static void disconnect(void) {
    if (s.stream.session)
        stream_close(&s.stream);
    s.is_welcome = false;
    if (s.cron)
        host_cron_connect(s.cron, /* accepts_reports= */ false);
}

static void say_hello(void) {
    Chronos__V1__WorkerHello h = CHRONOS__V1__WORKER_HELLO__INIT;

    h.incarnation = h.start = s.start;
    h.directory = 1;
    h.hello = ++s.hellos;
    h.slots = 4;
    h.level = FSM_FEATURE_LEVEL_MAX;
    h.abilities = pb_text("cron pam mail");
    h.boot_id = s.boot_id;
    h.uptime_ms = s.known_boot_id == s.boot_id ? -1 : host_wall().ms - s.booted_s * 1000;
    h.tells_gone = true;
    h.finished = s.finished;
    h.n_finished = s.finished_count;
    stream_open(&s.stream, w.nodes[0].replica);
    stream_greet(&s.stream, "web1", &h);
}

static void send_result(Chronos__V1__AttemptRef *ref, bool is_withdrawn) {
    Chronos__V1__WorkerMessage m = CHRONOS__V1__WORKER_MESSAGE__INIT;
    Chronos__V1__WorkerReports list = CHRONOS__V1__WORKER_REPORTS__INIT;
    Chronos__V1__AttemptReport result = CHRONOS__V1__ATTEMPT_REPORT__INIT, *one = &result;

    result.attempt = ref;
    result.outcome = is_withdrawn ? O(CANCELLED) : O(COMPLETED);
    result.reason = is_withdrawn ? FAILURE_REASON(START) : FAILURE_REASON(UNSPECIFIED);
    list.reports = &one;
    list.n_reports = 1;
    m.body_case = CHRONOS__V1__WORKER_MESSAGE__BODY_REPORTS;
    m.reports = &list;
    stream_send(&s.stream, &m);
}

/* An assigned attempt finishes at once. */
static void take_assignment(const Chronos__V1__Assignment *a) {
    const enum host_cron_verdict verdict =
        a->is_extra ? HOST_CRON_WITHDRAW
                    : host_cron_arbitrate(s.cron, a->schedule_id, a->tick_ms / 1000);

    for (size_t i = 0; i < s.finished_count; i++)
        if (strcmp(s.finished[i]->job_id, a->attempt->job_id) == 0)
            return;
    TRACE("gives %s of %s the verdict %d", a->attempt->job_id, a->schedule_id, verdict);
    if (verdict == HOST_CRON_START) {
        count_start(a->schedule_id, a->tick_ms / 1000);
        host_cron_assigned(s.cron, a->schedule_id, a->tick_ms / 1000);
        s.finished[s.finished_count++] = copy(&a->attempt->base);
    }
    if (verdict != HOST_CRON_IGNORE)
        send_result(a->attempt, verdict == HOST_CRON_WITHDRAW);
}

static void take_message(const Chronos__V1__NodeMessage *m) {
#define IS(kind) (m->body_case == CHRONOS__V1__NODE_MESSAGE__BODY_##kind)
    if (IS(WELCOME)) {
        s.is_welcome = true;
        s.known_boot_id = s.boot_id;
        host_cron_connect(s.cron, /* accepts_reports= */ true);
        for (size_t i = 0; i < s.finished_count; i++)
            send_result(s.finished[i], /* is_withdrawn= */ false);
    }
    s.is_outdated = s.is_outdated || IS(WELCOME) || IS(CRON_CHANGED);
    if (IS(CRON_ACK))
        host_cron_acknowledge(s.cron, m->cron_ack, (struct mono){.ns = w.now_ns});
    for (size_t i = 0; IS(ASSIGN) && i < m->assign->n_assignments; i++)
        take_assignment(m->assign->assignments[i]);
#undef IS
}

static void talk(void) {
    Chronos__V1__WorkerMessage m = CHRONOS__V1__WORKER_MESSAGE__INIT;
    Chronos__V1__WorkerCronReport report;
    _cleanup_(arena_done) struct arena arena = {0};

    if (s.stream.session && s.stream.end_code != 0)
        disconnect();
    if (!s.stream.session)
        say_hello();
    if (rng_chance(&s.rng, 700)) {
        for (size_t i = 0; i < s.stream.count; i++) {
            take_message(s.stream.got[i]);
            chronos__v1__node_message__free_unpacked(s.stream.got[i], NULL);
        }
        s.stream.count = 0;
    }
    if (!s.is_welcome)
        return;
    if (s.is_outdated && rng_chance(&s.rng, 500))
        fetch_table();
    if (now_ms() / STEP_MS % 8 == 0)
        stream_beat(&s.stream, ++s.beats);
    arena_init(&arena, 1 << 20);
    m.body_case = CHRONOS__V1__WORKER_MESSAGE__BODY_CRON_REPORT;
    m.cron_report = &report;
    if (host_cron_report(s.cron, (struct mono){.ns = w.now_ns}, &arena, &report))
        stream_send(&s.stream, &m);
}

/* ---- the operator and the faults ------------------------------------------------------------- */

static void propose(struct bytes *command) {
    static struct answer a;

    assert_int_equal(node_world_propose(&w, 0, command, 0, MONO_NEVER, &a), 0);
    node_world_settle(&w);
}

static void put(int e, bool create, bool needs_cluster) {
    Chronos__Internal__V1__PutSchedule body = CHRONOS__INTERNAL__V1__PUT_SCHEDULE__INIT;
    Chronos__V1__ScheduleSpec spec = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    Chronos__V1__JobSpec job = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__ScheduleSpec__LabelsEntry labels[2], *label_pointers[] = {labels, labels + 1};
    char *cron = pb_text(entries[e].cron);
    uint8_t spec_bytes[256], job_bytes[256];

    for (int i = 0; i < 2; i++) {
        chronos__v1__schedule_spec__labels_entry__init(&labels[i]);
        labels[i].key = pb_text(i == 0 ? CRONTAB_ENTRY_LABEL : CRONTAB_FILE_LABEL);
        labels[i].value = pb_text(i == 0 ? "1-2-3" : "/etc/crontab");
    }
    spec.job = &job;
    cron_entry_set_policies(&spec, e == BOOT);
    spec.job = NULL;
    spec.name = body.name = pb_text(entries[e].name);
    spec.cron = &cron;
    spec.n_cron = 1;
    spec.time_zone = pb_text("UTC");
    body.overlap = spec.overlap;
    spec.max_per_worker = body.max_per_worker = needs_cluster ? 100 : 0;
    spec.labels = label_pointers;
    spec.n_labels = 2;
    job.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL;
    job.shell = pb_text("true");
    job.host = pb_text("web1");
    job.queue = body.queue = pb_text("default");
    body.spec = (ProtobufCBinaryData){protobuf_c_message_pack(&spec.base, spec_bytes), spec_bytes};
    job.labels = (Chronos__V1__JobSpec__LabelsEntry **) (void *) label_pointers; /* equal layouts */
    job.n_labels = 2;
    body.job = (ProtobufCBinaryData){protobuf_c_message_pack(&job.base, job_bytes), job_bytes};
    body.create = create;
    body.max_attempts = 1;
    body.boot_worker = pb_text(e == BOOT ? "web1" : "");
    propose(COMMAND(PUT_SCHEDULE, body, 0));
}

static void back_up(void) {
    if (s.backup)
        s.backup->ops->close(s.backup);
    assert_int_equal(fsm_write_back(state()), 0);
    s.backup = fixture_copy_store(w.nodes[0].kv, 0, 0);
}

static void restore(void) {
    struct node_world_node *n = &w.nodes[0];
    struct new_cluster c = {.node_id = 1,
                            .peer_address = n->address,
                            .client_address = "",
                            .cluster_id = {(uint8_t) rng_range(&s.rng, 1, 255)},
                            .disk = {1},
                            .now = {.ms = WALL0_MS + (int64_t) now_ms()}};
    struct errtext why;

    TRACE("%s", "restores");
    (void) sim_disk_free(n->disk);
    n->kv->ops->close(n->kv);
    n->kv = TAKE_PTR(s.backup);
    assert_int_equal(sim_disk_new(&n->disk), 0);
    assert_int_equal(new_cluster_state(n->kv, &c, &why), 0);
    assert_int_equal(new_cluster_files(sim_disk_interface(n->disk), &c, &why), 0);
    memcpy(w.options.cluster_id, c.cluster_id, sizeof(c.cluster_id));
    for (size_t i = 0; i < s.runs_count; i++)
        s.runs[i].may_be_unrecorded |= s.runs[i].is_settled;
}

static void disturb_host(void) {
    const int64_t second = host_wall().ms / 1000 % 60;
    const int64_t step_ms = ((int64_t) rng_below(&s.rng, 17) - 8) * 60000;

    if (s.steps_clock && (second < 20 || second > 40 || llabs(s.offset_ms + step_ms) > 900000))
        return;
    s.host_fault_ms = now_ms() + 300000;
    s.offset_ms += s.steps_clock ? step_ms : 0;
    if (s.steps_clock)
        return;
    disconnect();
    s.cron = host_cron_free(s.cron);
    s.host_up_ms = now_ms() + rng_range(&s.rng, 1, rng_chance(&s.rng, 500) ? 2000 : 200000);
    if (rng_chance(&s.rng, 500))
        return;
    s.boot_id++;
    s.cron_clock = 0;
    s.claim = s.synced_claim;
    for (size_t i = 0; i < s.runs_count; i++)
        s.runs[i].is_lost |= s.runs[i].end_ms != 0;
}

/* Faults are likeliest around the start of a minute, while runs are started and reported. */
static void disturb(void) {
    const bool is_critical = (host_wall().ms + 2000) % 60000 < 5000;
    const uint64_t kind = rng_below(&s.rng, is_critical ? 70 : 1500);
    const uint64_t end_ms = now_ms() + rng_range(&s.rng, 10000, 240000);

    if (kind < 8)
        TRACE("draws fault %d", (int) kind);
    if (kind == 0 && now_ms() >= s.host_fault_ms) {
        disturb_host();
    } else if (kind == 1 && now_ms() >= s.link_up_ms) {
        s.link_up_ms = rng_chance(&s.rng, 500) ? end_ms : now_ms() + 1;
        if (rng_chance(&s.rng, 500))
            disconnect();
    } else if (!w.nodes[0].replica || node_world_leader(&w) < 0) {
        return;
    } else if (kind == 2 && rng_chance(&s.rng, 500)) {
        disconnect();
        node_world_stop(&w, 0);
        s.node_up_ms = end_ms;
        if (s.backup && rng_chance(&s.rng, 600))
            restore();
    } else if (kind == 3) {
        back_up();
    } else if (kind == 4) {
        propose(cmd_pause_schedule(entries[PAUSED].name, rng_chance(&s.rng, 400), 0, "", 0));
    } else if (kind >= 5 && kind <= 7 && !s.steps_clock) {
        s.is_moved = !s.is_moved;
        put(MOVED, /* create= */ false, s.is_moved);
    }
}

static void step(bool with_faults) {
    node_world_run(&w, STEP_MS);
    if (!w.nodes[0].replica && now_ms() >= s.node_up_ms)
        node_world_restart(&w, 0);
    model_step();
    if (!s.cron && now_ms() >= s.host_up_ms)
        start_worker();
    if (s.cron) {
        host_cron_advance(s.cron, host_wall(), (struct mono){.ns = w.now_ns});
        finish_runs();
    }
    if (s.cron && w.nodes[0].replica && now_ms() >= s.link_up_ms)
        talk();
    else if (now_ms() / STEP_MS % 20 == 0)
        disconnect();
    if (!s.is_welcome || now_ms() < s.link_up_ms)
        s.calm_since_ms = now_ms();
    /* MOVED is certain to start only if its host is connected around its tick. */
    if (host_wall().ms % 60000 / STEP_MS == 20 && now_ms() - s.calm_since_ms < 30000)
        s.due[MOVED][host_wall().ms / 60000 - FIRST_MINUTE] = 0;
    if (with_faults)
        disturb();
}

/* ---- the checks ------------------------------------------------------------------------------ */

static void check_starts(void) {
    CHECK(s.boots_started == s.boot_id - 1, "%u @reboot starts", s.boots_started);
    for (int e = 0; e < BOOT; e++) {
        for (int m = 0; m < MINUTES; m++) {
            const unsigned due = s.due[e][m], started = s.started[e][m];
            const bool is_optional = e == PAUSED || (e == MOVED && (due == 0 || s.steps_clock));

            CHECK(is_optional ? started <= MAX(s.due[WILD][m], 1U) : started == due,
                  "%s, minute %d: %u starts, but cron has %u", entries[e].name, m, started, due);
        }
    }
}

/* A range of ticks keeps its bounds if a run is reported for a tick inside it, but not its count.
 */
static void check_outcomes(int e, Chronos__Internal__V1__TickRecord *const *lines, size_t count) {
    unsigned runs[MINUTES] = {0}, others[MINUTES] = {0};

    for (size_t i = 0; i < count; i++)
        runs[lines[i]->tick_s / 60 - FIRST_MINUTE] += (unsigned) lines[i]->fired;
    for (size_t i = 0; i < count; i++) {
        uint64_t left = lines[i]->fired ? 0 : lines[i]->count;

        for (int64_t m = lines[i]->tick_s / 60; !lines[i]->fired && m <= lines[i]->last_tick_s / 60;
             m++) {
            const bool counts = m % entries[e].period == 0 && runs[m - FIRST_MINUTE] == 0;

            CHECK(!counts || e == MOVED || s.started[e][m - FIRST_MINUTE] == 0 ||
                      lines[i]->reason != CHRONOS__V1__TICK_REASON__TICK_REASON_MISSED,
                  "%s, minute %d: a run is missed", entries[e].name, (int) (m - FIRST_MINUTE));
            others[m - FIRST_MINUTE] += counts;
            left -= counts;
        }
        CHECK(left == 0, "%s, minute %d: a range has the wrong count", entries[e].name,
              (int) (lines[i]->tick_s / 60 - FIRST_MINUTE));
    }
    for (int64_t m = WALL0_MS / 60000 + 1; m <= host_wall().ms / 60000; m++) {
        const int at = (int) (m - FIRST_MINUTE);

        CHECK(runs[at] + others[at] == (m % entries[e].period == 0), "%s, minute %d: %u outcomes",
              entries[e].name, at, runs[at] + others[at]);
    }
}

static void check_history(int e, const struct fsm_schedule *x) {
    Chronos__Internal__V1__TickRecord *ticks[MINUTES + 1] = {0};
    unsigned lines[RUNS_MAX] = {0};
    Chronos__Internal__V1__ScheduleRecord *rec;
    const char *name = entries[e].name;

    assert_int_equal(fsm_read_schedule(state(), x->seq, &s.arena, &rec), 0);
    assert_int_equal(rec->first_ordinal, 1);
    CHECK(!rec->host_silent || s.offset_ms < -30000, "%s is not reported", name);
    for (uint64_t n = rec->first_ordinal; n < rec->next_ordinal; n++) {
        Chronos__Internal__V1__TickRecord *t;
        Chronos__Internal__V1__JobRecord *job;
        size_t i = 0;

        assert_int_equal(fsm_read_tick(state(), x->seq, n, &s.arena, &t), 0);
        TRACE("finds %s, minutes %d to %d: %" PRIu64 " with the reason %d, job %" PRIu64, name,
              (int) (t->tick_s / 60 - FIRST_MINUTE), (int) (t->last_tick_s / 60 - FIRST_MINUTE),
              t->count, t->reason, t->job_seq);
        ticks[n] = t;
        if (t->host_run == 0)
            continue;
        while (i < s.runs_count && s.runs[i].id != t->host_run)
            i++;
        CHECK(i < s.runs_count && t->fired, "%s has a run that never started", name);
        assert_int_equal(fsm_read_job(state(), t->job_seq, &s.arena, &job), 0);
        CHECK(s.runs[i].may_be_unrecorded ||
                  job->state == (s.runs[i].is_lost ? S(FAILED) : S(COMPLETED)),
              "%s has a run in the wrong state %d", name, job->state);
        lines[i]++;
    }
    for (size_t i = 0; i < s.runs_count; i++)
        CHECK((uint32_t) s.runs[i].entry != (uint32_t) e + 1 || lines[i] == 1 ||
                  (lines[i] == 0 && s.runs[i].may_be_unrecorded),
              "%s has %u outcomes for its run at minute %d", name, lines[i],
              (int) (s.runs[i].id / 60000 - FIRST_MINUTE));
    if (e != BOOT && !s.steps_clock)
        check_outcomes(e, ticks + 1, rec->next_ordinal - 1);
}

static void begin(uint64_t seed) {
    static struct fake_zone no_zones[1];
    const struct env_zones zones = fake_zones(no_zones);

    print_message("seed %" PRIu64 "\n", seed);
    memset(&s, 0, sizeof(s));
    s.rng = rng_seed(seed);
    s.steps_clock = seed % 3 == 0;
    s.offset_ms = ((int64_t) rng_below(&s.rng, 9) - 4) * STEP_MS;
    s.boot_id = s.known_boot_id = 1;
    arena_init(&s.arena, 1 << 28);
    assert_int_equal(zones_new(&zones, &s.zones), 0);
    (void) node_world_begin(&w, 1);
    node_world_run(&w, 5000 - now_ms() % STEP_MS);
    for (int i = 0; i < ENTRIES; i++)
        put(i, /* create= */ true, /* needs_cluster= */ false);
}

static void end(void) {
    disconnect();
    (void) host_cron_free(s.cron);
    node_world_close(&w);
    if (s.backup)
        s.backup->ops->close(s.backup);
    (void) zones_free(s.zones);
    arena_done(&s.arena);
}

static void run_seed(uint64_t seed) {
    int e = 0;

    begin(seed);
    while (now_ms() < (FAULTS_MINUTES + 7) * 60000ULL || host_wall().ms / 1000 % 60 != 50)
        step(/* with_faults= */ now_ms() > 20000 && now_ms() < FAULTS_MINUTES * 60000ULL);
    check_starts();
    for (const struct fsm_schedule *x = fsm_schedule_first(state()); x; x = x->next)
        check_history(e++, x);
    fsm_check_invariants(state());
    end();
}

static void test_each_tick_starts_once_and_has_one_outcome(_unused_ void **unused) {
    const uint64_t first = test_seed();

    for (uint64_t seed = first; seed < first + SEEDS; seed++)
        run_seed(seed);
}

static void test_report_with_invalid_time_ends_the_session(_unused_ void **unused) {
    Chronos__V1__WorkerMessage m = CHRONOS__V1__WORKER_MESSAGE__INIT;
    Chronos__V1__WorkerCronReport report = CHRONOS__V1__WORKER_CRON_REPORT__INIT;
    Chronos__V1__CronEntryState entry = CHRONOS__V1__CRON_ENTRY_STATE__INIT, *one = &entry;

    begin(1);
    while (fsm_schedule_first(state())->host == 0 || host_cron_is_reporting(s.cron))
        step(/* with_faults= */ false);
    entry.schedule = pb_text(entries[WILD].name);
    entry.until_s = INT64_MAX;
    report.entries = &one;
    report.n_entries = 1;
    m.body_case = CHRONOS__V1__WORKER_MESSAGE__BODY_CRON_REPORT;
    m.cron_report = &report;
    stream_send(&s.stream, &m);
    assert_string_equal(s.stream.end_text, "cron_report: is malformed");
    end();
}

static void test_future_ticks_are_not_missed(_unused_ void **unused) {
    Chronos__Internal__V1__ScheduleRecord *rec;
    Chronos__Internal__V1__TickRecord *t;

    begin(1);
    while (fsm_schedule_first(state())->host == 0 || host_cron_is_reporting(s.cron))
        step(/* with_faults= */ false);
    s.offset_ms += 600000;
    for (int i = 0; i < 70000 / STEP_MS; i++)
        step(/* with_faults= */ false);
    assert_int_equal(fsm_read_schedule(state(), fsm_schedule_first(state())->seq, &s.arena, &rec),
                     0);
    assert_true(rec->next_ordinal > rec->first_ordinal);
    for (uint64_t n = rec->first_ordinal; n < rec->next_ordinal; n++) {
        assert_int_equal(fsm_read_tick(state(), rec->seq, n, &s.arena, &t), 0);
        assert_true(t->fired || t->last_tick_s * 1000 <= WALL0_MS + (int64_t) now_ms());
    }
    end();
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_future_ticks_are_not_missed),
        cmocka_unit_test(test_report_with_invalid_time_ends_the_session),
        cmocka_unit_test(test_each_tick_starts_once_and_has_one_outcome)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
