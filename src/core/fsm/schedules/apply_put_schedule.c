/* PutSchedule.
 *
 * "Editing a schedule bumps its generation, evaluates from the edit on, fires nothing of the past":
 * a new generation begins with the watermark at the edit's own now, and what still waits of the old
 * one comes to nothing, recorded. Ticks that were due by then and had no outcome yet (delayed by
 * their spread, behind others that are caught up on) are known to who proposes the edit only; its
 * ScheduleHandover says which of them come to nothing, recorded as well, and puts the watermark
 * before those that are still to come ("drops no pending next run"). */
#include "core/fsm/schedules/schedule_internal.h"
#include "core/fsm/workflows/workflows_shared.h"

#include "core/fsm/calendars/calendars_shared.h"
#include "core/fsm/jobs/jobs_shared.h"
#include "core/fsm/store.h"

#include <errno.h>

#define REQUEST_HASH_BYTES_MAX 64
/* Between an edit's instant and its apply: what the hand-over calls still to come may be late by
 * as much, and what became due in between is not in it. */
#define HANDOVER_MS_MAX 5000

/* NULL, or why the item is no definition. */
static const char *unacceptable(const struct fsm *f, const struct item_put_schedule *s) {
    const int32_t last_policy =
        f->feature_level >= FSM_TICK_TOOLS_LEVEL && s->workflow ? OVERLAP_LAST : OVERLAP(ALLOW);

    if (!schedules_name_ok(s->name))
        return "name: 1 to 128 of A-Z a-z 0-9 . _ -";
    if (s->spec.len + s->job.len > FSM_SCHEDULE_BYTES_MAX)
        return "spec: with its job at most 1 MiB";
    if (s->queue.len > FSM_IDEMPOTENCY_KEY_BYTES_MAX)
        return "queue: at most 128 bytes";
    if (s->idempotency_key.len > FSM_IDEMPOTENCY_KEY_BYTES_MAX ||
        s->request_hash.len > REQUEST_HASH_BYTES_MAX)
        return "idempotency_key: at most 128 bytes";
    if (s->overlap < (int32_t) OVERLAP(SKIP) || s->overlap > last_policy)
        return "overlap: no known policy";
    return NULL;
}

/* The definition's part of the record. */
static void define(struct fsm *f, const struct item_put_schedule *s,
                   const struct follow_wants *after, const struct apply *a, uint64_t begun_index) {
    struct record_schedule *rec = &f->work->rec;

    rec->follows = after->packed;
    if (after->count > 0)
        rec->watermark_s = 0; /* it has no ticks of its own */
    if (s->boot_worker.len > 0 && !slice_equal(rec->boot_worker, s->boot_worker))
        rec->watermark_s = MAX(rec->watermark_s, a->now_ms / 1000); /* earlier boots do not count */
    rec->boot_worker = s->boot_worker;
    rec->retired = s->retired && f->feature_level >= FSM_HOSTS_LEVEL;
    rec->params = f->feature_level >= FSM_TEAMS_LEVEL ? s->params : (struct slice){0};
    rec->params_required = s->params_required && rec->params.len > 0;
    rec->name = s->name;
    rec->spec = s->spec;
    rec->skips_days =
        f->feature_level >= FSM_CALENDARS_LEVEL && schedule_spec_of(s->spec).skip_days.len > 0;
    rec->job = s->job;
    rec->max_attempts = s->max_attempts ? s->max_attempts : FSM_MAX_ATTEMPTS_DEFAULT;
    rec->queue = s->queue;
    rec->overlap = s->overlap;
    rec->pause_on_failure = s->pause_on_failure;
    rec->max_runs = s->max_runs;
    rec->on_each = s->on_each;
    rec->workflow = s->workflow && f->feature_level >= FSM_WORKFLOW_LEVEL;
    rec->max_per_worker = s->max_per_worker;
    rec->remove_after_ms = s->remove_after_ms;
    rec->keep_runs = s->keep_runs;
    rec->keep_runs_max = s->keep_runs_max;
    rec->keep_bytes_max = s->keep_bytes_max;
    if (rec->version == 0 || f->feature_level < FSM_REVISIONS_LEVEL) /* see revisions_add() */
        revisions_sign(f, a);
    /* Above all that it had in a cluster of which this one knows an older state. */
    rec->version = MAX(rec->version, begun_index) + 1;
    calendars_count_user(f, rec, /* add= */ true);
}

