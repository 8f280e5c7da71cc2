/* Makes the steps of a plan by comparing the definitions with the stored schedules. */
#include "cli/apply/plan_internal.h"

#include "cli/apply/owner_edits.h"
#include "cli/call/job_level.h"
#include "cli/must.h"
#include "lib/schedule/covered.h"
#include "lib/secrets/masked.h"

#include <stdlib.h>
#include <string.h>

#define DIFFERENCES_BYTES_MAX ((size_t) 64 * 1024)

static struct step *add_step(struct plan *p, enum action a, const char *name) {
    struct step *s;

    if (p->count == p->capacity) {
        size_t n = MAX(2 * p->capacity, (size_t) 64);
        struct step *grown = must_have(arena_zalloc(p->arena, n * sizeof(*grown)));

        if (p->count > 0)
            memcpy(grown, p->steps, p->count * sizeof(*grown));
        p->steps = grown;
        p->capacity = n;
    }
    s = &p->steps[p->count++];
    s->action = a;
    s->label = s->name = must_have(arena_strdup(p->arena, name));
    return s;
}

/* Returns the label for messages about job @i of the definition. */
static const char *label_of_job(struct plan *p, const struct step *s, size_t i) {
    _cleanup_(freep) char *name = NULL;

    if (!s->step_places || i >= s->spec->n_steps)
        return s->label;
    name = text_line(s->spec->steps[i]->name);
    return must_have(arena_printf(p->arena, "%s: %s: step %s", s->step_places[i], s->name, name));
}

int plan_fail(struct plan *p, const struct step *s, const struct client_error *e) {
    const char *position = cli_failed_field(e, "spec.steps[");

    return cli_fail_in_file(position ? label_of_job(p, s, strtoul(position, NULL, 10)) : s->label,
                            e);
}

size_t plan_count(const struct plan *p, enum action a) {
    size_t n = 0;

    for (size_t i = 0; i < p->count; i++)
        n += p->steps[i].action == a;
    return n;
}

/* Asks the node when the definition would run next. The node also validates the definition. */
static int preview(struct plan *p, struct step *s) {
    Chronos__V1__PreviewScheduleRequest req = CHRONOS__V1__PREVIEW_SCHEDULE_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__PreviewScheduleResponse *res = NULL;
    struct client_error e;

    if (job_level_check_schedule(p->client, s->spec, &e) != 0)
        return cli_fail_in_file(s->label, &e);
    if (s->action == ACTION_UPDATE && !s->redefined && !s->old_name)
        req.name = s->spec->name; /* pausing needs no right to define the job */
    else
        req.spec = s->spec;
    req.count = 1;
    if (cli_try(p->client, &req.base, &res, &e) != 0) {
        s->failed = e.code == RPC_FAILED_PRECONDITION; /* such as a missing secret or calendar */
        return plan_fail(p, s, &e);
    }
    if (p->o->dry_run) /* otherwise, the change itself returns them */
        schedule_print_warnings(s->name, res->warnings, res->n_warnings);
    for (size_t i = 0; s->run_after_ms == 0 && i < res->n_instants; i++) {
        if (res->instants[i]->fires)
            s->run_after_ms = res->instants[i]->start_ms;
    }
    return 0;
}

/* Adds a change that is not part of the definition. */
static void add_change(struct plan *p, struct step *s, struct schedule_change change,
                       struct buf *keys) {
    must_print(keys, "%s%s", keys->len > 0 ? ", " : "", change.key);
    change.next = s->changes;
    s->changes = must_have(arena_memdup(p->arena, &change, sizeof(change)));
}

static void compare_pause(struct plan *p, struct step *s, const Chronos__V1__Schedule *stored,
                          struct buf *keys) {
    static const char *const words[] = {"unknown", "true", "false"};
    const Chronos__V1__OwnPause *own = stored->own_pause; /* set while all work is paused */
    const int64_t until_ms = own ? own->until_ms : stored->paused_until_ms;
    enum schedule_pause was = schedule_own_pause(stored);

    if (own)
        was = own->paused ? SCHEDULE_PAUSE_ON : SCHEDULE_PAUSE_OFF;
    if (s->pause == SCHEDULE_PAUSE_ON && was == SCHEDULE_PAUSE_ON && until_ms != 0)
        text_warn(
            "%s has \"paused: true\", but its current pause ends at %s; to keep it paused, "
            "run \"chronos schedule pause %s\"",
            s->name, text_time_zoned(until_ms, (char[32]){0}), s->name);
    if (s->pause == was)
        s->pause = SCHEDULE_PAUSE_UNSAID;
    if (s->pause != SCHEDULE_PAUSE_UNSAID)
        add_change(p, s, (struct schedule_change){"paused", words[was], words[s->pause], NULL},
                   keys);
}

static size_t count_name(const Chronos__V1__ScheduleSpec *spec, const char *name) {
    size_t count = 0;

    for (size_t i = 0; i < spec->n_after; i++)
        count += strcmp(spec->after[i], name) == 0;
    return count;
}

