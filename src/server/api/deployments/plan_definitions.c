/* Makes the step of one definition, by comparing it with the stored schedule. PreviewSchedule
 * validates each definition that the plan would write. See plan.h. */
#include "server/api/deployments/plan.h"

#include "lib/cron/civil.h"
#include "lib/job/command_defaults.h"
#include "lib/schedule/spec_diff.h"
#include "lib/secrets/masked.h"
#include "server/api/schedules/deleted_rpc.h"
#include "server/api/schedules/shared_ticks.h"

#include <errno.h>
#include <string.h>

#define DIGEST_LABEL "chronos.digest" /* The SDKs of release 0.9.0 stored it. */

/* Returns true if @spec is within the limits that bound the time of a comparison. */
static bool is_comparable(const Chronos__V1__ScheduleSpec *spec) {
    return spec->n_labels <= SCHEMA_SCHEDULE_SPEC_LABELS_ITEMS_MAX &&
           spec->n_steps <= SCHEMA_SCHEDULE_SPEC_STEPS_ITEMS_MAX &&
           spec->n_after <= SCHEMA_SCHEDULE_SPEC_AFTER_ITEMS_MAX &&
           spec->n_params <= SCHEMA_SCHEDULE_SPEC_PARAMS_ITEMS_MAX &&
           spec->n_cron <= SCHEMA_SCHEDULE_SPEC_CRON_ITEMS_MAX &&
           spec->n_exclude <= SCHEMA_SCHEDULE_SPEC_EXCLUDE_ITEMS_MAX &&
           protobuf_c_message_get_packed_size(&spec->base) <= SCHEMA_SCHEDULE_SPEC_BYTES_MAX;
}

static size_t count_upstream(const Chronos__V1__ScheduleSpec *spec, const char *name) {
    size_t count = 0;

    for (size_t i = 0; i < spec->n_after; i++)
        count += strcmp(spec->after[i], name) == 0;
    return count;
}

/* Hides the parts of @spec that are hidden in @stored. Otherwise each would be a difference. */
static void hide_like(struct plan *p, Chronos__V1__ScheduleSpec *spec,
                      const Chronos__V1__ScheduleSpec *stored) {
    const bool hides_values = masked_any_in_schedule(stored);
    const size_t hidden_names = count_upstream(stored, MASKED_VALUE);
    struct plan_stored upstream;

    p->partly_hidden += hides_values || hidden_names > 0;
    if (hides_values)
        (void) plan_check(p, masked_hide_schedule(spec, &p->api->scratch));
    for (size_t i = 0; i < spec->n_after && count_upstream(spec, MASKED_VALUE) < hidden_names; i++)
        if (!plan_find(p, spec->after[i]) && !plan_lookup(p, spec->after[i], &upstream))
            spec->after[i] = (char *) (uintptr_t) MASKED_VALUE;
}

static void drop_label(Chronos__V1__ScheduleSpec *spec, const char *key) {
    for (size_t i = 0; i < spec->n_labels; i++)
        if (strcmp(spec->labels[i]->key, key) == 0)
            spec->labels[i] = spec->labels[--spec->n_labels];
}

/* Removes the differences that do not count from @spec. */
static void make_comparable(const struct plan *p, Chronos__V1__ScheduleSpec *spec) {
    if (fsm_feature_level(replica_fsm(p->api->replica)) < FSM_UNLIMITED_LEVEL)
        command_defaults_revert_schedule(spec);
    schedule_spec_strip(spec); /* The jobs have copies of the labels. */
    drop_label(spec, DIGEST_LABEL);
    for (size_t i = 0; i < p->deployment->n_ignored_labels; i++)
        drop_label(spec, p->deployment->ignored_labels[i]);
}

/* Returns the differences between @stored and @spec, in the scratch arena. */
static struct spec_diff differences(struct plan *p, const Chronos__V1__ScheduleSpec *spec,
                                    const Chronos__V1__ScheduleSpec *stored) {
    struct arena *scratch = &p->api->scratch;
    Chronos__V1__ScheduleSpec *before = plan_have(p, spec_diff_copy(stored, scratch));
    Chronos__V1__ScheduleSpec *after = plan_have(p, spec_diff_copy(spec, scratch));
    struct spec_diff diff = {.keys = ""};

    if (!before || !after)
        return diff;
    if (p->deployment->dry_run)
        hide_like(p, after, stored);
    make_comparable(p, before);
    make_comparable(p, after);
    (void) plan_check(p, spec_diff(before, after, scratch, &diff));
    return diff;
}

/* Adds @change, which is not part of the definition, to @diff. */
static void add_change(struct plan *p, struct spec_diff *diff, struct schedule_change change) {
    struct schedule_change *copy;

    change.next = diff->first;
    copy = plan_have(p, arena_memdup(&p->api->scratch, &change, sizeof(change)));
    diff->first = copy ? copy : diff->first;
    diff->keys = plan_text(p, "%s%s%s", diff->keys, diff->keys[0] ? ", " : "", change.key);
}