static int put_name(struct fsm *f, struct slice name, uint64_t seq) {
    struct record_name rec = {.seq = seq};
    uint8_t key[RECORD_KEY_BYTES_MAX];
    struct overlay_entry *e;
    int r;

    r = store_open(f, record_name_key('i', name, key), &e);
    if (r < 0)
        return r;
    ASSERT(!e->exists);
    return store_put_flat(f, e, &record_shape_name, &rec);
}

static int move_name(struct fsm *f, const struct item_put_schedule *s, uint64_t seq) {
    uint8_t key[RECORD_KEY_BYTES_MAX];
    int r = store_remove(f, record_name_key('i', s->old_name, key));

    return r < 0 ? r : put_name(f, s->name, seq);
}

static int create(struct fsm *f, struct apply *a, const struct item_put_schedule *s,
                  const struct follow_wants *after, struct fsm_result *res) {
    uint64_t seq = f->last_schedule_seq + 1;
    struct fsm_schedule *view;
    struct record_schedule *rec = &f->work->rec;
    int r;

    view = schedules_new(f, seq);
    if (!view)
        return -ENOMEM;
    f->last_schedule_seq = seq;
    r = schedule_load_new(f, view);
    if (r < 0)
        return r;
    rec->watermark_s = a->now_ms / 1000;
    define(f, s, after, a, a->index - 1); /* the version is the index, so that it never repeats */
    rec->generation = 1;
    rec->created_at_ms = a->now_ms;
    rec->created_by = a->who;
    rec->paused = s->paused;
    rec->next_ordinal = rec->first_ordinal = 1;
    res->schedule_seq = seq;
    res->version = rec->version;
    r = put_name(f, s->name, seq);
    if (r == 0)
        r = links_set(f, seq, after->seqs, after->count);
    return r < 0 ? r : schedule_store(f, a, FSM_SCHEDULE_PUT);
}

/* A hand-over is of this very watermark, and of now. What it says is nonsense otherwise, too. */
static bool fits(const struct item_handover *h, const struct record_schedule *rec, int64_t now_ms) {
    if (h->from_s != rec->watermark_s || h->at_ms > now_ms || h->at_ms < now_ms - HANDOVER_MS_MAX)
        return false;
    if (h->watermark_s < h->from_s || h->watermark_s > MAX(h->at_ms / 1000, h->from_s))
        return false;
    return h->count == 0 ||
           (h->first_s > h->from_s && h->last_s >= h->first_s && h->last_s <= h->at_ms / 1000 &&
            h->count - 1 <= (uint64_t) (h->last_s - h->first_s));
}

static int hand_over(struct fsm *f, struct apply *a, const struct item_handover *h) {
    struct outcome o = {.tick_s = h->first_s,
                        .last_tick_s = h->last_s,
                        .count = h->count,
                        .cause = REASON(DELETED),
                        .reason = REASON(DELETED)};

    return h->count > 0 ? history_add(f, a, &o, NULL) : 0;
}

/* @h NULL: whoever proposed knows of no tick that has no outcome. */
static int begin_generation(struct fsm *f, struct apply *a, const struct item_handover *h) {
    struct record_schedule *rec = &f->work->rec;
    int r = 0;

    if (!h || !h->keep_waiting)
        r = schedule_drop_outdated_waits(f, a);
    if (r == 0)
        r = follow_drop_open(f, a);
    if (r == 0 && h)
        r = hand_over(f, a, h);
    if (!h || !h->keep_waiting)
        f->work->ran_count = 0; /* between two ticks that ran there may be others now */
    rec->generation++;
    rec->watermark_s = h ? h->watermark_s : MAX(rec->watermark_s, a->now_ms / 1000);
    return r;
}

/* A postponed run survives every edit, unless the new definition @spec no longer moves runs. */
static int drop_postponed(struct fsm *f, struct apply *a, struct slice spec) {
    struct record_schedule *rec = &f->work->rec;
    const struct item_handover tick = {
        .first_s = rec->postponed_s, .last_s = rec->postponed_s, .count = 1};

    if (rec->postponed_s == 0 ||
        schedule_spec_of(spec).on_skipped_day ==
            (int32_t) CHRONOS__V1__SKIPPED_DAY_POLICY__SKIPPED_DAY_POLICY_NEXT)
        return 0;
    rec->postponed_s = 0;
    return hand_over(f, a, &tick);
}

/* What decides its ticks is another thing, whatever the command says. */
static bool follows_anew(const struct record_schedule *rec, const struct item_put_schedule *s,
                         const struct follow_wants *after) {
    return rec->follows.len != after->packed.len ||
           (after->count > 0 &&
            (memcmp(rec->follows.data, after->packed.data, after->packed.len) != 0 ||
             !follow_same_rule(rec->spec, s->spec)));
}

