/* The model of schedules: commands about them as the log has them, and the transitions of their
 * runs. See schedule_model.h. */
#include "sim/models/schedule_model.h"

#include "core/fsm/schedules/schedules.h"
#include "sim/checkers/checker_model.h"

#include <stdlib.h>
#include <string.h>

#define BODY(x) CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_##x
#define HANDOVER_MS_MAX 5000
#define ODD_NS (10 * NS_PER_S) /* longer than a plan waits */

struct schedule_model *schedule_model_new(struct world *w) {
    struct schedule_model *m = calloc(1, sizeof(*m));

    if (m)
        m->world = w;
    return m;
}

void model_schedule_free(struct model_schedule *s) {
    bytes_unref(s->job);
    free(s->open);
    free(s->waits);
    free(s);
}

struct schedule_model *schedule_model_free(struct schedule_model *m) {
    struct u64map_slot *x;
    size_t pos = 0;

    while (m->first) {
        struct model_schedule *s = m->first;

        m->first = s->next;
        model_schedule_free(s);
    }
    while (m->deleted) {
        struct model_schedule *s = m->deleted;

        m->deleted = s->next;
        model_schedule_free(s);
    }
    while ((x = u64map_next(&m->jobs, &pos)))
        free(x->value);
    u64map_done(&m->jobs);
    u64map_done(&m->runs);
    u64map_done(&m->streak_at);
    u64map_done(&m->streak_reports);
    free(m->news);
    free(m);
    return NULL;
}

struct model_schedule *schedule_model_find(struct schedule_model *m, uint64_t seq) {
    struct model_schedule *s = m->first;

    while (s && s->seq != seq)
        s = s->next;
    return s;
}

struct model_schedule *model_by_name(struct schedule_model *m, const char *name) {
    struct model_schedule *s = m->first;

    while (s && strcmp(s->name, name) != 0)
        s = s->next;
    return s;
}

/* ---- definitions ----------------------------------------------------------------------------- */

static Chronos__V1__ScheduleSpec *spec_of(struct schedule_model *m,
                                          const Chronos__Internal__V1__PutSchedule *p) {
    return chronos__v1__schedule_spec__unpack(arena_pb(&m->world->arena), p->spec.len,
                                              p->spec.data);
}

/* Tells the model of jobs how long the runs of @s are kept. */
static void define_retention(struct schedule_model *m, const struct model_schedule *s,
                             const Chronos__V1__ScheduleSpec *spec) {
    struct jm_definition *d = u64map_get(&m->job_model->definitions, s->seq);

    if (!d) {
        d = malloc(sizeof(*d));
        if (!d || u64map_put(&m->job_model->definitions, s->seq, d) < 0) {
            free(d);
            m->world->no_memory = true;
            return;
        }
    }
    *d = (struct jm_definition){.stay_ms = spec->remove_after_ms,
                                .keep = spec->keep_runs,
                                .keep_max = spec->keep_runs_max,
                                .bytes_max = spec->keep_bytes_max,
                                .max_per_worker = spec->max_per_worker,
                                .has_steps = spec->n_steps > 0,
                                .changed_index = m->index};
}

static void define_queues(struct model_schedule *s, const Chronos__V1__ScheduleSpec *spec) {
    s->step_queues_count = 0;
    for (size_t i = 0; i < s->graph.count; i++) {
        const uint64_t queue = jm_text_hash(spec->steps[i]->job->queue);
        size_t k = 0;

        while (k < s->step_queues_count && s->step_queues[k] != queue)
            k++;
        ASSERT(k < JM_AUDIENCE_MAX);
        s->step_queues[k] = queue;
        s->step_queues_count = MAX(s->step_queues_count, k + 1);
    }
}

/* J42: a schedule is retired if it mirrors a crontab entry and has an end. */
static void define_retired(struct schedule_model *m, struct model_schedule *s,
                           const Chronos__V1__ScheduleSpec *spec) {
    bool retired;

    s->is_entry = s->has_file = false;
    for (size_t i = 0; i < spec->n_labels; i++)
        s->has_file = s->has_file || strcmp(spec->labels[i]->key, "crontab.file") == 0;
    for (size_t i = 0; i < spec->n_labels; i++)
        s->is_entry = s->is_entry || strcmp(spec->labels[i]->key, "crontab.entry") == 0;
    retired = s->is_entry && spec->end_ms != 0 && m->level >= JM_HOSTS_LEVEL;
    if (retired != s->retired)
        sim_count(m->world, retired ? SIM_STAT_SCHEDULES_RETIRED : SIM_STAT_SCHEDULES_REVIVED);
    if (retired && !s->retired && s->failures > 0)
        sim_count(m->world, SIM_STAT_FAILING_RETIRED);
    s->retired = retired;
    s->boot_retired = retired && spec->n_cron > 0 && strcmp(spec->cron[0], "@reboot") == 0;
}

