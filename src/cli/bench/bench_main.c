/* `chronos bench`: the menu. Two clusters one after the other: without workers for the submits,
 * then a fresh one with workers for everything else. See bench.h. */
#include "cli/bench/bench_main.h"

#include "cli/bench/cluster.h"
#include "cli/bench/e2e.h"
#include "cli/bench/failover.h"
#include "cli/bench/floor.h"
#include "cli/bench/install.h"
#include "cli/bench/load.h"
#include "cli/bench/options.h"
#include "cli/bench/outage.h"
#include "cli/bench/read_load.h"
#include "cli/bench/report.h"
#include "cli/bench/schedules.h"
#include "cli/bench/spawn_floor.h"
#include "cli/bench/stored.h"
#include "cli/bench/target.h"
#include "cli/bench/transfer.h"
#include "cli/bench/workflow.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define BATCH_JOBS 64U
#define WORKER_SLOTS                                                                               \
    512U /* of each worker: the round of assign and report must not be the limit                   \
          */
#define NOOP_WINDOW 2048U
#define EXEC_WINDOW SPAWN_FLOOR_OPEN
#define EXEC_BATCH 8U
#define SCALE_CALLS 256U

static const uint32_t batch_calls[] = {4, 16};
static const uint32_t read_calls[] = {1, 256};

/* Times of one mode, milliseconds. The sums are what --help promises with room to spare. */
struct plan {
    uint64_t floor_ms;
    uint64_t warm_ms;
    uint64_t measure_ms;
    uint64_t single_ms; /* of one job at a time, end to end */
    uint64_t settle_ms; /* before idle */
    uint64_t idle_ms;
    uint32_t trials;
    uint32_t transfers;
    uint64_t stretch_ms; /* of the long ones */
    uint64_t outage;     /* schedules */
};

static const struct plan plan_full = {.floor_ms = 2500,
                                      .warm_ms = 1000,
                                      .measure_ms = 4500,
                                      .single_ms = 3000,
                                      .settle_ms = 2000,
                                      .idle_ms = 10000,
                                      .trials = 20,
                                      .transfers = 50,
                                      .stretch_ms = 20000,
                                      .outage = 1000};
static const struct plan plan_quick = {.floor_ms = 800,
                                       .warm_ms = 300,
                                       .measure_ms = 1500,
                                       .single_ms = 1000,
                                       .settle_ms = 500,
                                       .idle_ms = 5000,
                                       .trials = 5,
                                       .transfers = 10,
                                       .stretch_ms = 8000,
                                       .outage = 100};

struct menu {
    struct bench bench;
    struct bench_options o;
    struct plan plan;
    struct cluster cluster;
    struct target target;
    struct bench_report report;
    struct floor_figures floor;
    int failed;       /* steps that did not succeed */
    bool unavailable; /* the cluster that was given does not answer */
};

/* A failed step does not end the menu; a signal does. */
static int note(struct menu *m, int r) {
    if (r == BENCH_FAILED)
        m->failed++;
    return r == BENCH_FAILED ? BENCH_OK : r;
}

/* Adds the @count @results to the report if @r is BENCH_OK. Returns @r. */
static int record(struct menu *m, int r, const struct bench_result *results, size_t count) {
    for (size_t i = 0; r == BENCH_OK && i < count; i++)
        *bench_report_add(&m->report, results[i].name) = results[i];
    return r;
}

/* ---- the parts ----------------------------------------------------------------------------- */

static int add_load(struct menu *m, const char *name, uint32_t calls, uint32_t batch) {
    struct load_spec spec = {.name = name,
                             .concurrency = calls,
                             .batch = batch,
                             .warm_ms = m->plan.warm_ms,
                             .measure_ms = m->plan.measure_ms};
    struct bench_result result;
    int r;

    bench_progress(&m->bench, "%s, %u calls outstanding, %u job%s each...", name, calls, batch,
                   batch == 1 ? "" : "s");
    r = load_run(&m->target, &spec, &result);
    return note(m, record(m, r, &result, 1));
}