/* Returns @spec as the node would show it to this token, if @stored shows that the token cannot see
 * everything. Otherwise every hidden value would count as a difference. */
static const Chronos__V1__ScheduleSpec *as_visible(struct plan *p,
                                                   const Chronos__V1__ScheduleSpec *spec,
                                                   const Chronos__V1__ScheduleSpec *stored) {
    const bool hides_values = masked_any_in_schedule(stored);
    const size_t hidden_names = count_name(stored, MASKED_VALUE);
    Chronos__V1__ScheduleSpec *copy;

    if (!p->o->dry_run || (!hides_values && hidden_names == 0))
        return spec;
    p->partly_hidden++;
    copy = schedule_spec_copy(spec, p->arena);
    if (hides_values)
        must_do(masked_hide_schedule(copy, p->arena));
    for (size_t i = 0; i < copy->n_after && count_name(copy, MASKED_VALUE) < hidden_names; i++)
        if (count_name(stored, copy->after[i]) == 0 &&
            schedule_list_find(p->wanted, copy->after[i]) == SIZE_MAX)
            copy->after[i] = (char *) (uintptr_t) MASKED_VALUE;
    return copy;
}

/* Decides which source the schedule gets. Returns 0, or the exit code after printing the error. */
static int compare_owner(struct plan *p, struct step *s, const Chronos__V1__Schedule *schedule,
                         struct buf *keys) {
    const Chronos__V1__ScheduleSpec *stored = schedule->spec;
    const char *owner = owner_text(schedule, p->arena);
    char *source = s->spec->source;
    const enum schedule_claim claim =
        p->o->claim ? p->o->claim(p->o->arg, schedule, source) : SCHEDULE_CLAIM_OWN;
    bool lacks_source;

    owner = owner ? owner : must_have(arena_strdup(p->arena, stored->source));
    if (claim == SCHEDULE_CLAIM_NONE)
        return cli_usage(
            "%s: belongs to %s; change it there, choose another name, or add --take-over", s->label,
            owner);
    if (claim == SCHEDULE_CLAIM_EDIT)
        source = (char *) (uintptr_t) "";
    if (s->redefined && (!p->o->claim || !source[0]) && !p->o->dry_run && !p->o->check_only)
        owner_warn_of_edit(schedule);
    lacks_source = source[0] && strcmp(source, stored->source) != 0;
    if (lacks_source && !s->redefined) /* The file's notation would make a new revision. */
        s->spec = schedule_spec_copy(stored, p->arena);
    s->spec->source = source;
    s->new_source = lacks_source ? source : NULL;
    if (lacks_source && claim == SCHEDULE_CLAIM_TAKE_OVER) {
        s->redefined = true;
        add_change(p, s, (struct schedule_change){"source", owner, source, NULL}, keys);
    }
    return 0;
}

/* Warns if a run of @stored is waiting for an approval, which its deletion cancels. */
static void warn_of_approval(struct plan *p, const Chronos__V1__Schedule *stored) {
    Chronos__V1__ListApprovalsRequest req = CHRONOS__V1__LIST_APPROVALS_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__ListApprovalsResponse *res = NULL;
    struct client_error ignored;

    req.schedule = stored->spec->name;
    if (stored->n_open_job_ids == 0 || cli_try(p->client, &req.base, &res, &ignored) != 0)
        return;
    for (size_t i = 0; i < res->n_approvals; i++)
        text_warn("%s: the deletion cancels step %s of run %s, which is waiting for approval",
                  req.schedule, res->approvals[i]->step, res->approvals[i]->run_id);
}

static int compare(struct plan *p, struct step *s, const Chronos__V1__Schedule *stored) {
    const Chronos__V1__ScheduleSpec *visible = as_visible(p, s->spec, stored->spec);
    _cleanup_(buf_done) struct buf b = {.max = DIFFERENCES_BYTES_MAX};
    const Chronos__V1__ScheduleSpec *before = stored->spec;
    struct client_error e;
    int r;

    if (job_level_comparable(p->client, &before, &visible, p->arena, &e) != 0)
        return cli_fail(s->spec->name, &e);
    schedule_spec_differences(before, visible, p->arena, &b);
    s->redefined = b.len > 0;
    if (s->redefined)
        s->changes = schedule_spec_changes(before, visible, p->arena);
    compare_pause(p, s, stored, &b);
    r = compare_owner(p, s, stored, &b);
    if (b.len > 0) {
        s->action = ACTION_UPDATE;
        s->differences =
            must_have(arena_printf(p->arena, "%.*s", (int) b.len, (const char *) b.data));
    }
    s->hides_upstreams = p->o->dry_run && count_name(stored->spec, MASKED_VALUE) > 0;
    s->postponed_tick_ms = s->redefined ? stored->postponed_tick_ms : 0;
    s->version = stored->version;
    s->run_before_ms = stored->next_run_ms;
    s->run_after_ms = s->action == ACTION_UPDATE ? 0 : stored->next_run_ms;
    return r;
}