static void define(struct schedule_model *m, struct model_schedule *s,
                   const Chronos__Internal__V1__PutSchedule *p, const struct model_before *b) {
    Chronos__V1__ScheduleSpec *spec = spec_of(m, p);

    if (!spec || !rule_read(spec, &s->rule)) {
        sim_fail(m->world, "entry %llu: a definition that no client wrote",
                 (unsigned long long) m->index);
        return;
    }
    sim_trace(m->world,
              "entry %llu: schedule %s is \"%s\" \"%s\" but \"%s\" in \"%s\" overlap=%d each=%d "
              "after=%llu,%llu,%llu when=%d",
              (unsigned long long) m->index, p->name, spec->n_cron > 0 ? spec->cron[0] : "",
              spec->n_cron > 1 ? spec->cron[1] : "", spec->n_exclude ? spec->exclude[0] : "",
              spec->time_zone, (int) p->overlap, (int) p->on_each, (unsigned long long) b->seqs[0],
              (unsigned long long) b->seqs[1], (unsigned long long) b->seqs[2], b->when);
    define_retention(m, s, spec);
    define_retired(m, s, spec);
    s->owner = model_owner(spec);
    s->spec_hash = model_definition_hash(m->world, p->spec, (ProtobufCBinaryData){0});
    bytes_unref(s->job);
    s->job = bytes_copy(p->job.data, p->job.len);
    m->world->no_memory = m->world->no_memory || !s->job;
    for (size_t i = 0; s->graph.count > 0 && i < s->step_queues_count; i++) /* of the old steps */
        s->has_other_queue |= s->step_queues[i] != jm_text_hash(p->queue);
    if (!p->workflow || !jm_graph_read(spec, &s->graph))
        s->graph.count = 0;
    define_queues(s, spec);
    s->max_attempts = p->max_attempts;
    s->has_other_queue |= s->queue_hash != 0 && s->queue_hash != jm_text_hash(p->queue);
    s->queue_hash = jm_text_hash(p->queue);
    s->overlap = (int) p->overlap;
    s->on_each = p->on_each;
    s->params_hash = jm_params_hash(p->params);
    s->params_required = p->params_required;
    s->pause_on_failure = p->pause_on_failure;
    s->promises = (struct model_promises){.start_ms = spec->start_within_ms,
                                          .finish_ms = spec->finish_within_ms};
    s->notify = jm_rule_of(spec->notify);
    model_health_permit(m);
    model_stall_excuse(s);
    s->max_runs = p->max_runs;
    if (s->boot_worker != jm_text_hash(p->boot_worker))
        s->deferred_boot_s = 0;
    if (p->boot_worker[0] && s->boot_worker != jm_text_hash(p->boot_worker))
        s->watermark_s = MAX(s->watermark_s, m->now_ms / 1000);
    s->boot_worker = p->boot_worker[0] ? jm_text_hash(p->boot_worker) : 0;
    s->version++;
    model_revise(m, s, model_definition_hash(m->world, p->spec, p->job),
                 b->count != s->before_count ||
                     memcmp(b->seqs, s->before, b->count * sizeof(b->seqs[0])) != 0);
    memcpy(s->before, b->seqs, sizeof(s->before));
    s->before_count = b->count;
    s->when = b->when;
    s->clear_s = s->watermark_s;
    if (model_follows(s)) {
        s->watermark_s = 0;
        s->clear_s = m->now_ms / 1000;
    }
    s->defined_at_ms = sim_now_ms(m->world);
}

/* Returns true if the steps of @p are valid, its calendars exist, and its jobs may use their
 * secrets. */
static bool can_run(struct schedule_model *m, const Chronos__Internal__V1__PutSchedule *p) {
    struct jm_graph g;

    if (!model_has_calendars(m, spec_of(m, p)))
        return false;
    if (p->workflow && !jm_graph_read(spec_of(m, p), &g)) {
        sim_count(m->world, SIM_STAT_GRAPHS_REJECTED);
        return false;
    }
    if (p->workflow)
        return jm_graph_has_secrets(m->job_model, &g);
    return jm_secrets_allow(m->job_model, jm_spec_read(p->job).wants.secrets,
                            jm_text_hash(p->queue));
}

static void link_schedule(struct schedule_model *m, struct model_schedule *s) {
    struct model_schedule **at = &m->first;

    while (*at && (*at)->seq < s->seq)
        at = &(*at)->next;
    s->next = *at;
    *at = s;
}