static int replace(struct fsm *f, struct apply *a, const struct item_put_schedule *s,
                   struct fsm_schedule *view, struct fsm_result *res) {
    struct record_schedule *rec = &f->work->rec;
    struct item_handover h = {0};
    struct follow_wants after;
    int r;

    r = record_decode(&record_shape_handover, s->handover, &h, NULL);
    if (r == 0)
        r = schedule_load(f, a, view);
    if (r < 0)
        return r;
    res->schedule_seq = rec->seq;
    res->version = rec->version;
    if ((s->version != 0 && s->version != rec->version) ||
        (s->handover.len > 0 && !fits(&h, rec, a->now_ms))) {
        f->work->view = NULL;
        res->code = FSM_VERSION_MISMATCH;
        return 0;
    }
    r = follow_read(f, a, rec->seq, s->name, s->spec, &after, res);
    if (r == 0 && res->code == FSM_OK)
        r = workflow_check_definition(f, s, res);
    if (r == 0 && res->code == FSM_OK)
        r = calendars_check_spec(f, s->spec, res);
    if (r < 0 || res->code != FSM_OK) {
        f->work->view = NULL;
        return r;
    }
    if (!slice_equal(rec->boot_worker, s->boot_worker))
        rec->deferred_boot_s = 0;
    r = drop_postponed(f, a, s->spec);
    /* Only the host knows what has become of the ticks that it starts, and reports that later. */
    if (r == 0 && (s->new_generation || follows_anew(rec, s, &after)))
        r = begin_generation(f, a, s->handover.len > 0 && rec->host.len == 0 ? &h : NULL);
    if (s->retired && rec->host.len > 0)
        host_start_end(f, a);
    else if (s->new_generation)
        rec->host_next_s = rec->host_due_ms = 0;
    if (r == 0 && s->old_name.len > 0)
        r = move_name(f, s, rec->seq);
    if (r == 0)
        r = revisions_add(f, a, s->spec, s->job);
    calendars_count_user(f, rec, /* add= */ false);
    define(f, s, &after, a, f->begun_index);
    schedules_set_slot_limit(f, view, rec);
    res->version = rec->version;
    if (r == 0)
        r = links_set(f, rec->seq, after.seqs, after.count);
    if (r == 0)
        r = schedule_reissue_runs(f, a);
    if (r == 0)
        r = schedule_settle(f, a); /* the new policy may let them run */
    return r < 0 ? r : schedule_store(f, a, FSM_SCHEDULE_PUT);
}

/* @holder is the schedule that has the new name, or NULL. */
static int replace_and_rename(struct fsm *f, struct apply *a, const struct item_put_schedule *s,
                              const struct fsm_schedule *holder, struct fsm_result *res) {
    struct fsm_schedule *view = NULL;
    int r = schedules_find(f, s->old_name, &view, a->err);

    if (r < 0)
        return r;
    if (!view || holder) {
        res->code = view ? FSM_NAME_TAKEN : FSM_NOT_FOUND;
        return 0;
    }
    r = replace(f, a, s, view, res);
    return r < 0 || res->code != FSM_OK
               ? r
               : rename_in_dependents(f, a, res->schedule_seq, s->old_name, s->name);
}

/* Finds the deleted schedule that the new schedule @s restores, and otherwise leaves *ret NULL.
 * Returns 0 or a negative error. */
static int find_deleted(struct fsm *f, const struct item_put_schedule *s,
                        const struct fsm_deleted **ret, struct fsm_result *res) {
    struct record_schedule old;
    ProtobufCMessage *spec;
    int r;

    if (s->restore_seq != 0) {
        *ret = fsm_deleted_by_seq(f, s->restore_seq);
        r = *ret ? schedules_peek_any(f, s->restore_seq, &old) : STORE_NOT_FOUND;
        if (r != 0 || !slice_equal(old.name, s->name) || old.version != s->version)
            res->code = FSM_NOT_FOUND;
        return MIN(r, 0);
    }
    if (fsm_deleted_by_name(f, s->name).count == 0)
        return 0;
    r = store_unpack(&chronos__v1__schedule_spec__descriptor, s->spec, &f->arena, &spec);
    if (r < 0)
        return r == ERR_CORRUPT ? 0 : r; /* a malformed spec has no owner */
    r = fsm_find_pruned(f, s->name, (const Chronos__V1__ScheduleSpec *) (void *) spec,
                        s->caller_queues, ret);
    return MIN(r, 0);
}

/* Restores the deleted schedule @seq with the definition @s. A new generation starts, so the ticks
 * since the deletion do not run, and ticks that were proposed before it are ignored. */
