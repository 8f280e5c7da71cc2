/* QueueService: the settings and job counts of queues. Thread: the event loop. */
#include "server/api/api_impl.h"
#include "server/api/jobs/queue_names.h"
#include "server/api/omitted.h"
#include "server/api/schedules/schedule_rpc.h"

#include "core/controllers/queues/queue_health.h"
#include "lib/job/job_id.h"
#include "server/api/access/access.h"
#include "server/api/jobs/queue_activity.h"
#include "server/api/notify/notify_rule.h"
#include "server/api/stop.h"
#include "server/api/timed_pause.h"
#include "server/api/workflows/approval_warnings.h"
#include "core/fsm/versions/versions.h"

#include "chronos/generated/queue_api_copies.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define CIRCUITS_SHOWN 100
#define CIRCUITS_LISTED 5 /* for each queue of a list */
#define CLOCK_EVERY 64    /* queues that a list examines between two readings of the clock */
#define NO_RULE CHRONOS__V1__LONGER_PAUSE_RULE__LONGER_PAUSE_RULE_UNSPECIFIED

/* A Queue message together with its submessages. */
struct view {
    Chronos__V1__Queue queue;
    struct queue_settings_view parts;
};

struct circuit_view {
    Chronos__V1__Circuit circuit;
    char job_id[JOB_ID_BYTES_MAX];
};

/* Adds up to @max of the open circuits of @q to @v. Returns 0 or -ENOMEM. */
static int add_circuits(struct api *a, const struct fsm_queue *q, size_t max, struct view *v) {
    const struct fsm_lane *lanes[CIRCUITS_SHOWN];
    size_t count = fsm_circuits_list(q, lanes, max);
    struct circuit_view *views = arena_alloc(&a->scratch, (count + 1) * sizeof(*views));

    v->queue.circuits = arena_alloc(&a->scratch, (count + 1) * sizeof(*v->queue.circuits));
    if (!views || !v->queue.circuits)
        return -ENOMEM;
    v->queue.open_circuits = q->open_circuits;
    for (size_t i = 0; i < count; i++) {
        const struct fsm_circuit *from = lanes[i]->circuit;
        Chronos__V1__Circuit *c = &views[i].circuit;

        chronos__v1__circuit__init(c);
        c->limit_key = lanes[i]->key ? lanes[i]->key : c->limit_key;
        c->failures = from->failures;
        c->opened_at_ms = from->opened_at_ms;
        if (from->probes == 0)
            c->probe_at_ms = from->probe_ms + fsm_clock_steps_ms(replica_fsm(a->replica));
        c->pending = lanes[i]->jobs - lanes[i]->running;
        job_id_format(from->by_age.tie, views[i].job_id);
        c->last_job_id = views[i].job_id;
        v->queue.circuits[v->queue.n_circuits++] = c;
    }
    return 0;
}

/* Fills @v, which must not be moved afterward because it points into itself. Returns 0 or a
 * negative error. */
static int view_of(struct api *a, const char *name, size_t circuits_max, struct view *v) {
    struct fsm *f = replica_fsm(a->replica);
    const struct fsm_queue *q = fsm_queue_find(f, name);
    const struct fsm_queue_limits *l = q ? &q->limits : NULL;
    Chronos__Internal__V1__QueueRecord *rec;

    chronos__v1__queue__init(&v->queue);
    chronos__v1__queue_settings__init(&v->parts.settings);
    v->queue.name = (char *) (uintptr_t) name;
    v->queue.settings = &v->parts.settings;
    if (!q)
        return 0;
    v->queue.version = fsm_version(f, FSM_OBJECT_QUEUE, slice_of_text(name));
    v->queue.running = q->running;
    v->queue.pending = q->pending;
    v->queue.paused_tasks = q->paused_tasks;
    v->queue.demand = fsm_queue_demand(f, q, replica_wall(a->replica).ms);
    v->queue.scaling = queue_health_is_scaling(a->replica, q);
    queue_settings_to_view(l, &v->parts);
    if (l->breaker_failures > 0 && add_circuits(a, q, circuits_max, v) < 0)
        return -ENOMEM;
    v->queue.paused = fsm_queue_paused(q, replica_wall(a->replica).ms);
    if (!v->queue.paused && !l->notifies)
        return 0;
    if (fsm_read_queue(f, name, &a->scratch, &rec) != 0)
        return -ENOENT;
    if (l->notifies)
        v->parts.settings.notify = chronos__v1__notify_rule__unpack(
            arena_pb(&a->scratch), rec->notify.len, rec->notify.data);
    if (l->notifies && !v->parts.settings.notify)
        return -ENOMEM;
    v->queue.paused_until_ms = v->queue.paused ? l->paused_until_ms : 0;
    v->queue.pause_reason = v->queue.paused ? rec->pause_reason : v->queue.pause_reason;
    return 0;
}

