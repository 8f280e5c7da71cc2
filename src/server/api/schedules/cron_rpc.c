/* CronService: a host manages the schedules of its own crontab entries.
 *
 * The caller supplies only the fields that a crontab determines, and the node merges them with the
 * stored overrides. A host therefore cannot choose a queue, a secret, a notifier or another worker.
 * Thread: the loop. */
#include "server/api/schedules/schedule_rpc.h"

#include "base/patterns.h"
#include "core/controllers/workers/cron_report.h"
#include "core/fsm/access/hosts.h"
#include "lib/codec/pack.h"
#include "lib/secrets/masked.h"
#include "server/api/access/access.h"

#include "chronos/v1/cron_service.pb-c.h"

#include <errno.h>
#include <string.h>

#define CHANGE(x) CHRONOS__V1__CRON_CHANGE__CRON_CHANGE_##x
#define PAGE_SIZE 1000
#define TRIES_MAX 16
#define WARNING_READS_MAX 1000
#define QUEUE_BYTES (4 * SCHEMA_JOB_SPEC_QUEUE_BYTES_MAX + 1) /* see entry_queue() */

/* Returns true if the caller may act for @host. Otherwise the call has failed or starts again. */
static bool is_host(struct api_call *call, const Chronos__V1__CronHost *host) {
    const struct fsm *f = replica_fsm(call->api->replica);
    const struct fsm_worker *w = fsm_worker_find(f, host->worker_id);

    if (call->host[0] != '\0' && strcmp(call->host, host->worker_id) != 0)
        return api_fail(call, RPC_PERMISSION_DENIED,
                        "the certificate belongs to worker %s, not to %s", call->host,
                        host->worker_id);
    if (w && fsm_worker_is_connected(f, w) && w->incarnation == host->incarnation && !w->tasks)
        return true;
    if (!api_look_again(call))
        api_fail(
            call, RPC_FAILED_PRECONDITION,
            "worker %s is not connected from this host; see \"systemctl status chronos-worker\"",
            host->worker_id);
    return false;
}

/* Returns the queue of the new entries of the worker @id. If the caller's scope lacks the default
 * queue, that is the worker's first queue, with "cron" in place of each "*". */
static char *entry_queue(struct api_call *call, const char *id, char out[QUEUE_BYTES]) {
    const char *from = fsm_worker_find(replica_fsm(call->api->replica), id)->queues;
    char *end = out;

    if (!from || access_sees_queue(access_token(call), "default"))
        from = "default";
    for (; *from != '\0' && *from != ' '; from++)
        end = *from == '*' ? mempcpy(end, "cron", strlen("cron")) : mempcpy(end, from, 1);
    *end = '\0';
    return out;
}

/* Returns why the connected worker @w would start no entry, or NULL. */
static const char *obstacle(struct replica *r, const struct fsm_worker *w, const char *queue) {
    const struct fsm_queue *q = fsm_queue_find(replica_fsm(r), queue);
    struct fsm_work_pause pause;

    fsm_work_pause(replica_fsm(r), &pause);
    if (w->draining)
        return "the worker is drained";
    if (w->queues && !patterns_have(w->queues, slice_of_text(queue)))
        return "the worker does not take the queue \"default\"";
    if (q && fsm_queue_paused(q, replica_wall(r).ms))
        return strcmp(queue, "default") == 0 ? "the queue \"default\" is paused"
                                             : "its queue is paused";
    return pause.paused ? "the cluster is paused" : NULL;
}

void handle_check_cron_host(struct api_call *call, void *request) {
    Chronos__V1__CheckCronHostResponse resp = CHRONOS__V1__CHECK_CRON_HOST_RESPONSE__INIT;
    const Chronos__V1__CheckCronHostRequest *req = request;
    const struct fsm *f = replica_fsm(call->api->replica);
    const struct fsm_worker *w = fsm_worker_find(f, req->host->worker_id);
    Chronos__V1__CronStart new_entry;
    char queue[QUEUE_BYTES];
    const char *why;

    if (!is_host(call, req->host))
        return;
    (void) entry_queue(call, w->id, queue);
    why = req->allow_held ? NULL : obstacle(call->api->replica, w, queue);
    if (why) {
        api_fail(call, RPC_FAILED_PRECONDITION, "no entry can run, because %s", why);
        return;
    }
    new_entry = cron_report_start(f, w, NULL, NULL, queue, replica_wall(call->api->replica).ms);
    resp.new_entry = fsm_worker_starts_entries(f, w) ? &new_entry : NULL;
    resp.feature_level = fsm_feature_level(f);
    resp.lacks_notifier = !fsm_notifier_first(f);
    resp.now_ms = replica_wall(call->api->replica).ms;
    resp.index = call->index;
    api_answer(call, &resp.base);
}