static int restore(struct fsm *f, struct apply *a, const struct item_put_schedule *s,
                   const struct follow_wants *after, uint64_t seq, struct fsm_result *res) {
    struct fsm_schedule *view = schedules_new(f, seq);
    struct record_schedule *rec = &f->work->rec;
    size_t ran_count;
    int r = view ? deleted_take(f, a, view) : -ENOMEM;

    if (r < 0)
        return r;
    /* If the clock was ahead, these ticks lie in the future, and must not run again. */
    ran_count = revisions_same_spec(rec->spec, s->spec) ? f->work->ran_count : 0;
    rec->deferred_boot_s = 0;
    r = drop_postponed(f, a, (struct slice){0});
    if (r == 0)
        r = begin_generation(f, a, NULL);
    f->work->ran_count = ran_count;
    if (r == 0)
        r = revisions_add(f, a, s->spec, s->job);
    define(f, s, after, a, a->index - 1);
    schedules_set_slot_limit(f, view, rec);
    if (s->paused) {
        rec->paused = true;
        rec->paused_until_ms = 0;
    }
    stall_restart(f, a);
    res->schedule_seq = seq;
    res->version = rec->version;
    res->restored = true;
    if (r == 0)
        r = put_name(f, s->name, seq);
    if (r == 0)
        r = links_set(f, seq, after->seqs, after->count);
    return r < 0 ? r : schedule_store(f, a, FSM_SCHEDULE_PUT);
}

static int create_keyed(struct fsm *f, struct apply *a, const struct item_put_schedule *s,
                        struct fsm_schedule *view, struct fsm_result *res) {
    const struct key_name name = {.key = s->idempotency_key, .scope = s->name, .is_schedule = true};
    const struct fsm_deleted *deleted = NULL;
    struct follow_wants after;
    struct record_key key;
    int r;

    r = keys_check(f, a, &name, s->request_hash, &key, &res->code);
    if (r < 0)
        return r;
    if (res->code != FSM_OK) {
        res->schedule_seq = key.schedule_seq;
        res->job_seq = key.schedule_seq ? 0 : key.job_seq;
        if (res->code == FSM_EXISTING && key.schedule_seq == 0)
            res->code = FSM_KEY_CONFLICT; /* a job's */
        return 0;
    }
    if (view) {
        res->code = FSM_NAME_TAKEN;
        res->schedule_seq = view->seq;
        return 0;
    }
    if (f->schedules.count >= FSM_SCHEDULES_MAX) {
        refuse(res,
               STORED_TEXT(
                   f, "the cluster has as many schedules as it can",
                   "the cluster has reached the maximum number of schedules; delete one first"));
        return 0;
    }
    r = find_deleted(f, s, &deleted, res);
    if (r == 0 && res->code == FSM_OK)
        r = follow_read(f, a, 0, s->name, s->spec, &after, res);
    if (r == 0 && res->code == FSM_OK)
        r = workflow_check_definition(f, s, res);
    if (r == 0 && res->code == FSM_OK)
        r = calendars_check_spec(f, s->spec, res);
    if (r < 0 || res->code != FSM_OK)
        return r;
    r = deleted ? restore(f, a, s, &after, deleted->seq, res) : create(f, a, s, &after, res);
    if (r == 0 && s->idempotency_key.len > 0) {
        key = (struct record_key){.request_hash = s->request_hash,
                                  .job_seq = f->next_seq++,
                                  .created_at_ms = a->now_ms,
                                  .schedule_seq = res->schedule_seq};
        r = keys_remember(f, a, &name, &key);
    }
    return r;
}

int apply_put_schedule(struct fsm *f, struct apply *a, const void *item, struct fsm_result *res) {
    const struct item_put_schedule *s = item;
    const char *why = unacceptable(f, s);
    struct fsm_schedule *view = NULL;
    int r;

    if (!why && !retention_learn(f, s->remove_after_ms, s->keep_runs_max, s->keep_bytes_max))
        why = "remove_after_ms: at least -1";
    if (why) {
        refuse(res, why);
        return 0;
    }
    f->output.retention_changed =
        s->remove_after_ms > 0 || s->keep_runs_max > 0 || s->keep_bytes_max > 0;
    r = schedules_find(f, s->name, &view, a->err);
    if (r < 0)
        return r;
    if (s->create)
        return create_keyed(f, a, s, view, res);
    if (s->old_name.len > 0)
        return replace_and_rename(f, a, s, view, res);
    if (!view) {
        res->code = FSM_NOT_FOUND;
        return 0;
    }
    return replace(f, a, s, view, res);
}