/* Adds the activity and the tasks for @period to @queue. Returns 0 or -ENOMEM. */
static int add_activity(struct api *a, Chronos__V1__ActivityPeriod period,
                        Chronos__V1__Queue *queue) {
    struct activity_reader *x = queue_activity_begin(a, period);

    return x ? queue_activity_add(x, queue) : -ENOMEM;
}

/* ---- changes --------------------------------------------------------------------------------- */

/* The object of a change. */
struct target {
    char queue[FSM_QUEUE_BYTES_MAX + 1];
    char task[FSM_TALLY_TASK_BYTES_MAX + 1]; /* "" for the queue itself */
    int64_t until_ms;                        /* the requested end of a pause, or 0 */
    bool pauses_queue;
};

/* Returns a sentence if a name in @t may be misspelled, and NULL otherwise. */
static const char *task_warning(struct api *a, const struct target *t, bool has_changed) {
    const struct fsm_queue *q = fsm_queue_find(replica_fsm(a->replica), t->queue);
    const struct fsm_backlog *b = q ? bytesmap_get(&q->tasks, slice_of_text(t->task)) : NULL;

    if (has_changed && (!b || b->jobs > 0 || u64map_get(&history_of(a->replica)->rows, b->hash)))
        return NULL;
    return arena_printf(&a->scratch, "task %s %s in queue %s; check both names", t->task,
                        has_changed ? "is now paused, but has no unfinished or recent jobs"
                                    : "was not paused",
                        t->queue);
}

/* Responds with the queue of the call's target as of @index. @has_changed is false if a task was
 * to be resumed, but was not paused. */
static void answer(struct api_call *call, uint64_t index, bool has_changed,
                   const struct fsm_longer_pause *longer, Chronos__V1__Stop *stop) {
    const struct target *t = call->data;
    struct timed_pause_report report;
    Chronos__V1__SetQueueResponse resp = CHRONOS__V1__SET_QUEUE_RESPONSE__INIT;
    struct view v;
    char *warning, *warnings[3];
    int r;

    r = view_of(call->api, t->queue, CIRCUITS_SHOWN, &v);
    if (r == 0 && t->task[0])
        r = add_activity(call->api, CHRONOS__V1__ACTIVITY_PERIOD__ACTIVITY_PERIOD_HOUR, &v.queue);
    if (r < 0) {
        api_fail_read(call, "a queue", r);
        return;
    }
    warning =
        (char *) (uintptr_t) (t->task[0] ? task_warning(call->api, t, has_changed) /* only read */
                                         : cron_rpc_queue_warning(call->api, t->queue));
    resp.warnings = warnings;
    if (warning)
        warnings[resp.n_warnings++] = warning;
    resp.longer_pause =
        timed_pause_report(t->task[0] ? t->task : t->queue, t->until_ms, longer, &report);
    if (resp.longer_pause)
        warnings[resp.n_warnings++] = report.warning.s;
    if (t->pauses_queue &&
        (warning = approval_warnings_undecided(call, "pause", /* schedule_seq= */ 0, t->queue)))
        warnings[resp.n_warnings++] = warning;
    resp.stop = stop;
    resp.queue = &v.queue;
    resp.index = index;
    api_answer(call, &resp.base);
}

