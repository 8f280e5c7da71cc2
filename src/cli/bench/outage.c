#include "cli/bench/outage.h"

#include "cli/bench/schedules.h"

#include <glob.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define LIBRARY "/usr/lib/*/faketime/libfaketimeMT.so.1"
#define DAYS 45
#define WARM_MS 2000U
#define READY_MS 120000U
#define STATUS_MS 500U
#define POLL_MS 20U

bool outage_begin(void) {
    char offset[32];
    glob_t found;
    bool ok;

    if (glob(LIBRARY, 0, NULL, &found) != 0)
        return false;
    (void) snprintf(offset, sizeof(offset), "-%dd", DAYS);
    ok = setenv("LD_PRELOAD", found.gl_pathv[0], 1) == 0 && setenv("FAKETIME", offset, 1) == 0 &&
         setenv("FAKETIME_DONT_FAKE_MONOTONIC", "1", 1) == 0;
    globfree(&found);
    if (!ok)
        outage_end();
    return ok;
}

void outage_end(void) {
    (void) unsetenv("LD_PRELOAD");
    (void) unsetenv("FAKETIME");
    (void) unsetenv("FAKETIME_DONT_FAKE_MONOTONIC");
}

struct progress {
    uint64_t leader_ns; /* 0 until a leader is seen */
    uint64_t on_time;   /* ticks that fired on time, summed over all nodes */
    uint64_t turn_max_us;
};

/* Updates @p from the status of each node. Returns BENCH_OK or a BENCH_* error. */
static int look(struct target *t, struct progress *p) {
    p->on_time = 0;
    for (size_t i = 0; i < t->count; i++) {
        Chronos__V1__GetClusterStatusResponse *s;
        struct errtext why = {""};
        int r = target_status(t, i, STATUS_MS, &s, &why);

        if (r == BENCH_FAILED)
            continue; /* the node is still starting */
        if (r != BENCH_OK)
            return r;
        if (p->leader_ns == 0 && s->leader_id != 0)
            p->leader_ns = uv_hrtime();
        p->turn_max_us = MAX(p->turn_max_us, s->turn_max_us);
        for (size_t k = 0; k < s->n_lateness; k++)
            p->on_time += strcmp(s->lateness[k]->cause, "on time") == 0 ? s->lateness[k]->count : 0;
        chronos__v1__get_cluster_status_response__free_unpacked(s, NULL);
    }
    return BENCH_OK;
}

int outage_run(struct target *t, uint64_t count, struct bench_result *ret) {
    struct bench_result ignored;
    struct progress p = {0};
    uint64_t begin;
    int r;

    bench_progress(t->b, "outage, %" PRIu64 " schedules, %d days...", count, DAYS);
    r = schedules_create(t, true, count, &ignored);
    if (r == BENCH_OK)
        r = bench_pause(t->b, WARM_MS);
    if (r != BENCH_OK)
        return r;
    cluster_halt(t->cluster);
    outage_end();
    begin = uv_hrtime();
    r = cluster_resume(t->cluster);
    while (r == BENCH_OK && p.on_time < count) {
        if (uv_hrtime() - begin > READY_MS * NS_PER_MS)
            return bench_fail("outage: %" PRIu64 " of %" PRIu64
                              " schedules are on time again after %u s",
                              p.on_time, count, READY_MS / 1000);
        r = look(t, &p);
        if (r == BENCH_OK)
            r = bench_pause(t->b, POLL_MS);
    }
    *ret = (struct bench_result){.name = "outage", .no_ratio = true, .count = count};
    bench_result_extra(ret, "days", DAYS);
    bench_result_extra(ret, "longest_turn_ms", (double) p.turn_max_us / 1e3);
    bench_result_extra(ret, "leader_ms", (double) (p.leader_ns - begin) / 1e6);
    bench_result_extra(ret, "on_time_again_ms", (double) (uv_hrtime() - begin) / 1e6);
    return r;
}