/* J161: a restored schedule keeps its state, and has no tick up to the time of its restoration. */
static void restore(struct schedule_model *m, struct model_schedule *s,
                    const Chronos__Internal__V1__PutSchedule *p, const struct model_before *b) {
    const bool same_names = s->upstream_names == model_upstream_names(m, b->seqs, b->count);

    sim_count(m->world, p->restore_seq ? SIM_STAT_DELETED_RESTORED : SIM_STAT_DELETED_REVIVED);
    if (s->open_count > 0)
        sim_count(m->world, SIM_STAT_DELETED_RESTORED_OPEN);
    model_deleted_unlink(m, s);
    link_schedule(m, s);
    model_touch(m, &s->pause);
    /* A definition names its upstream schedules, so only other names make another revision. */
    memcpy(s->before, b->seqs, sizeof(s->before));
    s->before_count = same_names ? b->count : b->count == 0;
    if (!same_names && b->count == 0)
        s->before[0] = 0;
    if (s->postponed_s != 0)
        model_skip_range(m, s, s->postponed_s, s->postponed_s, 1, TICK_REASON(DELETED));
    s->postponed_s = s->deferred_boot_s = 0;
    if (s->spec_hash != model_definition_hash(m->world, p->spec, (ProtobufCBinaryData){0}))
        s->ran_count = 0;
    s->generation++;
    s->restored_s = m->now_ms / 1000;
    s->watermark_s = MAX(s->watermark_s, s->restored_s);
    s->mixed = s->torn = s->behind = false;
    s->news = true;
    define(m, s, p, b);
    if (p->paused) {
        s->pause.on = true;
        s->pause.until_ms = 0;
    }
}

static int create(struct schedule_model *m, const Chronos__Internal__V1__PutSchedule *p,
                  uint64_t *ret_seq) {
    struct model_schedule *s = model_by_name(m, p->name);
    Chronos__V1__ScheduleSpec *spec = spec_of(m, p);
    const struct jm_key_use use = {.key = p->idempotency_key,
                                   .scope = p->name,
                                   .of_schedule = true,
                                   .request = p->request_hash};
    struct jm_result known = jm_key_check(m->job_model, &use);
    struct model_before before;
    int code;

    if (known.code != FSM_OK) {
        *ret_seq = known.schedule_seq;
        return known.code;
    }
    if (s) {
        *ret_seq = s->seq;
        return FSM_NAME_TAKEN;
    }
    code = model_deleted_find(m, p, spec, &s);
    if (code == FSM_OK && spec)
        code = model_follow_read(m, NULL, p->name, spec, &before);
    if (code != FSM_OK)
        return code;
    if (!can_run(m, p))
        return FSM_REFUSED;
    if (s) {
        restore(m, s, p, &before);
    } else if ((s = calloc(1, sizeof(*s)))) {
        s->seq = ++m->last_seq;
        (void) snprintf(s->name, sizeof(s->name), "%s", p->name);
        s->generation = 1;
        s->watermark_s = m->now_ms / 1000;
        s->pause.on = p->paused;
        s->next_ordinal = s->first_ordinal = 1;
        define(m, s, p, &before);
        link_schedule(m, s);
        sim_count(m->world, SIM_STAT_SCHEDULES_CREATED);
    } else {
        m->world->no_memory = true;
        return FSM_OK;
    }
    *ret_seq = s->seq;
    s->version = m->index;
    jm_key_keep(m->job_model, &use, &(struct jm_result){.schedule_seq = s->seq});
    return FSM_OK;
}

/* Other ticks, whatever the command says. */
static bool follows_anew(struct schedule_model *m, const struct model_schedule *s,
                         const Chronos__Internal__V1__PutSchedule *p,
                         const struct model_before *b) {
    const Chronos__V1__ScheduleSpec *spec = spec_of(m, p);

    return b->count != s->before_count ||
           (b->count > 0 &&
            (memcmp(b->seqs, s->before, b->count * sizeof(b->seqs[0])) != 0 || b->when != s->when ||
             spec->start_ms != s->rule.start_ms || spec->end_ms != s->rule.end_ms));
}

/* A handover is valid only for the watermark that it was computed from, and for a short time. */
static bool is_current(const struct schedule_model *m, const struct model_schedule *s,
                       const Chronos__Internal__V1__ScheduleHandover *h) {
    return h->from_s == s->watermark_s && h->at_ms <= m->now_ms &&
           m->now_ms - h->at_ms <= HANDOVER_MS_MAX;
}

static void begin_generation(struct schedule_model *m, struct model_schedule *s,
                             const Chronos__Internal__V1__PutSchedule *p) {
    const Chronos__Internal__V1__ScheduleHandover *h = s->host == 0 ? p->handover : NULL;
    const ProtobufCBinaryData job = {.data = s->job->data, .len = bytes_slice(s->job).len};
    struct rule after;

    if (h && !s->torn && rule_read(spec_of(m, p), &after))
        checker_handover(m, s, &after, h);
    if (!h || !h->keep_waiting)
        model_drop_some(m, s, jm_spec_read(job).is_entry ? MODEL_DROP_ALL : MODEL_DROP_OUTDATED,
                        TICK_REASON(DELETED));
    model_follow_drop(m, s);
    if (h && h->count > 0)
        model_skip_range(m, s, h->first_s, h->last_s, h->count, TICK_REASON(DELETED));
    if (!h || !h->keep_waiting)
        s->ran_count = 0;
    s->generation++;
    s->watermark_s = h ? h->watermark_s : MAX(s->watermark_s, m->now_ms / 1000);
}