static void set_changes(struct plan *p, struct plan_entry *e, const struct spec_diff *diff) {
    Chronos__V1__PlanStep *step = &e->step;
    Chronos__V1__ValueChange *values;
    size_t count = 0;

    for (const struct schedule_change *c = diff->first; c; c = c->next)
        count++;
    step->changed_keys = plan_text(p, "%s", diff->keys);
    step->changes = plan_have(p, arena_alloc(&p->arena, count * sizeof(*step->changes)));
    values = plan_have(p, arena_alloc(&p->arena, count * sizeof(*values)));
    for (const struct schedule_change *c = diff->first; c && p->error == 0; c = c->next) {
        chronos__v1__value_change__init(values);
        values->key = plan_text(p, "%s", c->key);
        values->before = plan_text(p, "%s", c->before ? c->before : "");
        values->after = plan_text(p, "%s", c->after ? c->after : "");
        values->is_added = !c->before;
        values->is_removed = !c->after;
        step->changes[step->n_changes++] = values++;
    }
}

static void compare_pause(struct plan *p, struct plan_entry *e, Chronos__V1__WantedPause wanted,
                          const struct fsm_schedule *s, struct spec_diff *diff) {
    const bool is_paused = schedule_rpc_has_own_pause(p->api, s);
    char until[CIVIL_TEXT_BYTES];

    if (wanted == WANTED_PAUSE(ON) && is_paused && s->paused_until_ms != 0)
        plan_warn(p, e,
                  plan_text(p,
                            "%s has \"paused: true\", but its current pause ends at %s; to keep it "
                            "paused, run \"chronos schedule pause %s\"",
                            e->step.name, civil_print_utc(s->paused_until_ms / 1000, until),
                            e->step.name));
    if (wanted == WANTED_PAUSE(KEEP) || is_paused == (wanted == WANTED_PAUSE(ON)))
        return;
    e->write.pause = wanted;
    add_change(p, diff,
               (struct schedule_change){"paused", is_paused ? "true" : "false",
                                        is_paused ? "false" : "true", NULL});
}

/* Decides which source the schedule gets. */
static void compare_owner(struct plan *p, struct plan_entry *e,
                          const Chronos__V1__ScheduleSpec *spec, const struct plan_stored *stored,
                          struct spec_diff *diff) {
    const enum plan_claim claim = plan_owner_claim(p, e, spec, stored);
    struct errtext text;
    const char *owner = source_owner_text(&stored->owner, &text), *warning;

    e->write.keep_source = claim == PLAN_CLAIM_EDIT;
    if (claim == PLAN_CLAIM_EDIT && !e->write.keep_definition && !p->deployment->dry_run) {
        /* The definition replaces the labels, so an app must adopt the schedule again. */
        const char *effect = stored->owner.kind == OWNER_KIND(APP)
                                 ? "undo this change, or be rejected if the job differs, unless "
                                   "you remove the declaration"
                                 : SOURCE_UNDOES_EDIT;

        warning = source_owner_warning(stored->spec, effect, &p->api->scratch);
        if (plan_have(p, (void *) (uintptr_t) warning) && warning[0])
            plan_warn(p, e, plan_text(p, "%s", warning));
    }
    if (claim == PLAN_CLAIM_EDIT || claim == PLAN_CLAIM_NONE || !spec->source[0] ||
        strcmp(spec->source, stored->spec->source) == 0)
        return;
    e->new_source = plan_text(p, "%s", spec->source);
    if (claim == PLAN_CLAIM_TAKE_OVER)
        add_change(p, diff,
                   (struct schedule_change){"source",
                                            owner ? plan_text(p, "%s", owner) : e->step.source,
                                            e->new_source, NULL});
}

static void warn_of_dropped_run(struct plan *p, struct plan_entry *e,
                                const Chronos__V1__ScheduleSpec *spec, int64_t postponed_s) {
    struct errtext text;

    if (spec_diff_dropped_run(spec, postponed_s * 1000, &text))
        plan_warn(p, e, plan_text(p, "%s", text.s));
}

/* Fills @e for the existing schedule @stored. Returns true if the definition needs a preview. */
static bool compare(struct plan *p, struct plan_entry *e, const Chronos__V1__ScheduleDefinition *d,
                    const struct plan_stored *stored) {
    struct spec_diff diff = differences(p, d->spec, stored->spec);
    const bool is_redefined = diff.first;
    Chronos__V1__PlanStep *step = &e->step;

    step->version = e->write.version = stored->rec->version;
    step->source = plan_text(p, "%s", stored->spec->source);
    step->next_run_before_ms = plan_next_run_ms(p, stored, /* resumed= */ false);
    e->write.keep_definition = !is_redefined;
    e->hides_upstreams = p->deployment->dry_run && count_upstream(stored->spec, MASKED_VALUE) > 0;
    compare_pause(p, e, d->pause, stored->s, &diff);
    compare_owner(p, e, d->spec, stored, &diff);
    if (diff.first) {
        step->action = PLAN_ACTION(UPDATE);
        set_changes(p, e, &diff);
    }
    if (is_redefined)
        warn_of_dropped_run(p, e, d->spec, stored->rec->postponed_s);
    e->stays_paused = e->write.pause == WANTED_PAUSE(ON) ||
                      (e->write.pause == WANTED_PAUSE(KEEP) && step->next_run_before_ms == 0 &&
                       fsm_schedule_paused(replica_fsm(p->api->replica), stored->s,
                                           replica_wall(p->api->replica).ms));
    if (!is_redefined && !e->stays_paused)
        step->next_run_after_ms = e->write.pause == WANTED_PAUSE(OFF)
                                      ? plan_next_run_ms(p, stored, /* resumed= */ true)
                                      : step->next_run_before_ms;
    /* A pause needs no right to define the job, but a take-over does. */
    return is_redefined || (diff.first && strcmp(diff.first->key, "source") == 0);
}

