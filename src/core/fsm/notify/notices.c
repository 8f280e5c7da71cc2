/* Decides which events cause notifications, according to the rules. Thread: the loop. */
#include "core/fsm/notify/notices_internal.h"

#include "core/fsm/jobs/batch_view.h"
#include "core/fsm/jobs/jobs_shared.h"
#include "core/fsm/queues/queues_shared.h"
#include "core/fsm/schedules/schedules_shared.h"
#include "core/fsm/workflows/approval.h"

#include <errno.h>

#define BIT(event) (1U << FSM_NOTICE_##event)

/* ---- rules ----------------------------------------------------------------------------------- */

/* The rule is copied into the arena, because the record is only borrowed from the store. */
int notices_queue_rule(struct fsm *f, struct apply *a, struct slice name, struct notify_rule *ret) {
    const struct fsm_queue *q = name.len > 0 ? bytesmap_get(&f->queues, name) : NULL;
    struct overlay_entry *e;
    struct record_queue rec;
    void *copy;
    int r;

    *ret = (struct notify_rule){0};
    if (!q || !q->limits.notifies)
        return 0;
    r = queue_record_open(f, a, q, &rec, &e);
    if (r < 0)
        return r;
    copy = arena_memdup(&f->arena, rec.notify.data, rec.notify.len);
    if (!copy)
        return -ENOMEM;
    return notify_rule_read(slice_of(copy, rec.notify.len), ret) ? 0 : ERR_CORRUPT;
}

struct slice fsm_notice_last_lines(struct slice output) {
    size_t begin = output.len, lines = 0;

    if (begin > 0 && output.data[begin - 1] == '\n')
        begin--; /* the final newline does not start another line */
    while (begin > 0 && output.len - begin < FSM_NOTICE_OUTPUT_BYTES_MAX &&
           (output.data[begin - 1] != '\n' || ++lines < FSM_NOTICE_LINES))
        begin--;
    return slice_of(output.data + begin, output.len - begin);
}

int notices_rule(struct fsm *f, struct apply *a, struct slice queue, struct slice schedule_rule,
                 struct notify_rule *ret) {
    struct notify_rule next;
    int r;

    if (!notify_rule_read(schedule_rule, ret))
        return ERR_CORRUPT;
    r = notices_queue_rule(f, a, queue, &next);
    if (r < 0)
        return r;
    notify_rule_inherit(ret, &next);
    if (!queue_rules_inherit(f, queue, ret) || !notify_rule_read(fsm_notify_rule(f), &next))
        return ERR_CORRUPT;
    notify_rule_inherit(ret, &next);
    notify_rule_finish(f, ret);
    return 0;
}

bool fsm_failures_lack_recipient(const struct fsm *f, struct slice of_schedule,
                                 struct slice of_queue, const char *queue) {
    struct notify_rule rule = {0}, next;

    if (notify_rule_read(of_schedule, &next))
        notify_rule_inherit(&rule, &next);
    if (notify_rule_read(of_queue, &next))
        notify_rule_inherit(&rule, &next);
    if (queue_rules_inherit(f, slice_of_text(queue), &rule) &&
        notify_rule_read(fsm_notify_rule(f), &next))
        notify_rule_inherit(&rule, &next);
    notify_rule_finish(f, &rule);
    for (const struct fsm_notifier *n = f->notify.first; n; n = n->following)
        if (notify_rule_selects(f, &rule, n))
            return false;
    return f->notify.first && (rule.when & BIT(BROKEN)) && !notify_rule_names(&rule, "none");
}

int32_t notices_pick(const struct notify_rule *rule, unsigned events) {
    return events & rule->when ? __builtin_ctz(events & rule->when) : 0;
}

int notices_send(struct fsm *f, struct apply *a, const struct notify_rule *rule,
                 struct record_notice *x) {
    if (x->event == 0 || notify_rule_names(rule, "none"))
        return 0;
    x->output = fsm_notice_last_lines(x->output);
    return notices_queue_by_rule(f, a, rule, x);
}

/* ---- jobs ------------------------------------------------------------------------------------ */