static int run_submits(struct menu *m) {
    int r = BENCH_OK;

    for (size_t i = 0; m->o.selected[BENCH_SUBMIT] && r == BENCH_OK && i < m->o.concurrency_count;
         i++)
        r = add_load(m, "submit", m->o.concurrency[i], 1);
    for (size_t i = 0;
         m->o.selected[BENCH_SUBMIT_BATCH] && r == BENCH_OK && i < ARRAY_LEN(batch_calls); i++)
        r = add_load(m, "submit_batch", batch_calls[i], BATCH_JOBS);
    return r;
}

static int add_read(struct menu *m, struct read_load *reads, uint32_t calls, bool by_follower) {
    struct read_spec spec = {.name = by_follower ? "read_follower" : "read",
                             .concurrency = calls,
                             .by_follower = by_follower,
                             .warm_ms = m->plan.warm_ms,
                             .measure_ms = m->plan.measure_ms};
    struct bench_result result;
    int r;

    bench_progress(&m->bench, "%s, %u calls outstanding...", spec.name, calls);
    r = read_load_run(reads, &spec, &result);
    result.no_ratio = true; /* the disk has no part in it */
    return note(m, record(m, r, &result, 1));
}

static int run_reads(struct menu *m) {
    struct read_load *reads = NULL;
    int r;

    if (!m->o.selected[BENCH_READ])
        return BENCH_OK;
    r = read_load_new(&m->target, &reads);
    for (size_t i = 0; r == BENCH_OK && i < 2 * ARRAY_LEN(read_calls); i++) {
        bool by_follower = i >= ARRAY_LEN(read_calls);

        if (!by_follower || m->target.count > 1)
            r = add_read(m, reads, read_calls[i % ARRAY_LEN(read_calls)], by_follower);
    }
    (void) read_load_free(reads);
    return note(m, r);
}

/* Jobs open at once that are submitted one by one. */
static const uint32_t noop_alone[] = {256, 1};

static int add_spawn_floor(const struct menu *m, struct bench_result *result) {
    double per_s = 0;
    int r = spawn_floor_measure(m->plan.floor_ms, &per_s);

    if (r != BENCH_OK)
        return r;
    bench_result_extra(result, "posix_spawn_per_s", per_s);
    bench_result_extra(result, "of_posix_spawn", result->ops_s / per_s);
    return BENCH_OK;
}

static int add_e2e(struct menu *m, enum request_payload what, uint32_t window, uint32_t batch,
                   uint64_t measure_ms) {
    struct e2e_spec spec = {.name = what == REQUEST_NOOP ? "e2e_noop" : "e2e_exec",
                            .what = what,
                            .window = window,
                            .batch = batch,
                            .warm_ms = m->plan.warm_ms,
                            .measure_ms = measure_ms};
    struct bench_result result;
    int r;

    bench_progress(&m->bench, "%s, %u job%s open...", spec.name, window, window == 1 ? "" : "s");
    r = e2e_run(&m->target, &spec, &result);
    if (r == BENCH_OK && what == REQUEST_TRUE)
        r = add_spawn_floor(m, &result);
    return note(m, record(m, r, &result, 1));
}

static int run_jobs(struct menu *m) {
    int r = BENCH_OK;

    if (m->o.selected[BENCH_E2E_NOOP]) {
        r = add_e2e(m, REQUEST_NOOP, NOOP_WINDOW, BATCH_JOBS, m->plan.measure_ms);
        for (size_t i = 0; r == BENCH_OK && i < ARRAY_LEN(noop_alone); i++)
            r = add_e2e(m, REQUEST_NOOP, noop_alone[i], 1, m->plan.single_ms);
    }
    if (r == BENCH_OK && m->o.selected[BENCH_E2E_EXEC])
        r = add_e2e(m, REQUEST_TRUE, EXEC_WINDOW, EXEC_BATCH, m->plan.measure_ms);
    return r;
}