/* The definitions of the dependent schedules change too, because they contain the name. */
static void rename_to(struct schedule_model *m, struct model_schedule *s, const char *name) {
    (void) snprintf(s->name, sizeof(s->name), "%s", name);
    for (struct model_schedule *x = m->first; x; x = x->next)
        for (size_t i = 0; i < x->before_count; i++)
            if (x->before[i] == s->seq) {
                model_touch(m, &x->pause);
                x->version++;
                if (model_run_revision(m, x) > 0)
                    model_revise(m, x, x->revisions[x->revision % MODEL_REVISIONS].hash, true);
            }
    sim_count(m->world, SIM_STAT_SCHEDULES_RENAMED);
}

static int put(struct schedule_model *m, const Chronos__Internal__V1__PutSchedule *p,
               uint64_t *ret_seq) {
    struct model_before follows;
    struct model_schedule *s;
    struct rule before;
    bool anew;
    int code;

    if (p->create)
        return create(m, p, ret_seq);
    s = model_by_name(m, p->old_name[0] ? p->old_name : p->name);
    if (!s)
        return FSM_NOT_FOUND;
    if (p->old_name[0] && model_by_name(m, p->name))
        return FSM_NAME_TAKEN;
    *ret_seq = s->seq;
    if ((p->version != 0 && p->version != s->version) ||
        (p->handover && !is_current(m, s, p->handover)))
        return FSM_VERSION_MISMATCH;
    code = model_follow_read(m, s, p->name, spec_of(m, p), &follows);
    if (code != FSM_OK)
        return code;
    if (!can_run(m, p))
        return FSM_REFUSED;
    if (s->open_count > 0 && (s->graph.count > 0) != (p->workflow != 0))
        sim_count(m->world, SIM_STAT_WORKFLOWS_CONVERTED);
    anew = p->new_generation || follows_anew(m, s, p, &follows);
    model_touch(m, &s->pause);
    s->mixed = !anew;
    before = s->rule;
    if (s->postponed_s != 0 && spec_of(m, p)->on_skipped_day == 0) {
        model_skip_range(m, s, s->postponed_s, s->postponed_s, 1, TICK_REASON(DELETED));
        s->postponed_s = 0;
    }
    if (anew)
        begin_generation(m, s, p);
    if (p->retired && s->host != 0)
        model_host_end(m, s);
    if (p->old_name[0])
        rename_to(m, s, p->name);
    define(m, s, p, &follows);
    s->torn = !anew && (s->torn || !rule_same_ticks(&before, &s->rule));
    model_reissue(m, s);
    model_settle(m, s);
    sim_count(m->world, SIM_STAT_SCHEDULES_EDITED);
    return FSM_OK;
}

static int delete (struct schedule_model *m, const Chronos__Internal__V1__DeleteSchedule *d,
                   uint64_t *ret_seq) {
    struct model_schedule *s = model_by_name(m, d->name), **at = &m->first;
    struct jm_definition *definition;

    if (!s)
        return FSM_NOT_FOUND;
    *ret_seq = s->seq;
    if (d->version != 0 && d->version != s->version)
        return FSM_VERSION_MISMATCH;
    if (model_is_followed(m, s->seq))
        return FSM_REFUSED;
    if (s->open_count > 0 && s->graph.count > 0)
        sim_count(m->world, SIM_STAT_WORKFLOWS_DELETED_OPEN);
    model_drop_waits(m, s, TICK_REASON(DELETED));
    model_retries_cancel_waiting(m, s);
    if (d->cancel_open_runs)
        model_cancel_runs(m, s, false);
    for (size_t i = s->open_count; m->job_model->level >= JM_OWN_RUN_LEVEL && i > 0; i--)
        if (job_model_find(m->job_model, s->open[i - 1])->spec.approval_ms > 0)
            jm_cancel_run(m->job_model, s->open[i - 1], /* kill= */ false);
    model_health_deleted(m, s);
    definition = u64map_get(&m->job_model->definitions, s->seq);
    definition->dropped = true;
    definition->changed_index = m->index;
    while (*at != s)
        at = &(*at)->next;
    *at = s->next;
    model_deleted_keep(m, s, d->prune);
    sim_count(m->world, SIM_STAT_SCHEDULES_DELETED);
    return FSM_OK;
}

static void set_pause(struct schedule_model *m, struct model_pause *p, bool on, int64_t until_ms) {
    struct model_pause before = *p;

    model_touch(m, p);
    if (!on && !p->on && p != &m->pause) {
        *p = before; /* nothing to lift: nothing is written */
    } else if (on) {
        p->on = true;
        p->until_ms = until_ms;
    } else if (p->on) {
        *p = (struct model_pause){.resumed_ms = m->now_ms}; /* by hand */
    }
}