static void on_changed(struct api_call *call, const struct replica_proposed *res) {
    const struct fsm_result *result = api_accepted(call, res);
    Chronos__V1__Stop stop;

    if (result)
        answer(call, res->index, result->changed, &res->output->longer_pause,
               stop_describe(call, res, &stop));
}

/* Rejects the queue names "." and "..", because HTTP clients remove them from a URL path. Earlier
 * releases accepted these names, so they are allowed for a queue that already has settings or
 * unfinished jobs. Returns true if the call has failed or will be restarted. */
static bool reject_dot_name(struct api_call *call, const char *name) {
    if ((strcmp(name, ".") != 0 && strcmp(name, "..") != 0) ||
        fsm_queue_find(replica_fsm(call->api->replica), name))
        return false;
    if (!api_look_again(call))
        api_fail(call, RPC_INVALID_ARGUMENT,
                 "name: \".\" and \"..\" cannot be used in a URL; choose another name");
    return true;
}

/* @if_longer matters only for a timed pause. */
static void propose(struct api_call *call, Chronos__Internal__V1__SetQueue *body,
                    Chronos__V1__LongerPauseRule if_longer, struct api_condition condition) {
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(SET_QUEUE, set_queue, body);
    struct target *t;

    if (!timed_pause_check(call, body->paused_until_ms) || reject_dot_name(call, body->name))
        return;
    call->data = t = calloc(1, sizeof(*t));
    call->data_free = free;
    if (!t) {
        api_fail_memory(call);
        return;
    }
    (void) snprintf(t->queue, sizeof(t->queue), "%s", body->name);
    (void) snprintf(t->task, sizeof(t->task), "%s", body->task);
    t->until_ms = body->paused_until_ms;
    t->pauses_queue = body->paused && body->task[0] == '\0';
    body->keep_longer = timed_pause_keeps_longer(body->paused_until_ms, if_longer);
    /* The proposal is not retried, because a duplicate could undo another client's later change. */
    api_propose_if(call, &cmd, condition, on_changed);
}

/* Returns the mask of the fields that @req names, or of all fields if it names none. Returns 0 if a
 * name is unknown. */
static uint32_t bits_of(const Chronos__V1__SetQueueRequest *req) {
    uint32_t bits = req->n_fields == 0 ? QUEUE_SET_ALL : 0;

    for (size_t i = 0; i < req->n_fields; i++) {
        const uint32_t bit = queue_setting_bit(req->fields[i]);

        if (bit == 0)
            return 0;
        bits |= bit;
    }
    return bits;
}

/* Checks that an HTTP request that replaces all settings of the queue @name resets none by omitting
 * it. Returns false if the call has failed or will be restarted. */
static bool check_replacement(struct api_call *call, const char *name) {
    const char *omitted;
    struct view v;
    int r;

    if (api_look_again(call))
        return false;
    r = view_of(call->api, name, /* circuits_max= */ 0, &v);
    if (r < 0) {
        api_fail_read(call, "a queue", r);
        return false;
    }
    omitted = omitted_setting(call, &v.parts.settings);
    return !omitted || api_fail(call, RPC_FAILED_PRECONDITION,
                                "settings.%s: is omitted, so its stored value would be removed; "
                                "repeat it, or list the settings to change in \"fields\"",
                                omitted);
}

void handle_set_queue(struct api_call *call, void *request) {
    const Chronos__V1__SetQueueRequest *req = request;
    Chronos__Internal__V1__SetQueue body = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;
    const Chronos__V1__QueueSettings *s = req->settings;

    body.fields = bits_of(req);
    if (body.fields == 0) {
        api_fail(call, RPC_INVALID_ARGUMENT, "fields: each must be one of " QUEUE_SETTING_NAMES);
        return;
    }
    if ((body.fields & QUEUE_SET_NOTIFY) &&
        notify_rule_take(call, s->notify, "settings.notify", &body.notify) != 0)
        return;
    if (call->web && req->n_fields == 0 && !check_replacement(call, req->name))
        return;
    body.name = req->name;
    queue_settings_to_command(s, &body);
    propose(call, &body, NO_RULE, (struct api_condition){req->version, req->create_only});
}