void handle_list_cron_entries(struct api_call *call, void *request) {
    const Chronos__V1__ListCronEntriesRequest *req = request;
    Chronos__V1__ListSchedulesRequest list = CHRONOS__V1__LIST_SCHEDULES_REQUEST__INIT;
    struct slice packed;

    if (!is_host(call, req->host))
        return;
    call->lists_own = true;
    list.page_token = req->page_token;
    packed = pack_slice(&list.base, &call->api->scratch);
    if (packed.data)
        schedule_rpc_list(call, packed, PAGE_SIZE, req->host->worker_id);
    else
        api_fail_memory(call);
}

/* ---- changes --------------------------------------------------------------------------------- */

static void on_changed(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__ChangeCronEntryResponse resp = CHRONOS__V1__CHANGE_CRON_ENTRY_RESPONSE__INIT;

    /* A tick or another change came first. */
    if (res->output->results_count == 1 && res->output->results[0].code == FSM_VERSION_MISMATCH &&
        call->tries++ < TRIES_MAX) {
        api_read(call, CHRONOS__V1__CONSISTENCY__CONSISTENCY_LINEARIZABLE, NULL,
                 handle_change_cron_entry);
        return;
    }
    resp.index = res->index;
    if (schedule_rpc_result(call, res, "name"))
        api_answer(call, &resp.base);
}

static bool is_entry(const Chronos__V1__ScheduleSpec *e) {
    return e && e->job && e->n_cron > 0 && cron_entry_is_mirrored(e) &&
           cron_entry_is_crons_file(schedule_spec_label(e, CRONTAB_FILE_LABEL)) &&
           (e->job->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL ||
            e->job->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_COMMAND);
}

/* @stored, @s and @rec are NULL for a new schedule. */
static void put(struct api_call *call, const Chronos__V1__ChangeCronEntryRequest *req,
                Chronos__V1__ScheduleSpec *stored, const struct fsm_schedule *s,
                const Chronos__Internal__V1__ScheduleRecord *rec) {
    Chronos__V1__ScheduleSpec fresh = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    Chronos__V1__ScheduleSpec *spec = stored ? stored : &fresh;
    Chronos__V1__JobSpec job = CHRONOS__V1__JOB_SPEC__INIT;
    char queue[QUEUE_BYTES];

    if (!is_entry(req->entry)) {
        api_fail(call, RPC_INVALID_ARGUMENT,
                 "entry: needs times, a command, and the labels " CRONTAB_FILE_LABEL
                 " and " CRONTAB_ENTRY_LABEL);
        return;
    }
    if (!stored) {
        fresh.job = &job;
        job.host = req->host->worker_id;
        job.queue = entry_queue(call, job.host, queue);
        cron_entry_set_policies(&fresh, cron_is_reboot(req->entry->cron[0]));
    } else if (!cron_entry_is_mirrored(stored) && stored->notify && !stored->job->mail_to[0]) {
        stored->notify->n_output_to = 0; /* an import has set these instead of mail_to */
    }
    spec->job->mail_to = req->entry->job->mail_to;
    if (cron_entry_take(spec, req->entry, &call->api->scratch) < 0)
        api_fail_memory(call);
    else
        schedule_rpc_put(call, spec, s, rec, on_changed);
}

