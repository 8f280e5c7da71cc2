/* Raises an alarm if two applications serve one task name on a common queue, because each would run
 * the other's jobs.
 *
 * A worker names its application with a label. Versions and pools of one application have the same
 * name. A worker without the label is ignored, because it cannot be told from another version of
 * any application. Each pair of applications has one alarm, for its first task. Thread: the loop.
 */
#include "base/patterns.h"
#include "core/controllers/controllers.h"
#include "lib/job/require.h"
#include "lib/schedule/schedule_owner.h"

#include "chronos/generated/schema_limits.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define PAIRS_MAX 32
#define ARENA_BYTES (64UL << 20)
#define APP_SHOWN "%.128s"

/* The workers of one application that have the same tasks and queues. */
struct pool {
    const char *app, *tasks, *queues;
    struct pool *next;
};

struct offer {
    const char *task;
    const struct pool *pool;
};

struct reported {
    const char *apps[PAIRS_MAX][2];
    size_t count;
};

/* Returns the pools of the connected workers that name their application, and the number of their
 * tasks in *ret_tasks. Returns NULL if there are fewer than two applications or no memory. */
static struct pool *find_pools(const struct fsm *f, struct arena *arena, size_t *ret_tasks) {
    struct pool *pools = NULL, *p;
    bool differ = false;
    size_t tasks = 0;

    for (const struct fsm_worker *w = fsm_worker_first(f); w; w = w->next) {
        const struct require_labels labels = {.worker = w->id, .labels = w->labels};
        const struct pool own = {require_label(&labels, slice_of_text(APP_LABEL)), w->tasks,
                                 w->queues ? w->queues : "*", pools};

        if (!own.tasks || !own.app || !own.app[0] || w->draining || !fsm_worker_is_connected(f, w))
            continue;
        for (p = pools; p; p = p->next)
            if (strcmp(p->app, own.app) == 0 && strcmp(p->queues, own.queues) == 0 &&
                strcmp(p->tasks, own.tasks) == 0)
                break;
        if (p)
            continue;
        differ = differ || (pools && strcmp(pools->app, own.app) != 0);
        pools = arena_memdup(arena, &own, sizeof(own));
        if (!pools)
            return NULL;
        for (const char *s = own.tasks; s; s = strchr(s + 1, ' '))
            tasks++;
    }
    *ret_tasks = tasks;
    return differ ? pools : NULL;
}

static int compare_offers(const void *a, const void *b) {
    const struct offer *x = a, *y = b;
    int c = strcmp(x->task, y->task);

    c = c != 0 ? c : strcmp(x->pool->app, y->pool->app);
    return c != 0 ? c : strcmp(x->pool->queues, y->pool->queues);
}

/* Returns the first name or pattern of @list that @other overlaps, or else covers if @covers is
 * true. The result is empty if there is none. */
static struct slice first_queue(const char *list, const char *other, bool covers) {
    while (*list) {
        const struct slice name = slice_of(list, strcspn(list, " "));

        if (covers ? patterns_have(other, name) : patterns_overlap(slice_of_text(other), name))
            return name;
        list += name.len + (list[name.len] == ' ');
    }
    return slice_of("", 0);
}

/* Returns a queue, or else a pattern, that both lists serve. It is empty if there is none. */
static struct slice common_queue(const char *a, const char *b) {
    struct slice name = first_queue(a, b, /* covers= */ true);

    name = name.len > 0 ? name : first_queue(b, a, /* covers= */ true);
    name = name.len > 0 ? name : first_queue(a, b, /* covers= */ false);
    return slice_is(name, "*") ? slice_of_text(SCHEMA_JOB_SPEC_QUEUE_DEFAULT) : name;
}

/* Emits the alarm and returns true if the pools of @x and @y conflict, unless their applications
 * have been reported. */
static bool report(const struct offer *x, const struct offer *y, struct reported *seen,
                   const struct alarm_sink *out) {
    const char *a = x->pool->app, *b = y->pool->app;
    struct alarm alarm;
    struct slice queue;

    if (strcmp(a, b) == 0)
        return false;
    for (size_t i = 0; i < seen->count; i++)
        if (strcmp(seen->apps[i][0], a) == 0 && strcmp(seen->apps[i][1], b) == 0)
            return false;
    queue = common_queue(x->pool->queues, y->pool->queues);
    if (queue.len == 0)
        return false;
    seen->apps[seen->count][0] = a;
    seen->apps[seen->count++][1] = b;
    alarm_set(&alarm, ALARM_TASK_SHARED, x->task,
              "the applications " APP_SHOWN " and " APP_SHOWN
              " both serve it, so each can run the other's jobs",
              a, b);
    (void) snprintf(alarm.task, sizeof(alarm.task), "%s", x->task);
    (void) snprintf(alarm.queue, sizeof(alarm.queue), "%.*s", (int) queue.len,
                    (const char *) queue.data);
    alarm_emit(out, &alarm);
    return true;
}

static void alarms(struct replica *r, const struct alarm_sink *out) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = ARENA_BYTES};
    struct reported seen = {0};
    const struct pool *pools;
    struct offer *offers;
    size_t tasks = 0, n = 0;

    if (out->local_only)
        return;
    pools = find_pools(replica_fsm(r), &arena, &tasks);
    offers = pools ? arena_alloc(&arena, tasks * sizeof(*offers)) : NULL;
    if (!offers)
        return;
    for (const struct pool *p = pools; p; p = p->next)
        for (char *rest = arena_strdup(&arena, p->tasks); rest && n < tasks;)
            offers[n++] = (struct offer){strsep(&rest, " "), p};
    qsort(offers, n, sizeof(*offers), compare_offers);
    for (size_t i = 0, end = 0; i < n && seen.count < PAIRS_MAX;) {
        size_t k = i + 1;

        while (end < n && strcmp(offers[end].task, offers[i].task) == 0)
            end++;
        while (k < end && !report(&offers[i], &offers[k], &seen, out))
            k++;
        i = k < end ? end : i + 1; /* the task is the subject, so it has at most one alarm */
    }
}

const struct controller shared_tasks_controller = {.alarms = alarms};
