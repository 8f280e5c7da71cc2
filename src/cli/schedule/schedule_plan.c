/* What `schedule apply` and `import` do: compare the definitions they have read with the stored
 * ones, show what would change and which next runs move, and carry it out. */
#include "cli/schedule/cli_schedule.h"
#include "cli/call/job_host.h"
#include "cli/call/job_level.h"
#include "cli/must.h"
#include "cli/schedule/owner_edits.h"
#include "cli/schedule/source_root.h"
#include "core/fsm/fsm.h"
#include "lib/schedule/schedule_owner.h"
#include "lib/secrets/masked.h"

#include <stdlib.h>
#include <string.h>

#define DIFFERENCES_BYTES_MAX ((size_t) 64 * 1024)
#define SINGLE_READS_MAX 200 /* For more schedules, a listing is faster. */

enum action { ACTION_NONE, ACTION_CREATE, ACTION_UPDATE, ACTION_DELETE };

static const char *const action_names[] = {"unchanged", "create", "update", "delete"};
static const char *const action_marks[] = {"=", "+", "~", "-"};
static const char *const action_colours[] = {NULL, "32", "33", "31"};

struct step {
    enum action action;
    const char *name;
    const char *old_name;            /* if it is renamed; otherwise NULL */
    const char *label;               /* "crontab:7: NAME": names made by an import are in no file */
    Chronos__V1__ScheduleSpec *spec; /* NULL: DELETE */
    const char *const *step_places;  /* of the steps of a workflow; otherwise NULL */
    char *new_source;                /* to be recorded after the deletions; otherwise NULL */
    uint64_t version;                /* of the stored one; 0 = there is none */
    const char *differences;         /* "cron, job.command" */
    int64_t run_before_ms, run_after_ms; /* next runs; 0 = none */
    int64_t postponed_tick_ms;           /* of the stored one, if it is redefined */
    uint32_t depth;                      /* it comes after those of smaller ones */
    struct schedule_change *changes;
    enum schedule_pause pause; /* what it is to become; UNSAID = it stays */
    bool redefined;            /* more than its pause changes */
    bool hides_upstreams;      /* in a dry run: the token cannot see all its upstream schedules */
    bool failed;
};

struct plan {
    const struct schedule_plan_options *o;
    struct client *client;
    struct job_hosts hosts;
    struct arena *arena;
    const struct schedule_list *wanted; /* by name */
    struct schedule_list pruned;        /* stored ones that go, by name */
    struct step *steps;                 /* in the arena */
    size_t count, capacity;
    bool knows_sources;
    bool has_conflict;    /* a change failed, because its schedule was changed or deleted */
    size_t partly_hidden; /* schedules with values that the token cannot compare */
    int worst;            /* exit code of what failed */
};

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

/* Prints a node's error with the line of the workflow's step that it names, or else with the line
 * of the schedule. Returns the exit code. */
static int fail(struct plan *p, const struct step *s, const struct client_error *e) {
    const char *position = cli_failed_field(e, "spec.steps[");

    return cli_fail_in_file(position ? label_of_job(p, s, strtoul(position, NULL, 10)) : s->label,
                            e);
}

/* ---- planning ---------------------------------------------------------------------------------
 */

/* When the definition would run next; the node refuses one that it does not understand. */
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
        return fail(p, s, &e);
    }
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

static void compare_pause(struct plan *p, struct step *s, enum schedule_pause was,
                          struct buf *keys) {
    static const char *const words[] = {"unknown", "true", "false"};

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
    for (size_t i = 0; hides_values && schedule_spec_job(copy, i); i++)
        must_do(masked_hide(schedule_spec_job(copy, i), p->arena));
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
    const enum schedule_claim claim = p->o->claim && p->knows_sources
                                          ? p->o->claim(p->o->arg, schedule, source)
                                          : SCHEDULE_CLAIM_OWN;
    bool lacks_source;

    owner = owner ? owner : must_have(arena_strdup(p->arena, stored->source));
    if (claim == SCHEDULE_CLAIM_NONE || (claim == SCHEDULE_CLAIM_MATCH && keys->len > 0))
        return cli_usage(
            "%s: belongs to %s; change it there, choose another name, or add --take-over%s",
            s->label, owner,
            source_has_name(source)
                ? ""
                : "; if this is a copy without .git, apply from a checkout, or always use the same "
                  "name in the key \"source\" or in --source");
    if (claim == SCHEDULE_CLAIM_EDIT || claim == SCHEDULE_CLAIM_MATCH)
        source = (char *) (uintptr_t) "";
    if (s->redefined && (!p->o->claim || !source[0]) && !p->o->dry_run && !p->o->check_only)
        owner_warn_of_edit(schedule);
    /* The old path identifies the removed schedules, so it stays until a prune deletes them. */
    if (claim == SCHEDULE_CLAIM_MOVED && !p->o->prune)
        source = (char *) (uintptr_t) "";
    lacks_source = source[0] && strcmp(source, stored->source) != 0;
    if (lacks_source && !s->redefined) /* The file's notation would make a new revision. */
        s->spec = schedule_spec_copy(stored, p->arena);
    s->spec->source = source;
    s->new_source = lacks_source ? source : NULL;
    if (lacks_source && claim == SCHEDULE_CLAIM_TAKE_OVER) {
        /* A pipe's id is random, so a dry run could not show it. */
        const char *shown = source_is_pipe(source) ? PIPE_SOURCE : source;

        s->redefined = true;
        add_change(p, s, (struct schedule_change){"source", owner, shown, NULL}, keys);
    }
    return 0;
}