static void act(struct api_call *call, Chronos__V1__CronChange what,
                const Chronos__Internal__V1__ScheduleRecord *rec) {
    Chronos__Internal__V1__PauseSchedule resume = CHRONOS__INTERNAL__V1__PAUSE_SCHEDULE__INIT;
    Chronos__Internal__V1__RunSchedule run = CHRONOS__INTERNAL__V1__RUN_SCHEDULE__INIT;
    Chronos__Internal__V1__DeleteSchedule remove = CHRONOS__INTERNAL__V1__DELETE_SCHEDULE__INIT;
    const Chronos__Internal__V1__LogCommand commands[] = {
        [CHANGE(RESUME)] = LOG_COMMAND(PAUSE_SCHEDULE, pause_schedule, &resume),
        [CHANGE(RUN)] = LOG_COMMAND(RUN_SCHEDULE, run_schedule, &run),
        [CHANGE(DELETE)] = LOG_COMMAND(DELETE_SCHEDULE, delete_schedule, &remove),
    };

    resume.name = run.name = remove.name = rec->name;
    /* A run for a boot is not manual (session_cron_describe()). It replaces any job of an older
     * version of the entry, which the host cancels. */
    run.ignore_overlap = rec->boot_worker[0] != '\0';
    run.reason = run.ignore_overlap ? CHRONOS__V1__TICK_REASON__TICK_REASON_BACKFILL
                                    : CHRONOS__V1__TICK_REASON__TICK_REASON_TRIGGER;
    remove.version = rec->version;
    api_propose(call, &commands[what], 0, on_changed);
}

void handle_change_cron_entry(struct api_call *call, void *request) {
    const Chronos__V1__ChangeCronEntryRequest *req = request;
    Chronos__Internal__V1__ScheduleRecord *rec = NULL;
    Chronos__V1__ScheduleSpec *stored = NULL;
    const struct fsm_schedule *s = NULL;

    if (!is_host(call, req->host))
        return;
    if (req->name[0] == '\0' && req->change == CHANGE(PUT)) {
        put(call, req, NULL, NULL, NULL);
        return;
    }
    if (schedule_rpc_find(call, req->name, &s, &rec) != 0)
        return;
    stored = validate_schedule_stored(rec, &call->api->scratch);
    if (!stored)
        api_fail_memory(call);
    else if (!cron_entry_is_of(stored, req->host->worker_id) ||
             !access_sees_schedule(access_token(call), rec) ||
             (req->change != CHANGE(PUT) && !cron_entry_is_mirrored(stored)))
        api_fail_missing(call, "name", "schedule", req->name);
    else if (req->change == CHANGE(PUT))
        put(call, req, stored, s, rec);
    else
        act(call, req->change, rec);
}

/* ---- the other methods ----------------------------------------------------------------------- */

int cron_rpc_view(struct api *a, const struct fsm_schedule *s,
                  const Chronos__Internal__V1__ScheduleRecord *rec, struct arena *arena,
                  Chronos__V1__Schedule *io) {
    const struct fsm *f = replica_fsm(a->replica);
    const struct fsm_worker *w =
        cron_entry_is_mirrored(io->spec) ? fsm_worker_find(f, io->spec->job->host) : NULL;
    Chronos__V1__CronStart start;
    const char *setting;

    if (!w || !fsm_worker_starts_entries(f, w))
        return 0;
    start = cron_report_start(f, w, s, rec, io->spec->job->queue, replica_wall(a->replica).ms);
    setting = cron_entry_needs_cluster(io->spec);
    if (setting)
        start.needs_cluster = (char *) (uintptr_t) setting; /* only read */
    /* The host starts a new entry even before it has told the cluster. */
    start.pause_unconfirmed = (start.by_host || (!start.needs_cluster[0] && !rec->retired)) &&
                              rec->host_paused_until_ms != start.paused_until_ms &&
                              (start.paused_until_ms != 0 || rec->host_paused_until_ms < 0 ||
                               rec->host_paused_until_ms > replica_wall(a->replica).ms);
    io->cron_start = arena_memdup(arena, &start, sizeof(start));
    return io->cron_start ? 0 : -ENOMEM;
}

char *cron_rpc_warning(const Chronos__V1__Schedule *s, struct arena *arena) {
    if (!s->cron_start || !s->cron_start->needs_cluster[0] || cron_entry_is_retired(s->spec))
        return NULL;
    return arena_printf(arena,
                        "this crontab entry starts only while its host can reach the cluster, "
                        "because of %s%s",
                        s->cron_start->needs_cluster,
                        s->spec->missed == CHRONOS__V1__MISSED_POLICY__MISSED_POLICY_SKIP
                            ? "; with --missed once, it also starts after an outage that is "
                              "shorter than its --queue-timeout"
                            : "");
}

