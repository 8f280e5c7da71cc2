/* Prints a plan as a table or as JSON, and prints its warnings. */
#include "cli/apply/plan_internal.h"

#include "cli/apply/schedule_changes.h"
#include "cli/view/schedule_view.h"

static const char *const action_names[] = {"unchanged", "create", "update", "delete"};
static const char *const action_marks[] = {"=", "+", "~", "-"};
static const char *const action_colours[] = {NULL, "32", "33", "31"};

static void print_step(const struct step *s, bool colour) {
    char before[32], after[SCHEDULE_AFTER_BYTES];
    const char *c = colour ? action_colours[s->action] : NULL;

    (void) text_time(s->run_before_ms, before);
    if (s->spec && s->spec->n_after > 0)
        (void) schedule_after_text(s->spec, after, sizeof(after));
    else
        (void) text_time(s->run_after_ms, after);
    printf("%s%s%s%s %s%s", c ? "\x1b[" : "", c ? c : "", c ? "m" : "", action_marks[s->action],
           s->name, c ? "\x1b[0m" : "");
    switch (s->action) {
    case ACTION_NONE:
        break;
    case ACTION_CREATE:
        if (s->pause == SCHEDULE_PAUSE_ON)
            printf("  paused");
        else
            printf("  next run %s", after);
        break;
    case ACTION_UPDATE:
        printf("  %s", s->differences);
        if (s->run_before_ms != s->run_after_ms)
            printf("; next run %s -> %s", before, after);
        break;
    case ACTION_DELETE:
        printf("  next run %s -> none", before);
        break;
    }
    putchar('\n');
    schedule_print_changes(s->changes);
}

void plan_print_table(const struct plan *p) {
    const char *note = p->is_rejected  ? " (rejected: nothing was changed)"
                       : p->o->dry_run ? " (dry run: nothing was changed)"
                                       : "";
    bool colour = text_colour_wanted(stdout);

    for (size_t i = 0; i < p->count; i++) {
        if (p->steps[i].action != ACTION_NONE)
            print_step(&p->steps[i], colour);
    }
    printf("%zu to create, %zu to change, %zu to delete, %zu unchanged%s\n",
           plan_count(p, ACTION_CREATE), plan_count(p, ACTION_UPDATE), plan_count(p, ACTION_DELETE),
           plan_count(p, ACTION_NONE), note);
    (void) fflush(stdout);
}

void plan_print_json(const struct plan *p) {
    _cleanup_(buf_done) struct buf steps = {0}, left = {0}, risks = {0};

    for (size_t i = 0; i < p->count; i++) {
        const struct step *s = &p->steps[i];
        _cleanup_(buf_done) struct buf values = {0};

        schedule_changes_as_json(s->changes, &values);
        cli_json_add(&steps, AS_STRING("name", s->name),
                     AS_STRING("action", action_names[s->action]),
                     AS_STRING("changes", s->differences ? s->differences : ""),
                     AS_NUMBER("next_run_before_ms", s->run_before_ms),
                     AS_NUMBER("next_run_after_ms", s->run_after_ms), AS_BOOL("failed", s->failed),
                     AS_LIST("values", &values));
    }
    if (p->o->list_left)
        p->o->list_left(p->o->arg, &left);
    if (p->o->guard)
        prune_guard_as_json(p->o->guard, &risks);
    cli_print_object(AS_LIST("plan", &steps), AS_LIST("left_behind", &left),
                     ONLY_IF(p->o->guard, AS_LIST("risks", &risks)),
                     ONLY_IF(p->o->guard, AS_BOOL("rejected", p->is_rejected)),
                     AS_BOOL("dry_run", p->o->dry_run));
}

/* Warns once about the new schedules whose author may have meant local times. */
static void warn_of_zones(const struct plan *p) {
    const struct step *first = NULL;
    char more[32] = "";
    size_t count = 0;

    for (const struct step *s = p->steps; s < p->steps + p->count; s++)
        if (s->action == ACTION_CREATE && schedule_lacks_zone(s->spec) && count++ == 0)
            first = s;
    if (count > 1)
        (void) snprintf(more, sizeof(more), " and %zu more", count - 1);
    if (first)
        text_warn(
            "%s%s: the times are in UTC, not in this host's time zone; set time_zone to "
            "choose one",
            first->label, more);
}

void plan_print_warnings(const struct plan *p) {
    warn_of_zones(p);
    for (size_t i = 0; i < p->wanted->count; i++)
        schedule_warn_of_dropped_run(p->steps[i].spec, p->steps[i].postponed_tick_ms);
    if (p->partly_hidden > 0)
        text_warn(
            "this token cannot see some values of %zu schedule%s, so they were not compared; to "
            "compare environment variables, use a token created with --allow env",
            p->partly_hidden, p->partly_hidden == 1 ? "" : "s");
    if (p->o->warn)
        p->o->warn(p->o->arg);
}
