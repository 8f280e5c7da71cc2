/* See prune_guard.h. */
#include "cli/apply/prune_guard.h"

#include "cli/apply/source_name.h"
#include "cli/call/schedule_calls.h"
#include "cli/must.h"

#include <string.h>

#define TEXT(g, ...) ((const char *) must_have(arena_printf((g)->arena, __VA_ARGS__)))

/* A stored source with a name, of which the files define an existing schedule. */
struct defined_source {
    struct defined_source *next;
    const char *name, *source;
};

/* One risk for one schedule. */
struct prune_finding {
    struct prune_finding *next;
    enum prune_risk risk;
    const char *name, *source;
    const char *text; /* the schedule with its source and its pause, for people */
};

static const struct {
    const char *code;   /* in JSON */
    const char *option; /* decides whether the risk is permitted */
    const char *effect;
    const char *remedy; /* if it is rejected */
} risks[PRUNE_RISK_COUNT] = {
    [PRUNE_RISK_PAUSED] = {"paused", "--prune-paused",
                           "delete paused schedules, which a later apply would start again unless "
                           "its files pause them",
                           "Keep them in the files, or add --prune-paused to delete them."},
    [PRUNE_RISK_WHOLE_SOURCE] = {"whole_source", "--prune-whole-source",
                                 "delete schedules of a source although the files define none of "
                                 "its existing schedules",
                                 "If the files are a copy, give them their own \"source\". If they "
                                 "replace these schedules, add --prune-whole-source."},
    [PRUNE_RISK_WHOLE_FILE] =
        {"whole_file", "--prune-whole-source", "delete the schedules of a file that was not passed",
         "Pass all files of the source, or their directory. If the file was "
         "deleted or renamed, pass the directory, or add --prune-whole-source."},
    [PRUNE_RISK_LEFT_BEHIND] = {"left_behind", "--fail-if-left-behind", "leave schedules behind",
                                "Add them to the files, delete them, or omit "
                                "--fail-if-left-behind."},
};

bool prune_guard_is_defined(const struct prune_guard *g, const char *source) {
    const struct defined_source *s = g->first_source;

    while (s && !source_name_is(source, s->name))
        s = s->next;
    return s;
}

static bool defines_file(const struct prune_guard *g, const char *source) {
    const struct defined_source *s = g->first_source;

    while (s && strcmp(source, s->source) != 0)
        s = s->next;
    return s;
}

/* Returns true if no argument can be the file of @source. Files in different directories can share
 * a base name, so each such file that still has a schedule needs an argument of its own. */
static bool omits_file(const struct prune_guard *g, const char *source) {
    size_t needed = !defines_file(g, source);

    for (const struct defined_source *s = g->first_source; s; s = s->next)
        needed += source_name_is(source, s->name) &&
                  strcmp(source_base_name(source), source_base_name(s->source)) == 0;
    return schedule_files_count_named(g->files, source) < needed;
}

/* Returns the name of @stored with its source and its pause. */
static const char *describe(struct prune_guard *g, const Chronos__V1__Schedule *stored) {
    const char *source = source_of(stored)[0] ? source_of(stored) : "no source";
    const char *name = stored->spec->name, *reason = stored->pause_reason;

    switch (schedule_own_pause(stored)) {
    case SCHEDULE_PAUSE_ON:
        return TEXT(g, "%s (%s, paused%s%s)", name, source, reason[0] ? ": " : "", reason);
    case SCHEDULE_PAUSE_UNSAID:
        return TEXT(g, "%s (%s, the pause of the cluster may hide its own)", name, source);
    case SCHEDULE_PAUSE_OFF:
        break;
    }
    return TEXT(g, "%s (%s)", name, source);
}

static void add_finding(struct prune_guard *g, enum prune_risk risk,
                        const Chronos__V1__Schedule *stored) {
    const struct prune_finding finding = {.risk = risk,
                                          .name = TEXT(g, "%s", stored->spec->name),
                                          .source = TEXT(g, "%s", source_of(stored)),
                                          .text = describe(g, stored)};
    struct prune_finding *f = must_have(arena_memdup(g->arena, &finding, sizeof(finding)));

    ASSERT(!g->first_finding == !g->last_finding);
    *(g->last_finding ? &g->last_finding->next : &g->first_finding) = f;
    g->last_finding = f;
}

void prune_guard_note_defined(struct prune_guard *g, const Chronos__V1__Schedule *stored) {
    const char *source = source_of(stored);
    struct defined_source s = {.next = g->first_source};

    ASSERT(!g->has_deletions); /* Each deletion is judged immediately. */
    if (!source_has_name(source) || defines_file(g, source))
        return;
    s.name = TEXT(g, "%.*s", (int) source_name_length(source), source);
    s.source = TEXT(g, "%s", source);
    g->first_source = must_have(arena_memdup(g->arena, &s, sizeof(s)));
}

void prune_guard_note_deleted(struct prune_guard *g, const Chronos__V1__Schedule *stored) {
    const char *source = source_of(stored);

    ASSERT(source_has_name(source));
    g->has_deletions = true;
    /* If a pause of the whole cluster hides the schedule's own pause, it counts as paused. */
    if (schedule_own_pause(stored) != SCHEDULE_PAUSE_OFF)
        add_finding(g, PRUNE_RISK_PAUSED, stored);
    if (!prune_guard_is_defined(g, source))
        add_finding(g, PRUNE_RISK_WHOLE_SOURCE, stored);
    else if (omits_file(g, source) || schedule_files_omits_above(g->files, stored, g->arena))
        add_finding(g, PRUNE_RISK_WHOLE_FILE, stored);
}

void prune_guard_note_left(struct prune_guard *g, const Chronos__V1__Schedule *stored) {
    if (!g->permits[PRUNE_RISK_LEFT_BEHIND])
        add_finding(g, PRUNE_RISK_LEFT_BEHIND, stored);
}

bool prune_guard_rejects(const struct prune_guard *g) {
    const struct prune_finding *f = g->first_finding;

    while (f && g->permits[f->risk])
        f = f->next;
    return f;
}

static void print_risk(const struct prune_guard *g, enum prune_risk risk) {
    size_t count = 0;

    for (const struct prune_finding *f = g->first_finding; f; f = f->next) {
        _cleanup_(freep) char *text = f->risk == risk ? text_line(f->text) : NULL;

        if (text && count++ == 0)
            fprintf(stderr, "%s %s:\n",
                    g->permits[risk] ? "warning: the plan is to" : "chronos: --prune would",
                    risks[risk].effect);
        if (text)
            fprintf(stderr, "  %s\n", text);
    }
    if (count > 0 && !g->permits[risk])
        fprintf(stderr, "%s\n", risks[risk].remedy);
    else if (count > 0)
        fprintf(stderr, "%s permits this.\n", risks[risk].option);
}

void prune_guard_print(const struct prune_guard *g) {
    const bool rejects = prune_guard_rejects(g);

    for (enum prune_risk risk = 0; risk < PRUNE_RISK_COUNT; risk++)
        if (!rejects || !g->permits[risk])
            print_risk(g, risk);
}

void prune_guard_as_json(const struct prune_guard *g, struct buf *out) {
    for (const struct prune_finding *f = g->first_finding; f; f = f->next)
        cli_json_add(out, AS_STRING("name", f->name), AS_STRING("source", f->source),
                     AS_STRING("risk", risks[f->risk].code),
                     AS_STRING("option", risks[f->risk].option),
                     AS_BOOL("permitted", g->permits[f->risk]));
}
