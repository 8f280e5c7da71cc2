#include "cli/bench/options.h"

#include "base/exit_code.h"
#include "base/units.h"
#include "cli/bench/bench_main.h"
#include "base/address.h"

#include <stdlib.h>
#include <string.h>

#define JOBS_MIN 1000U
#define JOBS_MAX 100000000U
#define SCHEDULES_MAX 1000000U
#define STATE_BYTES_MIN ((uint64_t) 1 << 20)
#define STATE_BYTES_MAX ((uint64_t) 64 << 30)
#define DURATION_MS_MIN 100
#define DURATION_MS_MAX (10 * 60 * 1000)

const char *const bench_kind_names[BENCH_KINDS] = {
    "submit", "submit_batch", "read",    "e2e_noop", "e2e_exec",  "failover", "transfer",
    "idle",   "snapshot",     "restore", "install",  "schedules", "outage",   "scale"};

struct bench_values {
    struct arg_list only, addresses;
    const char *concurrency, *dir, *json_file;
    uint64_t jobs, schedules, state_bytes, duration_ms, payload_bytes, channels;
    uint32_t via, output; /* by the names below */
    bool quick, full, lease_reads;
};

static const char *const via_names[] = {"leader", "any", NULL};
static const char *const output_names[] = {"table", "json", NULL};

static int add_kinds(struct bench_options *o, char *list, struct errtext *e) {
    char *save = NULL;

    for (char *name = strtok_r(list, ",", &save); name; name = strtok_r(NULL, ",", &save)) {
        size_t i = 0;

        while (i < BENCH_KINDS && strcmp(bench_kind_names[i], name) != 0)
            i++;
        if (i == BENCH_KINDS) {
            errtext_set(e,
                        "%.64s: one of submit, submit_batch, read, e2e_noop, e2e_exec, "
                        "failover, transfer, idle, snapshot, restore, install, schedules, "
                        "outage, scale",
                        name);
            return EXIT_CODE_USAGE;
        }
        o->selected[i] = true;
    }
    return 0;
}

static int add_addresses(struct bench_options *o, char *list, struct errtext *e) {
    char *save = NULL;

    for (char *a = strtok_r(list, ",", &save); a; a = strtok_r(NULL, ",", &save)) {
        if (address_check(a, NULL) != 0) {
            errtext_set(e, "--address %.64s: HOST:PORT, as in 127.0.0.1:7400", a);
            return EXIT_CODE_USAGE;
        }
        if (o->addresses_count == BENCH_NODES_MAX) {
            errtext_set(e, "--address: at most %d", BENCH_NODES_MAX);
            return EXIT_CODE_USAGE;
        }
        o->addresses[o->addresses_count++] = a;
    }
    return 0;
}

static int set_concurrency(struct bench_options *o, char *list, struct errtext *e) {
    char *save = NULL;

    o->concurrency_count = 0;
    for (char *n = strtok_r(list, ",", &save); n; n = strtok_r(NULL, ",", &save)) {
        uint64_t v = 0;

        if (units_parse_uint(n, &v, NULL) != 0 || v < 1 || v > BENCH_CONCURRENCY_MAX) {
            errtext_set(e, "--concurrency %.64s: a number from 1 to %d", n, BENCH_CONCURRENCY_MAX);
            return EXIT_CODE_USAGE;
        }
        if (o->concurrency_count == BENCH_LIST_MAX) {
            errtext_set(e, "--concurrency: at most %d numbers", BENCH_LIST_MAX);
            return EXIT_CODE_USAGE;
        }
        o->concurrency[o->concurrency_count++] = (uint32_t) v;
    }
    if (o->concurrency_count > 0)
        return 0;
    errtext_set(e, "--concurrency: at least one number");
    return EXIT_CODE_USAGE;
}

/* Of another's cluster no process is started, killed or measured. */
static bool needs_own_cluster(enum bench_kind kind) {
    return kind >= BENCH_FAILOVER;
}