/* Sets *ret to true if @rec is the manual retry of a job that failed. A failure of the retry is
 * then not a new failure, and its success is a recovery. */
static int had_failed(struct fsm *f, struct apply *a, const struct record_job *rec, bool *ret) {
    struct record_job old;
    int r;

    *ret = false;
    if (rec->retry_of == 0)
        return 0;
    r = jobs_read_ended(f, a, rec->retry_of, &old);
    *ret = r == 0 && old.state == (int32_t) S_FAILED;
    return MIN(r, 0);
}

static struct record_notice notice_of_job(const struct fsm *f, uint64_t seq,
                                          const struct record_job *rec) {
    struct record_job_spec named;
    struct slice task = {0};

    if (record_decode(&record_shape_job_spec, rec->spec, &named, NULL) < 0)
        named = (struct record_job_spec){0}; /* an undecodable spec has no name */
    if (f->feature_level >= FSM_NOTICE_GROUPS_LEVEL)
        task = record_task_name(rec->spec);
    return (struct record_notice){.queue = rec->queue,
                                  .job_seq = seq,
                                  .job_name = named.name,
                                  .task = task,
                                  .state = rec->state,
                                  .attempt = rec->attempt,
                                  .failure_reason = rec->failure_reason,
                                  .exit_code = rec->exit_code,
                                  .term_signal = rec->term_signal,
                                  .message = rec->failure_message,
                                  .output = fsm_job_output(rec),
                                  .worker = rec->worker_id};
}

int notices_job_ended(struct fsm *f, struct apply *a, uint64_t seq, const struct record_job *rec) {
    unsigned events = BIT(FINISHED);
    struct notify_rule rule;
    struct record_notice x;
    bool was_broken;
    int r;

    if (!f->notify.first)
        return 0;
    r = had_failed(f, a, rec, &was_broken);
    if (r < 0)
        return r;
    if (rec->state == (int32_t) S_FAILED && !was_broken)
        events |= BIT(BROKEN);
    if (rec->state == (int32_t) S_COMPLETED && was_broken)
        events |= BIT(FIXED);
    x = notice_of_job(f, seq, rec);
    r = notices_rule(f, a, x.queue, rec->schedule_rule, &rule);
    if (r < 0)
        return r;
    x.event = notices_pick(&rule, events);
    if (x.event == 0 || notify_rule_names(&rule, "none"))
        return 0;
    /* An unknown rule of a deleted schedule may have kept the output from these recipients. */
    x.output = record_job_schedule(rec) == 0 || rec->schedule_rule.len > 0
                   ? fsm_notice_last_lines(x.output)
                   : (struct slice){0};
    /* The job's own message names an upstream job, which may belong to another team. */
    if (f->feature_level >= FSM_WHOLE_RUN_LEVEL && rec->state == (int32_t) S_CANCELLED &&
        rec->after.len > 0 && !rec->after_met && x.message.len > 0)
        x.message = slice_of_text("its dependencies were not met");
    if (record_job_schedule(rec) == 0)
        r = rollups_add(f, a, &x);
    else if (x.job_name.len == 0)
        x.job_name = rec->schedule;
    if (r == 0)
        r = notices_queue_by_rule(f, a, &rule, &x);
    return MIN(r, 0);
}

/* Copies the name and the notification rule of the schedule @seq, unless it has been deleted. */
static int read_schedule(struct fsm *f, uint64_t seq, struct slice *ret_name,
                         struct slice *ret_rule) {
    struct record_schedule_spec spec;
    struct record_schedule rec;
    int r = schedules_peek(f, seq, &rec);

    if (r != 0)
        return MIN(r, 0);
    *ret_name = slice_of(arena_memdup(&f->arena, rec.name.data, rec.name.len), rec.name.len);
    /* The API validates schedule specs, but the state machine must tolerate any bytes. */
    if (record_decode(&record_shape_schedule_spec, rec.spec, &spec, NULL) == 0 &&
        spec.notify.len > 0 && fsm_notify_rule_ok(spec.notify))
        *ret_rule =
            slice_of(arena_memdup(&f->arena, spec.notify.data, spec.notify.len), spec.notify.len);
    return ret_name->data && (ret_rule->data || ret_rule->len == 0) ? 0 : -ENOMEM;
}