static int pause(struct schedule_model *m, const Chronos__Internal__V1__PauseSchedule *p,
                 struct jm_result *r) {
    struct model_schedule *s = model_by_name(m, p->name);
    struct model_pause *current = !p->name[0] ? &m->pause : s ? &s->pause : NULL;

    if (p->until_ms < 0 || (p->on && p->until_ms > 0 && p->until_ms <= m->now_ms))
        return FSM_REFUSED;
    if (!current)
        return FSM_NOT_FOUND;
    if (p->on)
        model_touch(m, current);
    if (p->on && current->on)
        r->longer_pause =
            jm_meet_pause(m->job_model, current->until_ms, p->until_ms, p->keep_longer);
    if (s && p->on && s->host != 0 && !s->pause.on)
        s->paused_at_ms = m->now_ms;
    if (s && p->on && !s->pause.on && m->level >= MODEL_REQUESTED_LEVEL)
        s->holds_before_ms = model_awaits_requests(m, s) ? m->now_ms : 0;
    if (r->longer_pause != JM_PAUSE_KEPT)
        set_pause(m, current, p->on, p->until_ms);
    if (!s)
        return FSM_OK;
    if (p->on)
        model_hold_requests(s);
    r->schedule_seq = s->seq;
    if (r->longer_pause != JM_PAUSE_KEPT) {
        s->pause.for_cron = p->on && strcmp(p->reason, "the entry is left to cron") == 0;
        if (p->on)
            s->pause.in_group = p->in_group && m->level >= FSM_MISSED_LEVEL;
        s->deferred_boot_s = s->pause.for_cron ? 0 : s->deferred_boot_s;
    }
    if (p->drop_buffered && m->level >= JM_ADMISSION_LEVEL)
        model_drop_waits(m, s, TICK_REASON(PAUSED));
    return FSM_OK;
}

/* ---- ticks ----------------------------------------------------------------------------------- */

static bool straddles(const struct model_schedule *s,
                      const Chronos__Internal__V1__ScheduleTicks *item) {
    for (size_t i = 0; i < item->n_ticks; i++)
        if (item->ticks[i]->tick_s <= s->watermark_s &&
            item->ticks[i]->last_tick_s > s->watermark_s)
            return true;
    return false;
}

/* Nothing below the watermark, nothing of another generation. */
static void process(struct schedule_model *m, const Chronos__Internal__V1__ScheduleTicks *item) {
    struct model_schedule *s = schedule_model_find(m, item->schedule_seq);

    if (!s || item->generation != s->generation || item->watermark_s <= s->watermark_s ||
        s->host != 0) {
        sim_count(m->world, SIM_STAT_PLANS_STALE);
        return;
    }
    if (item->watermark_s > m->now_ms / 1000 || straddles(s, item)) {
        sim_count(m->world, SIM_STAT_PLANS_REFUSED);
        return;
    }
    if (!s->torn)
        checker_ticks(m, s, item);
    model_touch(m, &s->pause);
    for (size_t i = 0; i < item->n_ticks && !m->world->failed && !m->world->no_memory; i++) {
        const Chronos__Internal__V1__DecidedTick *t = item->ticks[i];
        int64_t last_s = t->last_tick_s ? t->last_tick_s : t->tick_s;
        int reason = (int) t->reason;
        bool postpones;

        if (t->tick_s <= s->watermark_s)
            continue;
        if (last_s == t->tick_s && model_has_run(s, t->tick_s))
            reason = TICK_REASON(RAN_BEFORE);
        if (m->level >= FSM_HOSTS_LEVEL && model_is_missed(reason) &&
            model_paused(m, s, last_s * 1000))
            reason = TICK_REASON(PAUSED);
        postpones = reason == TICK_REASON(POSTPONED) && m->level >= FSM_RUNS_LEVEL;
        reason = model_calendar_tick(m, s, reason, t->tick_s, last_s);
        if (reason < TICK_REASON(WINDOW))
            model_decide(m, s, t->tick_s, 0, reason, false);
        else if (postpones && s->postponed_s == 0)
            model_drop_postponed(m, s, t->tick_s, last_s, t->count ? t->count : 1);
        else
            model_skip_range(m, s, t->tick_s, last_s, t->count ? t->count : 1, reason);
        s->watermark_s = last_s;
    }
    s->watermark_s = item->watermark_s;
    /* An edit of the schedule lets the leader make a second plan while this one is in flight. */
    if (s->decided_at_ms > s->defined_at_ms)
        s->decided_index = m->index;
    s->decided_at_ms = sim_now_ms(m->world);
    if (s->behind) /* until no tick is left that is older than that */
        s->behind = rule_next(&s->rule, s->watermark_s, s->decided_at_ms / 1000 - 1) != RULE_NEVER;
}