/* Returns the job of @stored that job @i of @spec replaces, or NULL. */
static const Chronos__V1__JobSpec *replaced_job(const Chronos__V1__ScheduleSpec *spec, size_t i,
                                                const Chronos__V1__ScheduleSpec *stored) {
    const Chronos__V1__Step *step;

    if (spec->n_steps == 0)
        return stored->job;
    step = schedule_spec_step(stored, spec->steps[i]->name);
    return step ? step->job : NULL;
}

/* Replaces the masked values of the step with the values of @stored, which is NULL for a new
 * schedule. The plan then shows no change for them. */
static int unmask(struct plan *p, struct step *s, const Chronos__V1__ScheduleSpec *stored) {
    struct errtext why;

    if (!masked_any_in_schedule(s->spec))
        return 0;
    s->spec = schedule_spec_copy(s->spec, p->arena); /* crontab entries share their variables */
    stored = stored ? schedule_spec_copy(stored, p->arena) : NULL;
    for (size_t i = 0; schedule_spec_job(s->spec, i); i++)
        if (masked_restore(schedule_spec_job(s->spec, i),
                           stored ? replaced_job(s->spec, i, stored) : NULL, &why) != 0)
            return cli_usage("%s: job.%s", label_of_job(p, s, i), why.s);
    if (masked_restore_schedule_labels(s->spec, stored, &why) != 0)
        return cli_usage("%s: %s", s->label, why.s);
    return 0;
}

int plan_add_definition(struct plan *p, size_t i) {
    Chronos__V1__ScheduleSpec *spec = p->wanted->items[i];
    bool stays_paused = false;
    struct step *s = add_step(p, ACTION_NONE, spec->name);
    _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *res = NULL;
    struct client_error e;
    int r = 0;

    ASSERT(p->count == i + 1);
    s->spec = spec;
    s->step_places = p->wanted->step_places[i];
    s->pause = p->wanted->pauses[i];
    s->label = must_have(arena_printf(p->arena, "%s: %s", p->wanted->places[i], s->name));
    s->old_name = p->o->old_name ? p->o->old_name(p->o->arg, spec->name) : NULL;
    for (size_t k = 0; r == 0 && schedule_spec_job(spec, k); k++)
        r = job_hosts_resolve(&p->hosts, p->client, p->arena, &schedule_spec_job(spec, k)->host);
    if (r != 0)
        return r;
    r = schedule_try_get(p->client, s->old_name ? s->old_name : spec->name, &res, &e);
    if (r == RPC_NOT_FOUND) {
        s->action = ACTION_CREATE;
        r = unmask(p, s, NULL);
        if (p->o->paused)
            s->pause = SCHEDULE_PAUSE_ON;
    } else if (r != 0) {
        return cli_fail_in_file(s->label, &e);
    } else {
        if (p->o->guard)
            prune_guard_note_defined(p->o->guard, res->schedule);
        r = unmask(p, s, res->schedule->spec);
        if (r == 0)
            r = compare(p, s, res->schedule);
        stays_paused =
            res->schedule->paused && s->run_before_ms == 0 && s->pause != SCHEDULE_PAUSE_OFF;
    }
    if (r == 0 && s->action != ACTION_NONE)
        r = preview(p, s);
    if (stays_paused || s->pause == SCHEDULE_PAUSE_ON)
        s->run_after_ms = 0;
    return r;
}

static int add_deletion(void *arg, const Chronos__V1__Schedule *stored) {
    struct plan *p = arg;
    struct step *s;

    if (schedule_list_find(p->wanted, stored->spec->name) != SIZE_MAX ||
        (p->o->may_prune && !p->o->may_prune(p->o->arg, stored)))
        return 0;
    if (stored->has_hidden_dependents)
        return cli_usage(
            "--prune would delete %.128s, but a schedule outside the scope of this token runs "
            "after it; keep it, rename it with \"chronos schedule rename NAME NEW_NAME\", or ask "
            "an admin to "
            "change the dependent schedule",
            stored->spec->name);
    if (p->o->dry_run) /* otherwise, the deletion itself returns a warning */
        warn_of_approval(p, stored);
    if (p->o->dry_run && stored->last_completed_tick_ms > 0)
        text_warn(
            "%s: %s; if you are only renaming it, first use \"chronos schedule rename %s "
            "NEW_NAME\"",
            stored->spec->name,
            covered_discard_text(stored->last_completed_tick_ms / 1000, &(struct errtext){0}),
            stored->spec->name);
    if (p->o->guard)
        prune_guard_note_deleted(p->o->guard, stored);
    schedule_list_add(&p->pruned, schedule_spec_copy(stored->spec, p->arena), "",
                      SCHEDULE_PAUSE_UNSAID, p->arena);
    s = add_step(p, ACTION_DELETE, stored->spec->name);
    s->version = stored->version;
    s->run_before_ms = stored->next_run_ms;
    return 0;
}

int plan_add_deletions(struct plan *p) {
    ASSERT(p->o->prune && p->count == p->wanted->count);
    return schedule_each(p->client, &(struct schedule_filter){.labels = p->o->labels}, add_deletion,
                         p);
}