void handle_pause_queue(struct api_call *call, void *request) {
    const Chronos__V1__PauseQueueRequest *req = request;
    Chronos__Internal__V1__SetQueue body = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;

    if (!req->force && !queue_names_check(call, req->name, "", /* is_pause= */ true))
        return;
    body.name = req->name;
    body.fields = QUEUE_SET_PAUSE;
    body.paused = true;
    body.paused_until_ms = req->until_ms;
    body.pause_reason = req->reason;
    propose(call, &body, req->if_longer, (struct api_condition){});
}

void handle_resume_queue(struct api_call *call, void *request) {
    const Chronos__V1__ResumeQueueRequest *req = request;
    Chronos__Internal__V1__SetQueue body = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;

    if (!queue_names_check(call, req->name, "", /* is_pause= */ false))
        return;
    body.name = req->name;
    body.fields = QUEUE_SET_PAUSE;
    propose(call, &body, NO_RULE, (struct api_condition){});
}

void handle_pause_task(struct api_call *call, void *request) {
    const Chronos__V1__PauseTaskRequest *req = request;
    Chronos__Internal__V1__SetQueue body = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;

    if (!req->force && !queue_names_check(call, req->name, req->task, /* is_pause= */ true))
        return;
    body.name = req->name;
    body.task = req->task;
    body.paused = true;
    body.paused_until_ms = req->until_ms;
    body.pause_reason = req->reason;
    propose(call, &body, req->if_longer, (struct api_condition){});
}

void handle_resume_task(struct api_call *call, void *request) {
    const Chronos__V1__ResumeTaskRequest *req = request;
    Chronos__Internal__V1__SetQueue body = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;

    if (!queue_names_check(call, req->name, req->task, /* is_pause= */ false))
        return;
    body.name = req->name;
    body.task = req->task;
    propose(call, &body, NO_RULE, (struct api_condition){});
}

/* ---- reads ----------------------------------------------------------------------------------- */

void handle_get_queue(struct api_call *call, void *request) {
    const Chronos__V1__GetQueueRequest *req = request;
    Chronos__V1__GetQueueResponse resp = CHRONOS__V1__GET_QUEUE_RESPONSE__INIT;
    struct view v;
    int r = view_of(call->api, req->name, CIRCUITS_SHOWN, &v);

    if (r == 0 && req->period != 0)
        r = add_activity(call->api, req->period, &v.queue);
    if (r < 0) {
        api_fail_read(call, "a queue", r);
        return;
    }
    resp.queue = &v.queue;
    resp.index = call->index;
    api_answer(call, &resp.base);
}

/* The visible queues of one page, and one more. It is in the scratch arena. */
struct search {
    const Chronos__V1__ListQueuesRequest *req;
    char last[FSM_QUEUE_BYTES_MAX + 1]; /* the last queue that was examined, or "" */
    size_t count;
    const char *names[];
};

/* Returns the first name after @after of a visible queue that has a history, or NULL. *@pos is the
 * position in x->rows, and must initially be 0. */
static const char *next_recorded(struct api_call *call, const struct activity_reader *x,
                                 const char *after, size_t *pos) {
    for (; x && *pos < x->count; ++*pos)
        if (strcmp(x->rows[*pos]->queue, after) > 0 &&
            access_sees_queue(access_token(call), x->rows[*pos]->queue))
            return x->rows[*pos]->queue;
    return NULL;
}

/* Fills @resp with one page of the queues in memory and, if @x is not NULL, of the queues that have
 * a history. Returns 0 or a negative error. */
