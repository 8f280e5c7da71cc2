/* Makes the changes of a plan, and detects the simultaneous changes of other clients. */
#include "cli/apply/plan_internal.h"

#include "cli/call/lost_report.h"

/* Renames and updates the schedule of @s as necessary. Returns the gRPC code. */
static int redefine(struct plan *p, struct step *s, struct client_error *e) {
    _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *renamed = NULL, *updated = NULL;
    int r = s->old_name ? schedule_try_rename(p->client, s->old_name, s->name, &renamed, e) : 0;

    if (r != 0 || !s->redefined)
        return r;
    if (s->new_source && p->pruned.count > 0)
        s->spec->source = (char *) (uintptr_t) ""; /* The node keeps the stored one. */
    else
        s->new_source = NULL;
    r = schedule_try_update(p->client, s->spec, renamed ? renamed->schedule->version : s->version,
                            &updated, e);
    if (r == 0)
        s->version = updated->schedule->version;
    return r;
}

/* Records the files of the schedules that have been adopted or have moved. This comes after the
 * deletions, because a repetition of a failed prune needs the old sources. The definitions are
 * already right, so a failure is only a warning. */
static void record_sources(struct plan *p) {
    for (struct step *s = p->steps; s < p->steps + p->count; s++) {
        _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *res = NULL;
        struct client_error e;

        if (!s->new_source || s->failed)
            continue;
        s->spec->source = s->new_source;
        if (schedule_try_update(p->client, s->spec, s->version, &res, &e) != 0)
            text_warn("%s: this file was not recorded as its owner: %s", s->label, e.message);
        else
            s->version = res->schedule->version;
    }
}

/* Deletes the schedule of @s. A pause does not change its version, so a schedule that must not be
 * deleted while it is paused is read again first. Returns the gRPC code. */
static int delete_schedule(struct plan *p, const struct step *s, struct client_error *e) {
    _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *res = NULL;

    ASSERT(p->o->prune && schedule_list_find(p->wanted, s->name) == SIZE_MAX);
    if (p->o->guard && !p->o->guard->permits[PRUNE_RISK_PAUSED]) {
        const int r = schedule_try_get(p->client, s->name, &res, e);

        if (r != 0)
            return r;
        if (schedule_own_pause(res->schedule) != SCHEDULE_PAUSE_OFF) {
            *e = (struct client_error){
                .code = RPC_FAILED_PRECONDITION,
                .message =
                    "it was paused after the plan was made, so it was not deleted; add "
                    "--prune-paused to delete it"};
            return RPC_FAILED_PRECONDITION;
        }
    }
    return schedule_try_delete(p->client, s->name, s->version, /* cancel_open_runs= */ false, e);
}

/* Ends the pause of @s, and reports its cost. Returns the gRPC code. */
static int resume(struct plan *p, const struct step *s, struct client_error *e) {
    Chronos__V1__ResumeScheduleRequest req = CHRONOS__V1__RESUME_SCHEDULE_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__PauseScheduleResponse *res = NULL;
    const struct arg_list names = {.items = (void *) &req.name, .count = 1};
    struct cli_common as_text = *p->o->common;
    int r;

    as_text.output = CLI_TABLE; /* the plan is the only JSON document */
    req.name = s->spec->name;
    r = cli_try(p->client, &req.base, &res, e);
    if (r == 0)
        lost_report_stop(p->client, &as_text, (struct lost_selector){.names = &names}, res->stop,
                         &res->base);
    return r;
}

/* Makes the change of one step. Returns the gRPC code. */
static int take_step(struct plan *p, struct step *s, struct client_error *e) {
    _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *res = NULL;
    char key[CLI_KEY_BYTES];
    int r = 0;

    ASSERT((s->action == ACTION_DELETE) == !s->spec);
    switch (s->action) {
    case ACTION_NONE:
        break;
    case ACTION_CREATE:
        r = schedule_try_create(p->client, s->spec, s->pause == SCHEDULE_PAUSE_ON,
                                cli_key(NULL, key), &res, e);
        s->version = r == 0 ? res->schedule->version : 0;
        break;
    case ACTION_UPDATE:
        r = redefine(p, s, e);
        if (r == 0 && s->pause == SCHEDULE_PAUSE_ON)
            r = schedule_try_pause(p->client, s->name, /* paused= */ true, "", e);
        else if (r == 0 && s->pause == SCHEDULE_PAUSE_OFF)
            r = resume(p, s, e);
        break;
    case ACTION_DELETE:
        r = delete_schedule(p, s, e);
        break;
    }
    return r;
}