const char *cron_rpc_queue_warning(struct api *a, const char *queue) {
    struct fsm *f = replica_fsm(a->replica);
    const struct fsm_schedule *s;
    size_t pos = 0,
           reads = cron_report_limits_starts(fsm_queue_find(f, queue)) ? WARNING_READS_MAX : 0;

    while (reads-- > 0 && (s = fsm_schedule_next_by_host(f, &pos))) {
        _cleanup_(arena_done) struct arena arena = {.max_bytes = SCHEDULES_JOB_ARENA_BYTES};
        const Chronos__V1__ScheduleSpec *spec;

        spec = cron_report_entry(f, s->seq, &arena, NULL);
        if (spec && strcmp(spec->job->queue, queue) == 0)
            return "because of this limit, the crontab entries in this queue now start only while "
                   "their hosts can reach the cluster";
    }
    return NULL;
}

/* Returns true if @job is outside the scope of its host. That host would no longer see the schedule
 * of its entry, and would create a second one. */
static bool is_hidden_from_host(const struct api_call *call, const Chronos__V1__JobSpec *job) {
    const struct fsm_host *h =
        fsm_host_find(replica_fsm(call->api->replica), slice_of_text(job->host));

    return h && !patterns_within(job->queue, h->token.queues);
}

/* Does the work of cron_rpc_allows(). @stored is the definition in @rec. */
static bool allows(struct api_call *call, const Chronos__V1__ScheduleSpec *spec,
                   const Chronos__V1__ScheduleSpec *stored,
                   const Chronos__Internal__V1__ScheduleRecord *rec) {
    const bool was_mirrored = stored && cron_entry_is_mirrored(stored);
    const bool is_active = was_mirrored && !cron_entry_is_retired(stored);
    const char *file = stored ? schedule_spec_label(stored, CRONTAB_FILE_LABEL) : "";
    const char *field = was_mirrored && spec ? cron_entry_difference(spec, stored) : NULL;

    if (rec && !stored)
        api_fail_memory(call);
    else if (!spec && is_active && !rec->paused)
        api_fail(call, RPC_FAILED_PRECONDITION,
                 "name: %s mirrors an entry of %s on worker %s; remove the entry there. If that "
                 "host is gone, pause the schedule before you delete it",
                 rec->name, file, stored->job->host);
    else if (field && (is_active || cron_entry_is_mirrored(spec)))
        api_fail(
            call, RPC_FAILED_PRECONDITION,
            "spec.%s: this schedule mirrors an entry of %s on worker %s; edit that file instead",
            field, file, stored->job->host);
    else if (spec && is_active && strcmp(spec->job->queue, stored->job->queue) != 0 &&
             is_hidden_from_host(call, spec->job))
        api_fail(call, RPC_FAILED_PRECONDITION,
                 "spec.job.queue: is outside the scope of the host %s; allow that queue with "
                 "\"chronos worker limit WORKER --queue QUEUE\" first",
                 stored->job->host);
    else if (spec && !was_mirrored && cron_entry_is_mirrored(spec))
        api_fail(call, RPC_FAILED_PRECONDITION,
                 "spec.labels: " CRONTAB_ENTRY_LABEL
                 " marks a schedule that mirrors a crontab; remove "
                 "that label, or run \"chronos cron enable\" on the host");
    return !call->ended;
}

bool cron_rpc_allows(struct api_call *call, const Chronos__V1__ScheduleSpec *spec,
                     const Chronos__Internal__V1__ScheduleRecord *rec) {
    return allows(call, spec, rec ? validate_schedule_stored(rec, &call->api->scratch) : NULL, rec);
}

/* Hidden values are not compared, because a viewer could otherwise test guesses for them. */
bool cron_rpc_allows_plan(struct api_call *call, const Chronos__V1__ScheduleSpec *spec,
                          const Chronos__Internal__V1__ScheduleRecord *rec) {
    struct arena *scratch = &call->api->scratch;
    Chronos__V1__ScheduleSpec *stored = rec ? validate_schedule_stored(rec, scratch) : NULL;
    Chronos__V1__ScheduleSpec copy = *spec;
    struct slice job;

    if (!stored || !cron_entry_is_mirrored(stored))
        return allows(call, spec, stored, rec);
    job = pack_slice(&spec->job->base, scratch);
    copy.job =
        job.data ? chronos__v1__job_spec__unpack(arena_pb(scratch), job.len, job.data) : NULL;
    if (copy.job && schedule_rpc_unmask(call, &copy, rec) != 0)
        return false;
    if (copy.job &&
        (access_sees_values(access_token(call)) ||
         (masked_hide(copy.job, scratch) == 0 && masked_hide(stored->job, scratch) == 0)))
        return allows(call, &copy, stored, rec);
    api_fail_memory(call);
    return false;
}