bool schedule_model_is_at_boot(struct schedule_model *m, uint64_t seq, bool had_boot) {
    const struct model_schedule *s = schedule_model_find(m, seq);

    return s &&
           (s->boot_worker != 0 || had_boot || (s->boot_retired && m->level >= JM_LOST_BOOT_LEVEL));
}

/* Returns the time from which no pause applies to @s, or INT64_MAX. */
static int64_t resumed_ms(const struct schedule_model *m, const struct model_schedule *s) {
    const struct model_pause *pauses[] = {&s->pause, &m->pause, &m->work};
    int64_t ms = 0;

    for (size_t i = 0; i < ARRAY_LEN(pauses); i++)
        if (pauses[i]->on)
            ms = MAX(ms, pauses[i]->until_ms == 0 ? INT64_MAX : pauses[i]->until_ms);
    return ms;
}

#define DEFER_BOOT_LEVEL 10 /* a pause also defers a boot that is not of a crontab entry */

static void decide_boot(struct schedule_model *m, struct model_schedule *s, int64_t tick_s,
                        bool survives_pause) {
    m->host_waits = survives_pause;
    model_decide(m, s, tick_s, 0, TICK_REASON(BOOT), /* ignore_overlap= */ survives_pause);
    m->host_waits = false;
    s->watermark_s = MAX(s->watermark_s, tick_s);
    s->deferred_boot_s = 0;
    sim_count(m->world, SIM_STAT_BOOT_TICKS);
}

void schedule_model_boot(struct schedule_model *m,
                         const Chronos__Internal__V1__RegisterWorkerItem *x) {
    const int64_t tick_s = (m->now_ms - x->uptime_ms) / 1000;

    for (struct model_schedule *s = m->first; s && x->boot_id != 0; s = s->next) {
        bool may_defer, host_waits;

        if (s->boot_worker != jm_text_hash(x->worker_id) || s->boot_id == x->boot_id ||
            s->host != 0 || tick_s <= s->watermark_s)
            continue;
        model_touch(m, &s->pause);
        may_defer = m->level >= (s->has_file ? JM_STOPS_LEVEL : DEFER_BOOT_LEVEL) && !s->is_entry &&
                    !(s->pause.on && s->pause.for_cron);
        host_waits = m->level >= JM_STOPS_LEVEL && s->is_entry && !s->retired &&
                     strstr(job_model_worker(m->job_model, x->worker_id)->abilities, "cron_waits");
        s->boot_id = x->boot_id;
        s->deferred_boot_s = may_defer ? tick_s : 0;
        if (!may_defer || !model_paused(m, s, m->now_ms) || model_has_pending_job(m, s))
            decide_boot(m, s, tick_s, may_defer || host_waits);
    }
}

/* Returns true if a boot or requested ticks of @s wait only for the end of a pause. */
static bool awaits_resume(const struct model_schedule *s) {
    return s->deferred_boot_s != 0 || (s->waits_count > 0 && s->open_count == 0);
}

void schedule_model_start_boots(struct schedule_model *m) {
    for (struct model_schedule *s = m->first; s; s = s->next) {
        if (!awaits_resume(s) || resumed_ms(m, s) > m->now_ms)
            continue;
        model_touch(m, &s->pause);
        if (s->open_count == 0)
            model_settle(m, s);
        if (s->deferred_boot_s == 0)
            continue;
        if (model_paused(m, s, m->now_ms)) /* the clock was ahead when its pause ran out */
            continue;
        decide_boot(m, s, s->deferred_boot_s, /* survives_pause= */ true);
        sim_count(m->world, SIM_STAT_BOOTS_DEFERRED);
    }
}

int64_t schedule_model_boots_due_ms(const struct schedule_model *m) {
    int64_t ms = INT64_MAX;

    for (const struct model_schedule *s = m->first; s; s = s->next)
        if (awaits_resume(s))
            ms = MIN(ms, MAX(resumed_ms(m, s), m->now_ms));
    return ms;
}

struct jm_rule schedule_model_rule(struct schedule_model *m, uint64_t seq, uint64_t *io_subject) {
    const struct model_schedule *s = schedule_model_find(m, seq);

    if (!s)
        return (struct jm_rule){0};
    *io_subject = jm_text_hash(s->name);
    return s->notify;
}

/* A trigger with its own JobSpec or parameters cannot be buffered, because a buffered tick is only
 * an instant. A caller with only the right to run can neither override a pause nor affect another
 * run. */