/* Takes either the deletions or the other steps at @depth. Returns the number of failures. */
static size_t take_level(struct plan *p, uint32_t depth, bool deletes) {
    size_t failed = 0;

    for (size_t i = 0; i < p->count; i++) {
        struct step *s = &p->steps[i];
        struct client_error e;
        int r;

        if (s->depth != depth || (s->action == ACTION_DELETE) != deletes)
            continue;
        if (p->worst == EXIT_CODE_UNAVAILABLE) { /* this code promises that nothing has changed */
            s->failed = s->action != ACTION_NONE;
            failed += s->failed;
            continue;
        }
        r = take_step(p, s, &e);
        if (r == 0)
            continue;
        s->failed = true;
        failed++;
        p->has_conflict |= r == RPC_ABORTED || (r == RPC_NOT_FOUND && deletes);
        r = plan_fail(p, s, &e);
        p->worst = cli_combine(p->worst, r);
    }
    return failed;
}

static void take_steps(struct plan *p) {
    uint32_t deepest = 0;
    size_t failed = 0;

    for (size_t i = 0; i < p->count; i++)
        deepest = MAX(deepest, p->steps[i].depth);
    for (uint32_t depth = 0; depth <= deepest; depth++)
        failed += take_level(p, depth, /* deletes= */ false);
    if (failed > 0 && p->pruned.count > 0) { /* A failed step may replace a deleted schedule. */
        for (size_t i = p->wanted->count; i < p->count; i++)
            p->steps[i].failed = true;
        fprintf(stderr, "chronos: %zu of the changes failed, so nothing was deleted\n", failed);
        return;
    }
    for (uint32_t depth = deepest + 1; depth > 0; depth--)
        failed += take_level(p, depth - 1, /* deletes= */ true);
    if (failed == 0 || (p->pruned.count == 0 && p->worst != EXIT_CODE_UNAVAILABLE))
        record_sources(p);
    if (failed > 0)
        fprintf(stderr, "chronos: %zu of the changes failed%s\n", failed,
                failed < p->count - plan_count(p, ACTION_NONE) ? "; the others were applied" : "");
}

/* The stored schedules after the changes, compared with what the plan has read or written. */
struct outcome {
    const struct plan *plan;
    size_t missing; /* of the wanted schedules that should exist */
    bool differs;
};

static int compare_outcome(void *arg, const Chronos__V1__Schedule *stored) {
    struct outcome *x = arg;
    const struct plan *p = x->plan;
    const size_t i = schedule_list_find(p->wanted, stored->spec->name);
    const enum schedule_pause pause = schedule_own_pause(stored);

    if (i == SIZE_MAX) {
        const size_t k = schedule_list_find(&p->pruned, stored->spec->name);

        x->differs |= k == SIZE_MAX ? p->o->prune && p->o->may_prune(p->o->arg, stored)
                                    : stored->version != p->steps[p->wanted->count + k].version;
        return 0;
    }
    x->missing -= p->steps[i].version != 0;
    x->differs |= stored->version != p->steps[i].version ||
                  (!p->steps[i].failed && pause != SCHEDULE_PAUSE_UNSAID &&
                   p->wanted->pauses[i] != SCHEDULE_PAUSE_UNSAID && pause != p->wanted->pauses[i]);
    return 0;
}

/* Sets *ret_raced. Of several simultaneous commands, the one that writes last reads after all
 * writes, so it detects any mixture. */
static void detect_race(struct plan *p) {
    struct outcome x = {.plan = p};
    bool wrote = false;
    int r;

    for (size_t i = 0; i < p->count; i++) {
        wrote |= p->steps[i].action != ACTION_NONE || p->steps[i].new_source;
        x.missing += i < p->wanted->count && p->steps[i].version != 0;
    }
    if (!wrote || p->worst == EXIT_CODE_UNAVAILABLE || p->worst == EXIT_CODE_UNCLEAR)
        return;
    r = schedule_each_of(p->client, p->o->prune ? NULL : p->wanted, compare_outcome, &x);
    *p->o->ret_raced = r == 0 && (x.differs || x.missing > 0 || p->has_conflict);
    p->worst = cli_combine(p->worst, r);
}

void plan_execute(struct plan *p) {
    ASSERT(!p->o->dry_run && !p->is_rejected);
    take_steps(p);
    if (p->o->ret_raced)
        detect_race(p);
}