/* What --only leaves out is everything, when it was not given. */
static int complete(struct bench_options *o, struct errtext *e) {
    bool any = false;

    for (enum bench_kind k = 0; k < BENCH_KINDS; k++) {
        any = any || o->selected[k];
        if (o->addresses_count > 0 && o->selected[k] && needs_own_cluster(k)) {
            errtext_set(e, "--only %s needs processes of its own and cannot be used with --address",
                        bench_kind_names[k]);
            return EXIT_CODE_USAGE;
        }
    }
    if (o->addresses_count > 0 && (o->full || o->lease_reads)) {
        errtext_set(e, "--%s is about a cluster of our own and cannot be used with --address",
                    o->full ? "full" : "lease-reads");
        return EXIT_CODE_USAGE;
    }
    for (enum bench_kind k = 0; k < BENCH_KINDS; k++) {
        if (!any && k < BENCH_KINDS_SHORT)
            o->selected[k] = o->addresses_count == 0 || !needs_own_cluster(k);
        if (o->full && k >= BENCH_KINDS_SHORT)
            o->selected[k] = true;
    }
    return 0;
}

int options_fill(const void *values, char **names, size_t names_count, struct bench_options *ret,
                 struct errtext *reterr) {
    const struct bench_values *v = values;
    int r = 0;

    *ret = (struct bench_options){.concurrency = {1, 16, 64, 256},
                                  .concurrency_count = 4,
                                  .duration_ms = v->duration_ms,
                                  .payload_bytes = (size_t) v->payload_bytes,
                                  .channels = (size_t) v->channels,
                                  .dir = v->dir,
                                  .json_file = v->json_file,
                                  .json = v->output == 1,
                                  .quick = v->quick,
                                  .full = v->full,
                                  .lease_reads = v->lease_reads,
                                  .jobs = v->jobs,
                                  .state_bytes = v->state_bytes,
                                  .schedules = v->schedules,
                                  .via_any = v->via == 1};
    if (v->concurrency)
        r = set_concurrency(ret, (char *) (uintptr_t) v->concurrency, reterr);
    for (size_t i = 0; r == 0 && i < v->only.count; i++)
        r = add_kinds(ret, (char *) (uintptr_t) v->only.items[i], reterr);
    for (size_t i = 0; r == 0 && i < names_count; i++)
        r = add_kinds(ret, names[i], reterr);
    for (size_t i = 0; r == 0 && i < v->addresses.count; i++)
        r = add_addresses(ret, (char *) (uintptr_t) v->addresses.items[i], reterr);
    return r == 0 ? complete(ret, reterr) : r;
}

/* ---- the command ------------------------------------------------------------------------------
 */

#define AT(field) offsetof(struct bench_values, field)

static const struct arg_option options[] = {
    {"only", 0, ARG_LIST, "NAME[,NAME...]", "only these; also without --only", NULL, NULL, AT(only),
     0, 0},
    {"quick", 0, ARG_FLAG, NULL, "within 40 s instead of 4 min: shorter runs, 5 trials", NULL, NULL,
     AT(quick), 0, 0},
    {"full", 0, ARG_FLAG, NULL, "also snapshot, restore, install, schedules, outage, scale", NULL,
     NULL, AT(full), 0, 0},
    {"address", 0, ARG_LIST, "ADDR[,...]", "measure a running cluster (host:port of any node)",
     NULL, NULL, AT(addresses), 0, 0},
    {"jobs", 0, ARG_UINT, "N", "stored for snapshot, restore and scale", "1000000", NULL, AT(jobs),
     JOBS_MIN, JOBS_MAX},
    {"schedules", 0, ARG_UINT, "N", "created for schedules and scale", "1000000", NULL,
     AT(schedules), JOBS_MIN, SCHEDULES_MAX},
    {"state", 0, ARG_SIZE, "SIZE", "of state for install", "256MiB", NULL, AT(state_bytes),
     STATE_BYTES_MIN, STATE_BYTES_MAX},
    {"lease-reads", 0, ARG_FLAG, NULL, "the nodes run with cluster.raft.lease_reads", NULL, NULL,
     AT(lease_reads), 0, 0},
    {"duration", 0, ARG_DURATION, "TIME", "of each measurement instead of 4.5s (--quick: 1.5s)",
     NULL, NULL, AT(duration_ms), DURATION_MS_MIN, DURATION_MS_MAX},
    {"concurrency", 0, ARG_STRING, "N[,N...]",
     "calls outstanding in submit, 1 to 1024 (default: 1,16,64,256)", NULL, NULL, AT(concurrency),
     0, 0},
    {"payload", 0, ARG_SIZE, "SIZE", "of an environment variable in each job", "100B", NULL,
     AT(payload_bytes), 0, BENCH_PAYLOAD_BYTES_MAX},
    {"via", 0, ARG_CHOICE, NULL, "where submits go; any: to all nodes in turn", "leader", via_names,
     AT(via), 0, 0},
    {"channels", 0, ARG_UINT, "N", "connections to each node, 1 to 16", "2", NULL, AT(channels), 1,
     BENCH_CHANNELS_MAX},
    {"dir", 0, ARG_STRING, "DIR", "make the temporary directory there", ".", NULL, AT(dir), 0, 0},
    {"json", 0, ARG_STRING, "FILE", "write the figures as a JSON list; - is standard output", NULL,
     NULL, AT(json_file), 0, 0},
    {"output", 'o', ARG_CHOICE, NULL, "form of the output", "table", output_names, AT(output), 0,
     0},
};