static int check_own_job(struct schedule_model *m, const struct model_schedule *s,
                         const Chronos__Internal__V1__RunSchedule *r) {
    bool buffers = s->overlap == OVERLAP_IS(BUFFER_ONE) || s->overlap == OVERLAP_IS(BUFFER_ALL) ||
                   s->overlap == OVERLAP_IS(CANCEL_OTHER) ||
                   (s->overlap == OVERLAP_IS(TERMINATE_OTHER) && model_runs_request(s));
    struct model_schedule now = *s; /* a rejected run does not change the schedule */

    model_touch(m, &now.pause);
    if (r->job.len + r->params.len == 0 && !r->run_only)
        return s->params_required ? FSM_REFUSED : FSM_OK;
    if (r->version != s->version)
        return FSM_VERSION_MISMATCH;
    if (r->run_only && (model_paused(m, &now, m->now_ms) ||
                        (s->open_count > 0 && (s->overlap == OVERLAP_IS(TERMINATE_OTHER) ||
                                               s->overlap == OVERLAP_IS(REPLACE_WAITING)))))
        return FSM_REFUSED;
    if (s->params_required && r->params.len == 0)
        return FSM_REFUSED;
    if (s->graph.count > 0 ? r->job.len > 0
                           : r->params.len > 0 && s->params_hash == 0 &&
                                 (r->job.len == 0 || m->level < MODEL_REQUESTED_LEVEL))
        return FSM_REFUSED;
    return buffers && s->open_count > 0 && !r->ignore_overlap ? FSM_REFUSED : FSM_OK;
}

static int run(struct schedule_model *m, const Chronos__Internal__V1__RunSchedule *r,
               uint64_t *ret_seq) {
    const struct jm_key_use use = {.key = r->idempotency_key,
                                   .scope = r->name,
                                   .of_schedule = true,
                                   .request = r->request_hash};
    const uint64_t trigger =
        r->reason == TICK_REASON(TRIGGER) && m->level >= JM_WHOLE_RUN_LEVEL ? m->index : 0;
    const bool lost = r->lost_at_ordinal != 0 && r->reason == TICK_REASON(BACKFILL) &&
                      m->level >= JM_LOST_TICKS_LEVEL;
    const bool in_turn = r->reason == TICK_REASON(BACKFILL) && m->level >= MODEL_REQUESTED_LEVEL;
    struct model_schedule *s = model_by_name(m, r->name);
    struct jm_result known;

    if (!s)
        return FSM_NOT_FOUND;
    for (size_t i = 0; i < r->n_tick_s; i++)
        if (r->tick_s[i] > m->now_ms / 1000 || (i > 0 && r->tick_s[i] <= r->tick_s[i - 1]))
            return FSM_REFUSED;
    *ret_seq = s->seq;
    known = jm_key_check(m->job_model, &use);
    if (known.code != FSM_OK)
        return known.schedule_seq != s->seq ? FSM_KEY_CONFLICT : known.code;
    if (lost && (r->version != s->version || r->lost_at_ordinal != s->next_ordinal)) {
        sim_count(m->world, SIM_STAT_LOST_TICKS_STALE);
        return FSM_VERSION_MISMATCH;
    }
    if (check_own_job(m, s, r) != FSM_OK)
        return check_own_job(m, s, r);
    if (in_turn && !model_accepts_backfill(m, s, r))
        return FSM_REFUSED;
    model_touch(m, &s->pause);
    m->has_users_key = use.key[0] && !jm_key_is_automatic(m->job_model, use.key);
    m->own_job = r->job.len > 0 ? &r->job : NULL;
    m->params_hash = jm_params_hash(r->params);
    for (size_t i = 0; i < r->n_tick_s; i++)
        if (lost || in_turn)
            model_decide_backfill(m, s, r->tick_s[i], r->ignore_overlap);
        else
            model_decide(m, s, r->tick_s[i], trigger, (int) r->reason, r->ignore_overlap);
    if (r->n_tick_s == 0)
        model_decide(m, s, m->now_ms / 1000, trigger, (int) r->reason, r->ignore_overlap);
    m->own_job = NULL;
    m->has_users_key = false;
    m->params_hash = 0;
    if (r->reason == TICK_REASON(TRIGGER) && m->level >= MODEL_REQUESTED_LEVEL)
        model_pass_values(m, r);
    jm_key_keep(m->job_model, &use, &(struct jm_result){.schedule_seq = s->seq});
    return FSM_OK;
}

void model_set_alarmed(struct schedule_model *m, struct model_schedule *s, bool alarmed) {
    if (s->alarmed == alarmed)
        return;
    model_touch(m, &s->pause);
    s->alarmed = alarmed;
    if (!alarmed) {
        sim_count(m->world, SIM_STAT_ALARMS_CLEARED);
        model_stall_may_end(m, s);
    }
}

/* Every node knows every time zone, so a leader has no reason to raise an alarm. */
static struct jm_result set_alarm(struct schedule_model *m,
                                  const Chronos__Internal__V1__SetScheduleAlarm *x) {
    struct model_schedule *s = schedule_model_find(m, x->schedule_seq);

    if (x->text[0] && strcmp(x->text, SIM_STALE_ALARM) != 0)
        sim_fail(m->world, "entry %llu: alarm on schedule %llu: %s", (unsigned long long) m->index,
                 (unsigned long long) x->schedule_seq, x->text);
    if (s)
        model_set_alarmed(m, s, x->text[0] != '\0' && s->host == 0);
    return (struct jm_result){.code = s ? FSM_OK : FSM_NOT_FOUND, .schedule_seq = x->schedule_seq};
}