static int compare(struct plan *p, struct step *s, const Chronos__V1__Schedule *stored) {
    const Chronos__V1__ScheduleSpec *visible = as_visible(p, s->spec, stored->spec);
    _cleanup_(buf_done) struct buf b = {.max = DIFFERENCES_BYTES_MAX};
    int r;

    schedule_spec_differences(stored->spec, visible, p->arena, &b);
    s->redefined = b.len > 0;
    if (s->redefined)
        s->changes = schedule_spec_changes(stored->spec, visible, p->arena);
    if (s->pause == SCHEDULE_PAUSE_ON && schedule_own_pause(stored) == SCHEDULE_PAUSE_ON &&
        stored->paused_until_ms != 0)
        text_warn(
            "%s has \"paused: true\", but its current pause ends at %s; to keep it paused, "
            "run \"chronos schedule pause %s\"",
            s->name, text_time_zoned(stored->paused_until_ms, (char[32]){0}), s->name);
    compare_pause(p, s, schedule_own_pause(stored), &b);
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
 * schedule. The plan then shows no change for them, and nodes of older releases never get them. */
static int unmask(struct plan *p, struct step *s, const Chronos__V1__ScheduleSpec *stored) {
    bool any = false;
    struct errtext why;

    for (size_t i = 0; schedule_spec_job(s->spec, i); i++)
        any = any || masked_any(schedule_spec_job(s->spec, i));
    if (!any)
        return 0;
    s->spec = schedule_spec_copy(s->spec, p->arena); /* crontab entries share their variables */
    stored = stored ? schedule_spec_copy(stored, p->arena) : NULL;
    for (size_t i = 0; schedule_spec_job(s->spec, i); i++)
        if (masked_restore(schedule_spec_job(s->spec, i),
                           stored ? replaced_job(s->spec, i, stored) : NULL, &why) != 0)
            return cli_usage("%s: job.%s", label_of_job(p, s, i), why.s);
    return 0;
}

static int plan_one(struct plan *p, size_t i) {
    Chronos__V1__ScheduleSpec *spec = p->wanted->items[i];
    bool stays_paused = false;
    struct step *s = add_step(p, ACTION_NONE, spec->name);
    _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *res = NULL;
    struct client_error e;
    int r = 0;

    if (!p->knows_sources)
        spec->source = (char *) (uintptr_t) "";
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

static int plan_prune(void *arg, const Chronos__V1__Schedule *stored) {
    struct plan *p = arg;
    struct step *s;

    if (schedule_list_find(p->wanted, stored->spec->name) != SIZE_MAX ||
        (p->o->may_prune && !p->o->may_prune(p->o->arg, stored)))
        return 0;
    if (stored->has_hidden_dependents)
        return cli_usage(
            "--prune would delete %.128s, but a schedule outside the scope of this token runs "
            "after it; keep it, use \"chronos schedule rename\" to rename it, or ask an admin to "
            "change the dependent schedule",
            stored->spec->name);
    schedule_list_add(&p->pruned, schedule_spec_copy(stored->spec, p->arena), "",
                      SCHEDULE_PAUSE_UNSAID, p->arena);
    s = add_step(p, ACTION_DELETE, stored->spec->name);
    s->version = stored->version;
    s->run_before_ms = stored->next_run_ms;
    return 0;
}

/* The node checks each definition alone. It cannot know which others the plan makes or deletes. */
static int check_followed(struct plan *p, const struct step *s) {
    for (size_t i = 0; i < s->spec->n_after; i++) {
        const char *name = s->spec->after[i];
        _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *res = NULL;
        struct client_error e;

        if (schedule_list_find(p->wanted, name) != SIZE_MAX || strcmp(name, MASKED_VALUE) == 0)
            continue;
        if (schedule_list_find(&p->pruned, name) != SIZE_MAX)
            return cli_usage("%s: after: --prune would delete %.128s", s->label, name);
        if (!s->hides_upstreams && schedule_try_get(p->client, name, &res, &e) == RPC_NOT_FOUND)
            return cli_usage("%s: after: schedule %.128s does not exist", s->label, name);
    }
    return 0;
}

/* The dependencies between schedules as they will be after the plan. */
struct graph {
    struct plan *plan;
    struct schedule_list all; /* the wanted schedules, and the other dependents that remain */
};

static int add_remaining(void *arg, const Chronos__V1__Schedule *stored) {
    struct graph *g = arg;
    const struct plan *p = g->plan;
    const Chronos__V1__ScheduleSpec *spec = stored->spec;

    if (spec->n_after == 0 || schedule_list_find(p->wanted, spec->name) != SIZE_MAX ||
        schedule_list_find(&p->pruned, spec->name) != SIZE_MAX)
        return 0;
    for (size_t i = 0; i < spec->n_after; i++)
        if (schedule_list_find(&p->pruned, spec->after[i]) != SIZE_MAX)
            return cli_usage(
                "--prune would delete %.128s, but %.128s runs after it; change or delete that "
                "schedule first",
                spec->after[i], spec->name);
    schedule_list_add(&g->all, schedule_spec_copy(spec, p->arena), "", SCHEDULE_PAUSE_UNSAID,
                      p->arena);
    return 0;
}

/* Checks the dependencies together with those of the stored schedules that are not in the plan, and
 * orders the changes, so that upstream schedules come first. */
static int check_graph(struct plan *p) {
    struct graph g = {.plan = p};
    struct errtext why = {""};
    bool affected = false;
    uint32_t *depths;
    int r;

    for (const struct step *s = p->steps; s < p->steps + p->count; s++)
        affected |=
            s->action == ACTION_DELETE || (s->action != ACTION_NONE && s->spec->n_after > 0);
    if (!affected)
        return 0;
    schedule_list_join(&g.all, p->wanted, p->arena);
    r = schedule_each(p->client, &(struct schedule_filter){0}, add_remaining, &g);
    if (r != 0)
        return r;
    g.all = schedule_list_sorted(&g.all, NULL, p->arena);
    if (schedule_order(&g.all, p->arena, &depths, &why) != 0 ||
        schedule_check_groups(&g.all, p->arena, &why) != 0)
        return cli_usage("%s", why.s);
    for (size_t i = 0; i < p->wanted->count; i++)
        p->steps[i].depth = depths[schedule_list_find(&g.all, p->steps[i].name)];
    return 0;
}

/* Orders the deletions, so that dependents are deleted before their upstream schedules. */
static int order(struct plan *p) {
    uint32_t *pruned;
    struct errtext why = {""};

    if (schedule_order(&p->pruned, p->arena, &pruned, &why) != 0)
        return cli_usage("%s", why.s);
    for (size_t i = 0; i < p->pruned.count; i++)
        p->steps[p->wanted->count + i].depth = pruned[i];
    return 0;
}

/* All that are refused are told at once: nothing is done while there is one. */
static int make_plan(struct plan *p) {
    struct client_error e;
    size_t refused = 0;
    uint32_t level = 0;
    int code = 0;
    int r = client_feature_level(p->client, &level, &e) != 0 ? cli_fail("plan", &e) : 0;

    p->knows_sources = level >= FSM_HOSTS_LEVEL;
    if (r == 0 && p->o->before_plan)
        r = p->o->before_plan(p->o->arg, p->client, p->knows_sources);
    for (size_t i = 0; r == 0 && i < p->wanted->count; i++) {
        r = plan_one(p, i);
        if (r == EXIT_CODE_USAGE || p->steps[i].failed) {
            code = code == EXIT_CODE_USAGE ? code : r;
            refused++;
            r = 0;
        }
    }
    if (r == 0 && refused > 0) {
        fprintf(stderr, "chronos: %zu of %zu schedules were rejected; nothing was changed\n",
                refused, p->wanted->count);
        return code;
    }
    if (r == 0 && p->o->prune)
        r = schedule_each(p->client, &(struct schedule_filter){.labels = p->o->labels}, plan_prune,
                          p);
    for (size_t i = 0; r == 0 && i < p->wanted->count; i++)
        r = check_followed(p, &p->steps[i]);
    if (r == 0 && p->o->after_plan)
        r = p->o->after_plan(p->o->arg);
    if (r == 0)
        r = order(p);
    return r == 0 ? check_graph(p) : r;
}

/* ---- showing ----------------------------------------------------------------------------------
 */

/* Each line of a text, behind @mark. */
static void print_marked(char mark, const char *text) {
    _cleanup_(freep) char *copy = must_have(strdup(text ? text : ""));

    for (char *rest = copy; rest && *rest;) {
        _cleanup_(freep) char *line = text_line(strsep(&rest, "\n"));

        printf("      %c %s\n", mark, line);
    }
}

static char *value_line(const char *text) {
    return text_line(!text ? "(none)" : text[0] ? text : "\"\"");
}

void schedule_print_changes(const struct schedule_change *first) {
    for (const struct schedule_change *c = first; c; c = c->next) {
        _cleanup_(freep) char *key = text_line(c->key);
        _cleanup_(freep) char *before = value_line(c->before);
        _cleanup_(freep) char *after = value_line(c->after);

        if ((c->before && strchr(c->before, '\n')) || (c->after && strchr(c->after, '\n'))) {
            printf("    %s:\n", key);
            print_marked('-', c->before);
            print_marked('+', c->after);
        } else {
            printf("    %s: %s -> %s\n", key, before, after);
        }
    }
}

void schedule_warn_of_dropped_run(const Chronos__V1__ScheduleSpec *spec,
                                  int64_t postponed_tick_ms) {
    char tick[SCHEDULE_INSTANT_BYTES];

    if (postponed_tick_ms != 0 &&
        spec->on_skipped_day != CHRONOS__V1__SKIPPED_DAY_POLICY__SKIPPED_DAY_POLICY_NEXT)
        text_warn(
            "%s: this change drops the postponed run of %s; to make up for it, use \"chronos "
            "schedule trigger %s\"",
            spec->name, schedule_print_instant(postponed_tick_ms, tick), spec->name);
}

void schedule_changes_as_json(const struct schedule_change *first, struct buf *out) {
    for (const struct schedule_change *c = first; c; c = c->next)
        cli_json_add(out, AS_STRING("key", c->key), AS_STRING("old", c->before),
                     AS_STRING("new", c->after));
}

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

static size_t count_action(const struct plan *p, enum action a) {
    size_t n = 0;

    for (size_t i = 0; i < p->count; i++)
        n += p->steps[i].action == a;
    return n;
}

static void print_plan(const struct plan *p) {
    bool colour = text_colour_wanted(stdout);

    for (size_t i = 0; i < p->count; i++) {
        if (p->steps[i].action != ACTION_NONE)
            print_step(&p->steps[i], colour);
    }
    if (p->o->show_left)
        p->o->show_left(p->o->arg, NULL);
    printf("%zu to create, %zu to change, %zu to delete, %zu unchanged%s\n",
           count_action(p, ACTION_CREATE), count_action(p, ACTION_UPDATE),
           count_action(p, ACTION_DELETE), count_action(p, ACTION_NONE),
           p->o->dry_run ? " (dry run: nothing was changed)" : "");
    (void) fflush(stdout);
}

static void print_json(const struct plan *p) {
    _cleanup_(buf_done) struct buf steps = {0}, left = {0};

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
    if (p->o->show_left)
        p->o->show_left(p->o->arg, &left);
    cli_print_object(AS_LIST("plan", &steps), AS_LIST("left_behind", &left),
                     AS_BOOL("dry_run", p->o->dry_run));
}

/* ---- carrying out -----------------------------------------------------------------------------
 */

/* Returns the gRPC code. */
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

/* The gRPC code. */
static int take_step(struct plan *p, struct step *s, struct client_error *e) {
    _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *res = NULL;
    char key[CLI_KEY_BYTES];
    int r = 0;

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
        if (r == 0 && s->pause != SCHEDULE_PAUSE_UNSAID)
            r = schedule_try_pause(p->client, s->name, s->pause == SCHEDULE_PAUSE_ON, "", e);
        break;
    case ACTION_DELETE:
        r = schedule_try_delete(p->client, s->name, s->version, /* cancel_open_runs= */ false, e);
        break;
    }
    return r;
}

/* All that are at this depth. Returns how many failed. */
static size_t take_level(struct plan *p, uint32_t depth, bool deletes) {
    size_t failed = 0;

    for (size_t i = 0; i < p->count; i++) {
        struct step *s = &p->steps[i];
        struct client_error e;
        int r =
            s->depth == depth && (s->action == ACTION_DELETE) == deletes ? take_step(p, s, &e) : 0;

        if (r == 0)
            continue;
        s->failed = true;
        failed++;
        p->has_conflict |= r == RPC_ABORTED || (r == RPC_NOT_FOUND && deletes);
        r = fail(p, s, &e);
        p->worst = p->worst == EXIT_CODE_OK ? r : p->worst;
    }
    return failed;
}

static void take_steps(struct plan *p) {
    uint32_t deepest = 0;
    size_t failed = 0;

    if (p->o->before_changes)
        p->o->before_changes(p->o->arg, p->client);
    for (size_t i = 0; i < p->count; i++)
        deepest = MAX(deepest, p->steps[i].depth);
    for (uint32_t depth = 0; depth <= deepest; depth++)
        failed += take_level(p, depth, /* deletes= */ false);
    if (failed > 0 && p->pruned.count > 0) { /* what failed may be the replacement of one */
        for (size_t i = p->wanted->count; i < p->count; i++)
            p->steps[i].failed = true;
        fprintf(stderr, "chronos: %zu of the changes failed, so nothing was deleted\n", failed);
        return;
    }
    for (uint32_t depth = deepest + 1; depth > 0; depth--)
        failed += take_level(p, depth - 1, /* deletes= */ true);
    if (failed == 0 || p->pruned.count == 0)
        record_sources(p);
    if (failed > 0)
        fprintf(stderr, "chronos: %zu of the changes failed%s\n", failed,
                failed < p->count - count_action(p, ACTION_NONE) ? "; the others were applied"
                                                                 : "");
}

int schedule_each_of(struct client *client, const struct schedule_list *l,
                     int (*each)(void *arg, const Chronos__V1__Schedule *s), void *arg) {
    int r = 0;

    if (!l || l->count > SINGLE_READS_MAX)
        return schedule_each(client, &(struct schedule_filter){0}, each, arg);
    for (size_t i = 0; r == 0 && i < l->count; i++) {
        _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *res = NULL;
        struct client_error e;

        r = schedule_try_get(client, l->items[i]->name, &res, &e);
        r = r == 0 ? each(arg, res->schedule)
            : r == RPC_NOT_FOUND || r == RPC_INVALID_ARGUMENT || r == RPC_PERMISSION_DENIED
                ? 0
                : cli_fail_in_file(l->places[i], &e);
    }
    return r;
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
    p->worst = p->worst == EXIT_CODE_OK ? r : p->worst;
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

int schedule_carry_out(const struct schedule_plan_options *o, const struct schedule_list *l,
                       struct arena *arena) {
    _cleanup_(client_freep) struct client *c = NULL;
    struct schedule_list wanted = schedule_list_sorted(l, NULL, arena);
    struct plan p = {.o = o, .arena = arena, .wanted = &wanted};
    int r = cli_connect(o->common, &c);

    if (r != 0)
        return r;
    p.client = c;
    r = make_plan(&p);
    job_hosts_done(&p.hosts);
    if (o->check_only)
        return r;
    if (r == 0 && o->common->output == CLI_TABLE && !o->quiet)
        print_plan(&p);
    if (r == 0)
        warn_of_zones(&p);
    for (size_t i = 0; r == 0 && i < wanted.count; i++)
        schedule_warn_of_dropped_run(p.steps[i].spec, p.steps[i].postponed_tick_ms);
    if (r == 0 && p.partly_hidden > 0)
        fprintf(
            stderr,
            "warning: this token cannot see some values of %zu schedule%s, so they were not "
            "compared; to compare environment variables, use a token created with --allow env\n",
            p.partly_hidden, p.partly_hidden == 1 ? "" : "s");
    if (o->ret_changes)
        *o->ret_changes = p.count - count_action(&p, ACTION_NONE);
    if (o->only_print && !o->dry_run)
        return r;
    if (r == 0 && !o->dry_run)
        take_steps(&p);
    if (r == 0 && !o->dry_run && o->ret_raced)
        detect_race(&p);
    if (r == 0 && o->common->output == CLI_JSON && !(o->repeats && *o->ret_raced))
        print_json(&p);
    return r != 0 ? r : p.worst;
}