static int run_workflow(struct menu *m) {
    struct bench_result result;
    int r;

    if (!m->o.selected[BENCH_WORKFLOW])
        return BENCH_OK;
    bench_progress(&m->bench, "workflow, a chain of steps and single jobs...");
    r = workflow_bench_run(&m->target, m->plan.single_ms, &result);
    return note(m, record(m, r, &result, 1));
}

static int run_failover(struct menu *m) {
    struct bench_result result;
    int r;

    if (!m->o.selected[BENCH_FAILOVER])
        return BENCH_OK;
    bench_progress(&m->bench, "failover, %u trials...", m->plan.trials);
    r = record(m, failover_run(&m->target, m->plan.trials, &result), &result, 1);
    /* What follows must not meet a cluster with a node missing. */
    if (r == BENCH_FAILED) {
        m->failed++;
        return BENCH_FAILED;
    }
    return r == BENCH_OK ? target_find_leader(&m->target, 5000) : r;
}

static int run_transfer(struct menu *m) {
    struct bench_result result;
    int r;

    if (!m->o.selected[BENCH_TRANSFER])
        return BENCH_OK;
    bench_progress(&m->bench, "transfer, %u trials...", m->plan.transfers);
    r = transfer_run(&m->target, m->plan.transfers, &result);
    return note(m, record(m, r, &result, 1));
}

static int run_idle(struct menu *m) {
    struct bench_result result = {.name = "idle"};
    struct usage_mark mark;
    int r;

    if (!m->o.selected[BENCH_IDLE])
        return BENCH_OK;
    bench_progress(&m->bench, "idle, %.0f s...", (double) m->plan.idle_ms / 1000);
    r = bench_pause(&m->bench, m->plan.settle_ms);
    if (r != BENCH_OK)
        return r;
    target_usage_begin(&m->target, &mark);
    r = bench_pause(&m->bench, m->plan.idle_ms);
    target_usage_end(&m->target, &mark, &result.usage);
    return record(m, r, &result, 1);
}

/* ---- phases -------------------------------------------------------------------------------- */

/* Start a cluster (unless one was given), run @part on it, stop it. */
static int with_cluster(struct menu *m, bool workers, int (*part)(struct menu *m)) {
    bool own = m->o.addresses_count == 0;
    int r = BENCH_OK;

    if (own) {
        bench_progress(&m->bench, "starting three nodes, workers %s...", workers ? "on" : "off");
        r = cluster_start(&m->cluster, &m->o, workers, WORKER_SLOTS);
    }
    if (r == BENCH_OK) {
        r = target_open(&m->target, &m->bench, own ? &m->cluster : NULL);
        m->unavailable = !own && r == BENCH_FAILED;
        if (r == BENCH_OK)
            r = part(m);
        target_close(&m->target);
    }
    if (own) {
        (void) cluster_find_dead(&m->cluster); /* says so, with the end of its log */
        cluster_stop(&m->cluster);
    }
    return note(m, r);
}

static int part_submits(struct menu *m) {
    int r = run_reads(m);

    return r == BENCH_OK ? run_submits(m) : r;
}

/* Idle first: what an idle node needs, not what it keeps after work. */
static int part_jobs(struct menu *m) {
    int r = run_idle(m);

    if (r == BENCH_OK)
        r = run_workflow(m);
    if (r == BENCH_OK)
        r = run_jobs(m);
    if (r == BENCH_OK)
        r = run_transfer(m);
    return r == BENCH_OK ? run_failover(m) : r;
}

/* One fill serves both. */
static int part_stored(struct menu *m) {
    struct bench_result results[STORED_SNAPSHOT_RESULTS], restore;
    size_t count = 0;
    int r;

    if (m->o.selected[BENCH_SNAPSHOT])
        r = stored_snapshots(&m->target, m->o.jobs, m->plan.stretch_ms, results, &count);
    else
        r = stored_fill(&m->target, m->o.jobs, 0);
    (void) record(m, BENCH_OK, results, count);
    if (r != BENCH_OK || !m->o.selected[BENCH_RESTORE])
        return r;
    r = stored_restore(&m->target, &restore);
    return record(m, r, &restore, 1);
}

