#include "cli/call/cron_hosts.h"

#include "cli/call/schedule_calls.h"
#include "cli/must.h"

#include <string.h>
#include <unistd.h>

#define CONFIRM_MS 3000
#define SCAN_MS 5000 /* after CONFIRM_MS */
#define POLL_MS 200
#define REPEAT (-1) /* differs from every exit code */

static const struct schedule_filter by_host = {.only_by_host = true};

struct survey {
    char *const *queues;
    size_t count;
    int64_t end_ms;
    struct buf warned; /* a list of hosts */
};

bool cron_hosts_contain(const struct buf *hosts, const char *worker) {
    for (size_t at = 0; at < hosts->len; at += strlen((const char *) hosts->data + at) + 1)
        if (strcmp((const char *) hosts->data + at, worker) == 0)
            return true;
    return false;
}

static int add_host(void *hosts, const Chronos__V1__Schedule *s) {
    if (s->cron_start && s->spec->job && !cron_hosts_contain(hosts, s->spec->job->host))
        must_print(hosts, "%s%c", s->spec->job->host, '\0');
    return 0;
}

int cron_hosts_list(struct client *c, struct buf *hosts) {
    hosts->max = SCHEDULE_ARENA_BYTES;
    return schedule_each(c, &by_host, add_host, hosts);
}

bool cron_hosts_is_paused(const Chronos__V1__Schedule *s) {
    return s->cron_start
               ? s->cron_start->paused_until_ms < 0 || s->cron_start->paused_until_ms > cli_now_ms()
               : s->paused;
}

void cron_hosts_warn(const char *worker, const char *change) {
    text_warn(
        "worker %s has not confirmed the %s, and may still start its crontab entries; \"chronos "
        "cron hold\" on its host stops them",
        worker, change);
}

static int check_entry(void *arg, const Chronos__V1__Schedule *s) {
    struct survey *x = arg;
    const Chronos__V1__JobSpec *job = s->spec->job;
    bool applies = x->count == 0;

    if (cli_now_ms() > x->end_ms + SCAN_MS) {
        text_warn(
            "not all schedules were checked in time; \"chronos schedule list\" shows the crontab "
            "entries whose hosts have not confirmed the change");
        return EXIT_CODE_FAILED;
    }
    if (!job || !s->cron_start || !s->cron_start->pause_unconfirmed)
        return 0;
    for (size_t i = 0; i < x->count; i++)
        applies = applies || strcmp(x->queues[i], job->queue) == 0;
    if (!applies || cron_hosts_contain(&x->warned, job->host))
        return 0;
    if (cli_now_ms() < x->end_ms)
        return REPEAT;
    must_print(&x->warned, "%s%c", job->host, '\0');
    if (s->cron_start->paused_until_ms != 0)
        cron_hosts_warn(job->host, "pause");
    else
        text_warn(
            "worker %s has not confirmed the end of the pause, and may not start its crontab "
            "entries yet",
            job->host);
    return 0;
}

void cron_hosts_await_pause(struct client *c, char *const *queues, size_t count) {
    struct survey x = {.queues = queues,
                       .count = count,
                       .end_ms = cli_now_ms() + CONFIRM_MS,
                       .warned.max = SCHEDULE_ARENA_BYTES};

    (void) fflush(stdout);
    while (schedule_each(c, &by_host, check_entry, &x) == REPEAT)
        (void) usleep(POLL_MS * 1000);
    buf_done(&x.warned);
}