const struct arg_command bench_command = {
    .abbreviates = true,
    .name = "bench",
    .summary = "measure a cluster beside what its disk allows",
    .positional = "[NAME...]",
    .details =
        "Measure a three-node cluster of this program beside the floor that the disk sets. It is\n"
        "started in a temporary directory of the current one, stopped and removed afterwards.\n"
        "\n"
        "What is measured:\n"
        "  submit        SubmitJob, closed loop: 1, 16, 64 and 256 calls outstanding\n"
        "  submit_batch  SubmitJobs of 64 jobs a call, 4 and 16 calls outstanding; OPS/S are jobs\n"
        "                Both run with the workers off, so that acknowledging is measured and\n"
        "                not running; the jobs stay pending\n"
        "  read          GetJob, linearizable, closed loop, 1 and 256 calls outstanding, all "
        "through\n"
        "                the leader; read_follower: all through another node\n"
        "  e2e_noop      jobs that do nothing, from submit to the event that says Completed, with\n"
        "                2,048 open in batches, and with 256 and one submitted one by one\n"
        "  e2e_exec      the same with /bin/true, 96 open, beside a bare loop of posix_spawn\n"
        "  failover      from kill -9 of the leader to the next acknowledged submit through the\n"
        "                other nodes; 20 trials; no load beside\n"
        "  transfer      leadership handed over 50 times under 2,000 submits/s; the time is the\n"
        "                longest without an acknowledged submit around each\n"
        "  idle          processor time and memory of nodes that have nothing to do\n"
        "  floor         before and after: three processes at once overwrite 4 KiB + fdatasync;\n"
        "                X FLOOR is a median divided by the median of both\n"
        "\n"
        "Only by name or with --full, because they take minutes and gigabytes of disk:\n"
        "  snapshot      submits at 2,000/s over --jobs completed jobs, without and with a "
        "snapshot\n"
        "                each second, and what one snapshot cost\n"
        "  restore       a backup of these jobs: written, then made into a new cluster\n"
        "  install       a node is killed and replaced by an empty one at --state of state, under\n"
        "                2,000 submits/s: their time before and meanwhile, memory, time to catch "
        "up\n"
        "  schedules     --schedules idle schedules: creating them, then processor time and "
        "memory;\n"
        "                from an election to the new leader's first tick; a node's start\n"
        "  outage        schedules of every second, all nodes off for 45 days (libfaketime): the\n"
        "                longest turn of a node's loop, the time until a leader, until ticks are\n"
        "                on time again\n"
        "  scale         submits, 256 outstanding, to an empty cluster and to one with --jobs\n"
        "                completed jobs and --schedules idle schedules: processor time for each\n"
        "\n"
        "With --address: submit, submit_batch, read, e2e_noop and e2e_exec; the jobs stay in that\n"
        "cluster, and the floor is that of this machine's disk, here.\n"
        "\n"
        "In JSON, times are microseconds, cpu_pct and rss_mib those of the busiest and of the\n"
        "largest server process (100 = one core), and numbers that do not apply are 0.",
    .examples =
        "  chronos bench\n"
        "  chronos bench --quick --json bench.json\n"
        "  chronos bench --only submit --concurrency 1,8 --duration 20s\n"
        "  chronos bench --address 10.0.0.1:7400 --only e2e_noop",
    ARG_OPTIONS(options, struct bench_values),
    .rest_max = SIZE_MAX,
    .run = bench_run,
};