static int part_install(struct menu *m) {
    struct bench_result results[2];
    int r = install_run(&m->target, m->o.state_bytes, m->plan.stretch_ms, results);

    return record(m, r, results, ARRAY_LEN(results));
}

static int part_schedules(struct menu *m) {
    struct bench_result results[SCHEDULES_RESULTS];
    int r = schedules_run(&m->target, m->o.schedules, m->plan.idle_ms, m->plan.trials, results);

    return record(m, r, results, ARRAY_LEN(results));
}

/* With the workers off, as submits are measured everywhere. */
static int add_scale(struct menu *m, const char *name) {
    size_t at = m->report.count;
    int r = add_load(m, name, SCALE_CALLS, 1);
    struct bench_result *result = &m->report.results[at];
    double pct = 0;

    if (m->report.count == at)
        return r;
    for (size_t i = 0; i < result->usage.nodes; i++)
        pct += result->usage.servers[i].cpu_pct;
    bench_result_extra(result, "nodes_cpu_us", pct * 1e4 / result->ops_s);
    return r;
}

static int part_empty(struct menu *m) {
    return add_scale(m, "scale_empty");
}

static int part_filled(struct menu *m) {
    struct bench_result created;
    int r = stored_fill(&m->target, m->o.jobs, 0);

    if (r == BENCH_OK)
        r = schedules_create(&m->target, false, m->o.schedules, &created);
    m->cluster.with_workers = false;
    if (r == BENCH_OK)
        r = stored_restart(&m->target, 0);
    if (r == BENCH_OK) /* nodes compile their schedules after the start */
        r = bench_pause(&m->bench, m->plan.stretch_ms);
    if (r == BENCH_OK)
        r = target_find_leader(&m->target, 5000);
    return r == BENCH_OK ? add_scale(m, "scale_filled") : r;
}

static int part_outage(struct menu *m) {
    struct bench_result result;
    int r = outage_run(&m->target, m->plan.outage, &result);

    return record(m, r, &result, 1);
}

static int run_outage(struct menu *m) {
    int r;

    if (!outage_begin()) {
        bench_progress(&m->bench, "outage: skipped because libfaketime is not installed");
        return BENCH_OK;
    }
    r = with_cluster(m, false, part_outage);
    outage_end();
    return r;
}

static int part_all(struct menu *m) {
    int r = part_submits(m);

    return r == BENCH_OK ? run_jobs(m) : r;
}

static int measure_floor(struct menu *m, bool after) {
    struct floor_figures *f = &m->floor;
    int r;

    bench_progress(&m->bench, "disk floor %s...", after ? "after" : "before");
    r = floor_measure(&m->bench, m->o.dir, m->plan.floor_ms, after ? &f->after : &f->before,
                      after ? &f->after_ops_s : &f->before_ops_s);
    return note(m, r);
}