int notices_job_output(struct fsm *f, struct apply *a, uint64_t seq, const struct record_job *rec) {
    const uint64_t schedule = record_job_schedule(rec);
    const struct fsm_notifier *n = f->notify.first;
    struct slice name = {0}, own = {0};
    struct notify_rule rule;
    struct record_notice x;
    int r;

    if (!n || rec->output_tail.len == 0 || f->feature_level < FSM_CRON_LEVEL)
        return 0;
    if (f->feature_level >= FSM_RUNS_LEVEL && schedule > 0 && !u64map_get(&f->schedules, schedule))
        return 0; /* the rule of the deleted schedule may have excluded any recipient */
    r = schedule > 0 ? read_schedule(f, schedule, &name, &own) : 0;
    if (r == 0)
        r = notices_rule(f, a, rec->queue, own, &rule);
    while (r == 0 && n && !notify_rule_sends_output(f, &rule, n))
        n = n->following;
    if (r != 0 || !n)
        return r;
    x = notice_of_job(f, seq, rec);
    x.event = FSM_NOTICE_OUTPUT;
    x.schedule = name;
    x.tick_s = x.last_tick_s = rec->tick_s;
    x.output_bytes = rec->output_bytes;
    r = schedule == 0 ? rollups_add(f, a, &x) : 0;
    if (r == 0)
        r = notices_queue_by_rule(f, a, &rule, &x);
    return MIN(r, 0);
}

static bool wants_requests(const struct notify_rule *rule) {
    return rule->when != 0 && !notify_rule_names(rule, "none");
}

int notices_approval(struct fsm *f, struct apply *a, uint64_t seq, const struct record_job *rec) {
    const struct slice spec = wire_find(rec->spec, FIELD_JOB_SPEC_APPROVAL);
    struct record_notice x = {.event = FSM_NOTICE_APPROVAL,
                              .schedule = rec->schedule,
                              .queue = rec->queue,
                              .job_seq = seq,
                              .step = rec->step,
                              .run_first = rec->run_first,
                              .tick_s = rec->tick_s,
                              .last_tick_s = rec->tick_s,
                              .message = fsm_approval_prompt(rec),
                              .expires_ms = rec->end_by_ms + f->clock_steps_ms};
    uint8_t brief[RECORD_PARAMS_BRIEF_BYTES];
    struct wire_reader names = wire_reader_of(spec);
    struct notify_rule rule = {0}, of_queue;
    const struct notify_rule *rules[2];
    size_t count = 0;
    int r;

    if (!f->notify.first)
        return 0;
    if (f->feature_level == FSM_CONTEXT_LEVEL &&
        (r = level_9_warnings(f, seq, a->now_ms, &x.warnings)) < 0)
        return r;
    x.started_by = rec->submitted_by;
    x.params = notice_request_params(rec->params, brief);
    while (rule.to_count < FSM_NOTIFY_TO_MAX &&
           wire_next_bytes(&names, FIELD_APPROVAL_NOTIFY_TO, &rule.to[rule.to_count]) == 0)
        rule.to_count++;
    if (rule.to_count > 0) {
        r = notices_send(f, a, &rule, &x);
        return MIN(r, 0);
    }
    r = notices_rule(f, a, rec->queue, rec->schedule_rule, &rule);
    if (r == 0)
        r = notices_rule(f, a, rec->queue, (struct slice){0}, &of_queue);
    if (r < 0)
        return r;
    if (wants_requests(&rule))
        rules[count++] = &rule;
    /* The workflow's own rule must not keep the request from those who can decide it. */
    if (wants_requests(&of_queue) && of_queue.to_count > 0)
        rules[count++] = &of_queue;
    r = count > 0 ? notices_queue_by_rules(f, a, rules, count, NULL, &x) : 0;
    return MIN(r, 0);
}
