/* How much processor time a page of metrics takes, in a state of so many waiting jobs and
 * schedules. Not a test; run it by hand: bench_metrics [jobs] [schedules] Method: a node that leads
 * itself; its state is filled past the log, and the node makes no turn behind that. */
#include "unit/server/api/api_world.h"

#include "server/api/metrics/metrics.h"
#include "core/node/controller.h"
#include "unit/core/fsm/schedule_fixture.h"

#include <stdlib.h>
#include <time.h>

#define PAGES 500
#define NOW_MS 1800000000000LL

static double cpu_ms(void) {
    struct timespec t;

    (void) clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &t);
    return (double) t.tv_sec * 1e3 + (double) t.tv_nsec / 1e6;
}

/* @command is released. */
static void apply(struct fsm *f, struct bytes *command) {
    const struct fsm_output *out;
    struct errtext e = {""};
    int r =
        fsm_apply(f, fsm_applied_index(f) + 1, fsm_applied_term(f), bytes_slice(command), &out, &e);

    if (r == 0 && fsm_wants_write_back(f))
        r = fsm_write_back(f);
    if (r < 0 || out->results[0].code != FSM_OK) {
        (void) fprintf(stderr, "apply: %s: %s\n", err_name(r), e.s);
        exit(1);
    }
    bytes_unref(command);
}

static void measure(struct world *w, const char *what) {
    struct buf page;
    double begun;

    buf_init(&page, 1UL << 24);
    begun = cpu_ms();
    for (int i = 0; i < PAGES; i++) {
        buf_clear(&page);
        if (metrics_write(w->api, &page) < 0)
            exit(1);
    }
    (void) printf("%-40s %.3f ms, %zu bytes\n", what, (cpu_ms() - begun) / PAGES, page.len);
    (void) fflush(stdout);
    buf_done(&page);
}

int main(int argc, char **argv) {
    long jobs = argc > 1 ? strtol(argv[1], NULL, 10) : 1000000,
         schedules = argc > 2 ? strtol(argv[2], NULL, 10) : 1000000;
    struct world *w = world_new(1, 1000, 256);
    struct fsm *f = replica_fsm(w->replica);
    struct answer a;
    char text[64];

    submit(w, 5000, &a); /* it leads */
    free(a.data);
    measure(w, "1 job");
    for (long i = 0; i < jobs; i++)
        apply(f, cmd_submit("", "", "", 1, NOW_MS));
    (void) snprintf(text, sizeof(text), "%ld jobs", jobs);
    measure(w, text);
    for (long i = 0; i < schedules; i++) {
        struct put_args p = {.name = text};

        (void) snprintf(text, sizeof(text), "s%ld", i);
        apply(f, cmd_put_schedule(&p, NOW_MS));
    }
    (void) snprintf(text, sizeof(text), "%ld jobs, %ld schedules", jobs, schedules);
    measure(w, text);
    _exit(0); /* log and state do not agree: nothing more may be done with them */
}