static void create(struct plan *p, struct plan_entry *e, const Chronos__V1__ScheduleDefinition *d) {
    Chronos__V1__DeletedSchedule *deleted = NULL;

    e->step.action = PLAN_ACTION(CREATE);
    e->step.restores =
        strlen(d->spec->name) <= FSM_SCHEDULE_NAME_BYTES_MAX &&
        plan_check(p, deleted_rpc_revivable(p->outer.call, d->spec, &p->api->scratch, &deleted));
    e->write.pause = p->deployment->create_paused ? WANTED_PAUSE(ON) : d->pause;
    e->stays_paused = e->write.pause == WANTED_PAUSE(ON) ||
                      (e->write.pause == WANTED_PAUSE(KEEP) && e->step.restores && deleted->paused);
    e->step.creates_paused = e->stays_paused;
    p->created_count++;
    plan_owner_note_new(p, e, d->spec);
}

/* Fills @e. Returns true if the definition needs a preview. */
static bool make_step(struct plan *p, struct plan_entry *e, Chronos__V1__ScheduleDefinition *d) {
    const bool is_renamed = p->deployment->kind == OWNER_KIND(IMPORT) && d->former_name[0];
    struct plan_stored stored;
    const bool exists = plan_lookup(p, is_renamed ? d->former_name : d->spec->name, &stored);
    struct errtext why;

    /* The plan shows no change for a masked value. */
    if (masked_any_in_schedule(d->spec) &&
        masked_restore_schedule(d->spec, exists ? stored.spec : NULL, &why) != 0) {
        plan_reject(p, e, RPC_INVALID_ARGUMENT, "spec.%s", why.s);
        return false;
    }
    plan_set_after(p, e, d->spec);
    e->changes_upstreams = shared_ticks_are_new(d->spec, exists ? stored.spec : NULL);
    if (!exists) {
        create(p, e, d);
        return true;
    }
    if (is_renamed) {
        e->write.old_name = plan_text(p, "%s", d->former_name);
        (void) plan_check(p, bytesmap_put(&p->entries, slice_of_text(e->write.old_name), e));
    }
    return compare(p, e, d, &stored);
}

void plan_define(struct plan *p, Chronos__V1__ScheduleDefinition *d) {
    Chronos__V1__PreviewScheduleRequest req = CHRONOS__V1__PREVIEW_SCHEDULE_REQUEST__INIT;
    const struct plan_entry *earlier = plan_find(p, d->spec->name);
    struct plan_entry *e = plan_add(p, d->spec->name, PLAN_ACTION(UNCHANGED));

    if (!e)
        return;
    e->is_defined = true;
    p->defined_count++;
    if (earlier && strcmp(earlier->step.name, d->spec->name) == 0)
        plan_reject(p, e, RPC_INVALID_ARGUMENT, "spec.name: is defined twice; remove one");
    if (!d->spec->job && d->spec->n_steps == 0) /* a preview would accept that */
        plan_reject(p, e, RPC_INVALID_ARGUMENT, "spec.job: is missing");
    plan_owner_check(p, e, d);
    if (e->step.error || (is_comparable(d->spec) && !make_step(p, e, d)) || e->step.error)
        return;
    p->changes_graph |= e->after_count > 0;
    e->times = shared_ticks_pack(d->spec, &p->arena);
    (void) plan_check(p, e->times.data ? 0 : -ENOMEM);
    req.spec = d->spec;
    req.count = 1;
    api_inner_start(&p->inner, &p->outer, "PreviewSchedule", &req.base);
}

void plan_take_preview(struct plan *p) {
    const Chronos__V1__PreviewScheduleResponse *res = api_inner_response(&p->inner);
    struct plan_entry *e = p->last;

    if (!res) {
        plan_reject(p, e, p->inner.code, "%s", p->inner.message);
        return;
    }
    for (size_t i = 0; p->deployment->dry_run && i < res->n_warnings; i++)
        plan_warn(p, e, plan_text(p, "%s: %s", e->step.name, res->warnings[i]));
    for (size_t i = 0; !e->stays_paused && i < res->n_instants; i++)
        if (res->instants[i]->fires && e->step.next_run_after_ms == 0)
            e->step.next_run_after_ms = res->instants[i]->start_ms;
}