/* ---- entries --------------------------------------------------------------------------------- */

/* Waits and ages are times less the sum of steps. That must not go back, or they grow by it. */
static void check_step(struct schedule_model *m, int64_t by_ms) {
    if (m->now_ms - by_ms < m->before_ms)
        sim_fail(m->world, "entry %llu moves the time by %lld ms and tells of a step of %lld ms",
                 (unsigned long long) m->index, (long long) (m->now_ms - m->before_ms),
                 (long long) by_ms);
}

static void step_clock(struct schedule_model *m, int64_t by_ms) {
    if (m->now_ms > m->before_ms) {
        m->leap_ms = m->now_ms - m->before_ms;
        m->leap_at_ms = m->now_ms;
    }
    sim_count(m->world, SIM_STAT_CLOCK_STEPS);
    check_step(m, by_ms);
    m->steps_ms += by_ms;
    for (struct model_schedule *s = m->first; s; s = s->next)
        s->restored_s = MIN(s->restored_s, m->now_ms / 1000 - 1);
    m->pause.resumed_ms = MIN(m->pause.resumed_ms, m->now_ms);
    m->work.resumed_ms = MIN(m->work.resumed_ms, m->now_ms);
    for (struct model_calendar *c = m->calendars; c < m->calendars + MODEL_CALENDARS; c++)
        if (c->changed_ms > m->now_ms) {
            c->changed_ms = m->now_ms;
            c->changed_index = m->index;
            c->changed_ns = m->world->now_ns;
        }
}

void schedule_model_begin(struct schedule_model *m, const Chronos__Internal__V1__LogCommand *c) {
    const struct world *w = m->world;
    uint64_t leader = (uint64_t) (uintptr_t) u64map_get(&w->checker.leader_of_term, m->term) >> 1;

    m->index = m->job_model->index;
    m->level = m->job_model->level;
    if (m->stamp_ms > (int64_t) c->now_ms + 1000)
        m->odd_until = w->now_ns + ODD_NS;
    m->stamp_ms = (int64_t) c->now_ms;
    m->latest_ms = MAX(m->latest_ms, m->stamp_ms);
    m->before_ms = m->now_ms;
    m->now_ms = m->job_model->now_ms;
    m->other_clock = m->origin != leader || m->origin == 0 || m->origin > w->nodes_count ||
                     w->now_ns < w->nodes[m->origin - 1].clock_odd_until ||
                     w->now_ns < m->odd_until;
    if (c->body_case == BODY(STEP_CLOCK))
        step_clock(m, c->step_clock->by_ms);
    if (c->body_case == BODY(PAUSE_WORK) && !m->work.on)
        m->work_since_ms = m->now_ms;
    if (c->body_case == BODY(PAUSE_WORK))
        set_pause(m, &m->work, c->pause_work->on, 0);
    model_health_permit(m);
}

struct jm_result schedule_model_command(struct schedule_model *m,
                                        const Chronos__Internal__V1__LogCommand *c) {
    struct jm_result r = {.code = FSM_OK};

    arena_clear(&m->world->arena);
    if (c->body_case == BODY(PROCESS_TICKS))
        for (size_t i = 0; i < c->process_ticks->n_items; i++)
            process(m, c->process_ticks->items[i]);
    else if (c->body_case == BODY(REWIND_SCHEDULES))
        for (size_t i = 0; i < c->rewind_schedules->n_items; i++)
            model_rewind(m, schedule_model_find(m, c->rewind_schedules->items[i]->schedule_seq));
    else if (c->body_case == BODY(SET_SCHEDULE_ALARM))
        r = set_alarm(m, c->set_schedule_alarm);
    else if (c->body_case == BODY(RERUN_WORKFLOW))
        r = model_rerun(m, c->rerun_workflow);
    else if (c->body_case == BODY(CANCEL_BACKFILL))
        r = model_cancel_backfill(m, c->cancel_backfill);
    else if (c->body_case == BODY(SET_COMPLETED_TICK))
        r = model_set_completed(m, c->set_completed_tick);
    else if (c->body_case == BODY(ACKNOWLEDGE_FAILURE))
        r = model_acknowledge(m, c->acknowledge_failure);
    else if (c->body_case == BODY(SET_CALENDAR))
        r.code = model_set_calendar(m, c->set_calendar);
    else if (c->body_case == BODY(PUT_SCHEDULE))
        r.code = put(m, c->put_schedule, &r.schedule_seq);
    else if (c->body_case == BODY(DELETE_SCHEDULE))
        r.code = delete (m, c->delete_schedule, &r.schedule_seq);
    else if (c->body_case == BODY(PAUSE_SCHEDULE))
        r.code = pause(m, c->pause_schedule, &r);
    else
        r.code = run(m, c->run_schedule, &r.schedule_seq);
    return r;
}