static int run_menu(struct menu *m) {
    const bool *s = m->o.selected;
    int r = measure_floor(m, false);

    /* A directory that cannot be written, or no memory: nothing else would work. */
    if (r != BENCH_OK || m->failed > 0)
        return r;
    if (m->o.addresses_count > 0) {
        r = with_cluster(m, false, part_all);
    } else {
        if (s[BENCH_SUBMIT] || s[BENCH_SUBMIT_BATCH] || s[BENCH_READ])
            r = with_cluster(m, false, part_submits);
        if (r == BENCH_OK && (s[BENCH_E2E_NOOP] || s[BENCH_E2E_EXEC] || s[BENCH_FAILOVER] ||
                              s[BENCH_TRANSFER] || s[BENCH_IDLE] || s[BENCH_WORKFLOW]))
            r = with_cluster(m, true, part_jobs);
        if (r == BENCH_OK && (s[BENCH_SNAPSHOT] || s[BENCH_RESTORE]))
            r = with_cluster(m, true, part_stored);
        if (r == BENCH_OK && s[BENCH_INSTALL])
            r = with_cluster(m, true, part_install);
        if (r == BENCH_OK && s[BENCH_SCHEDULES])
            r = with_cluster(m, true, part_schedules);
        if (r == BENCH_OK && s[BENCH_OUTAGE])
            r = run_outage(m);
        if (r == BENCH_OK && s[BENCH_SCALE])
            r = with_cluster(m, true, part_filled);
        if (r == BENCH_OK && s[BENCH_SCALE])
            r = with_cluster(m, false, part_empty);
    }
    return r == BENCH_OK && m->report.count > 0 ? measure_floor(m, true) : r;
}

/* ---- output -------------------------------------------------------------------------------- */

static int write_json_file(struct menu *m) {
    FILE *f = fopen(m->o.json_file, "we");
    int bad;

    if (!f)
        return bench_fail("%s: %s", m->o.json_file, strerror(errno));
    report_json(&m->report, &m->floor, f);
    bad = ferror(f);
    if (fclose(f) != 0 || bad)
        return bench_fail("%s: %s", m->o.json_file, strerror(errno));
    return BENCH_OK;
}

static void print_report(struct menu *m) {
    bool to_stdout = m->o.json_file && strcmp(m->o.json_file, "-") == 0;

    if (m->o.json_file && !to_stdout)
        (void) note(m, write_json_file(m));
    if (m->o.json || to_stdout)
        report_json(&m->report, &m->floor, stdout);
    else
        report_table(&m->report, &m->floor, stdout);
    if (fflush(stdout) != 0)
        (void) note(m, bench_fail("standard output: %s", strerror(errno)));
}

/* Everything is checked before minutes are spent. */
static int check_files(const struct menu *m) {
    FILE *f;

    if (access(m->o.dir, W_OK) < 0)
        return bench_fail("--dir %s: %s", m->o.dir, strerror(errno));
    if (!m->o.json_file || strcmp(m->o.json_file, "-") == 0)
        return BENCH_OK;
    f = fopen(m->o.json_file, "ae");
    if (!f)
        return bench_fail("--json %s: %s", m->o.json_file, strerror(errno));
    (void) fclose(f);
    return BENCH_OK;
}

int bench_run(void *values, char **names, size_t names_count) {
    _cleanup_(freep) struct menu *m = calloc(1, sizeof(*m)); /* histograms are large */
    struct errtext why = {""};
    int r;

    if (!m)
        return EXIT_CODE_FAILED;
    r = options_fill(values, names, names_count, &m->o, &why);
    if (r != 0) {
        (void) fprintf(stderr, "chronos bench: %s\nSee \"chronos bench --help\".\n", why.s);
        return r;
    }
    if (check_files(m) != BENCH_OK)
        return EXIT_CODE_USAGE;
    m->plan = m->o.quick ? plan_quick : plan_full;
    if (m->o.duration_ms > 0)
        m->plan.measure_ms = m->plan.single_ms = m->o.duration_ms;
    if (bench_init(&m->bench, &m->o) != BENCH_OK)
        return EXIT_CODE_FAILED;
    r = run_menu(m);
    bench_done(&m->bench);
    if (r == BENCH_INTERRUPTED) {
        (void) bench_fail(m->o.addresses_count > 0
                              ? "interrupted"
                              : "interrupted; the cluster was stopped and its data removed");
        return EXIT_CODE_FAILED;
    }
    if (m->report.count > 0)
        print_report(m);
    if (m->unavailable)
        return EXIT_CODE_UNAVAILABLE;
    return m->failed > 0 ? EXIT_CODE_FAILED : EXIT_CODE_OK;
}