static int fill_page(struct api_call *call, const struct search *found, struct activity_reader *x,
                     Chronos__V1__ListQueuesResponse *resp) {
    const Chronos__V1__ListQueuesRequest *req = found->req;
    struct arena *scratch = &call->api->scratch;
    const char *last = req->page_token;

    resp->queues = arena_alloc(scratch, req->page_size * sizeof(Chronos__V1__Queue *));
    resp->idle_queues = arena_alloc(scratch, req->page_size * sizeof(Chronos__V1__Queue *));
    for (size_t pos = 0;;) {
        const char *active = resp->n_queues < found->count ? found->names[resp->n_queues] : NULL;
        const char *recorded = next_recorded(call, x, last, &pos);
        const bool is_idle = recorded && (!active || strcmp(recorded, active) < 0);
        struct view *v;
        int r;

        if (!active && !recorded)
            return 0;
        if (resp->n_queues + resp->n_idle_queues == req->page_size ||
            (x && queue_activity_is_enough(x))) {
            resp->next_page_token = (char *) (uintptr_t) last; /* packing does not modify it */
            return 0;
        }
        last = is_idle ? recorded : active;
        v = resp->queues && resp->idle_queues ? arena_alloc(scratch, sizeof(*v)) : NULL;
        r = v ? view_of(call->api, last, CIRCUITS_LISTED, v) : -ENOMEM;
        if (r == 0 && x)
            r = queue_activity_add(x, &v->queue);
        if (r < 0)
            return r;
        *(is_idle ? &resp->idle_queues[resp->n_idle_queues++] : &resp->queues[resp->n_queues++]) =
            &v->queue;
    }
}

static void answer_page(struct api_call *call, const struct search *found) {
    const Chronos__V1__ListQueuesRequest *req = found->req;
    Chronos__V1__ListQueuesResponse resp = CHRONOS__V1__LIST_QUEUES_RESPONSE__INIT;
    struct activity_reader *x = req->period ? queue_activity_begin(call->api, req->period) : NULL;
    int r;

    if (x)
        x->omit_task_intervals = req->omit_task_intervals;
    r = req->period && !x ? -ENOMEM : fill_page(call, found, x, &resp);
    if (r < 0) {
        api_fail_read(call, "a queue", r);
        return;
    }
    resp.idle_queues_incomplete =
        x && history_of(call->api->replica)->kinds[0].count == HISTORY_ROWS_MAX;
    resp.index = call->index;
    api_answer(call, &resp.base);
}

/* Finds the queues of the page, and responds. A pattern that starts with "*" makes it examine the
 * queues of all scopes, so it may continue in later iterations. */
static void find_page(struct api_call *call, void *search) {
    const struct fsm_token *t = access_token(call);
    const struct fsm *f = replica_fsm(call->api->replica);
    const bool sees_none = access_is_scoped(t) && t->queues[0] == '\0';
    struct search *s = search;
    const char *after = s->last[0] != '\0' ? s->last : s->req->page_token;
    const struct fsm_queue *q;

    if (api_reject_if_quarantined(call))
        return;
    for (size_t i = 1; !sees_none && s->count <= s->req->page_size &&
                       (q = fsm_queue_after(f, after, t ? t->queues : ""));
         i++) {
        after = q->name;
        if (access_sees_queue(t, q->name) &&
            !(s->names[s->count++] = arena_strdup(&call->api->scratch, q->name))) {
            api_fail_memory(call);
            return;
        }
        /* A search that skips queues yields early, or one iteration would give it two shares. */
        if (i % CLOCK_EVERY == 0 &&
            ((s->last[0] == '\0' && s->count < i / 2) || api_slice_is_over(call))) {
            (void) snprintf(s->last, sizeof(s->last), "%s", q->name);
            api_yield(call, s, find_page);
            return;
        }
    }
    answer_page(call, s);
}

void handle_list_queues(struct api_call *call, void *request) {
    const Chronos__V1__ListQueuesRequest *req = request;
    struct search *s =
        arena_zalloc(&call->api->scratch, sizeof(*s) + (req->page_size + 1) * sizeof(s->names[0]));

    if (!s) {
        api_fail_memory(call);
        return;
    }
    s->req = req;
    find_page(call, s);
}
