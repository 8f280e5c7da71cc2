/* See by_source.h. The first part makes the decisions. The second only reports the schedules that
 * the command keeps although its user may expect otherwise. */
#include "cli/apply/by_source.h"

#include "cli/apply/owner_edits.h"
#include "cli/apply/source_name.h"
#include "cli/must.h"
#include "lib/schedule/cron_entry.h"

#include <string.h>

#define LISTED_MAX 50 /* schedules in one warning */
#define TEXT(s, ...) ((const char *) must_have(arena_printf((s)->round->arena, __VA_ARGS__)))

/* The name of a source. The empty name stands for all sources without one. */
struct name_entry {
    struct name_entry *next;
    const char *name;
};

/* A stored schedule that the command does not define. */
struct listed_schedule {
    struct listed_schedule *next;
    const char *name, *source;
};

struct schedule_warning {
    struct listed_schedule *first, *last;
};

struct survey {
    struct apply_round *round;
    struct name_entry *previous;    /* other sources from which the files take over a schedule */
    bool starts_source;             /* the files define no existing schedule of an own source */
    struct schedule_warning left;   /* schedules of other owners that are left behind */
    struct schedule_warning shared; /* kept schedules of such a source */
};

/* ---- decisions ------------------------------------------------------------------------------- */

/* Returns true if @stored has all the @labels of --label. */
static bool has_labels(const struct arg_list *labels, const Chronos__V1__Schedule *stored) {
    const Chronos__V1__ScheduleSpec *spec = stored->spec;
    size_t found = 0;

    for (size_t i = 0; i < labels->count; i++)
        for (size_t k = 0; k < spec->n_labels; k++) {
            const char *label = labels->items[i], *key = spec->labels[k]->key;

            found += strstr(label, key) == label && label[strlen(key)] == '=' &&
                     strcmp(label + strlen(key) + 1, spec->labels[k]->value) == 0;
        }
    return found == labels->count;
}

/* Returns true if @source has the name of any of the command's files. */
static bool is_own(const struct apply_request *request, const char *source) {
    for (size_t i = 0; i < request->files.count; i++)
        if (source_name_is(source, request->files.arguments[i].name))
            return true;
    return false;
}

static enum schedule_claim claim(void *arg, const Chronos__V1__Schedule *stored,
                                 const char *source) {
    const struct survey *s = arg;
    const Chronos__V1__OwnerKind kind = stored->owner->kind;
    const char *old = source_of(stored);

    ASSERT(source_has_name(source));
    if (kind == OWNER_KIND(MIRROR))
        return SCHEDULE_CLAIM_EDIT;
    if (!old[0] && kind != OWNER_KIND(APP)) /* Nothing would apply its definition again. */
        return SCHEDULE_CLAIM_OWN;
    if (source_name_is(old, TEXT(s, "%.*s", (int) source_name_length(source), source)))
        return SCHEDULE_CLAIM_OWN;
    return s->round->request->take_over ? SCHEDULE_CLAIM_TAKE_OVER : SCHEDULE_CLAIM_NONE;
}

static bool may_prune(void *arg, const Chronos__V1__Schedule *stored) {
    const struct apply_request *request = ((const struct survey *) arg)->round->request;

    return is_own(request, source_of(stored)) && has_labels(request->labels, stored);
}

/* ---- reports --------------------------------------------------------------------------------- */

static bool has_entry(const struct name_entry *entry, const char *source) {
    while (entry && !source_name_is(source, entry->name))
        entry = entry->next;
    return entry;
}

static void add_entry(struct survey *s, struct name_entry **first, const char *source) {
    struct name_entry entry = {.next = *first};

    ASSERT(source[0]);
    if (has_entry(*first, source))
        return;
    entry.name = TEXT(s, "%.*s", (int) source_name_length(source), source);
    *first = must_have(arena_memdup(s->round->arena, &entry, sizeof(entry)));
}

static void add_listed(struct survey *s, struct schedule_warning *l,
                       const Chronos__V1__Schedule *stored) {
    const struct listed_schedule listed = {.name = TEXT(s, "%s", stored->spec->name),
                                           .source = TEXT(s, "%s", source_of(stored))};
    struct listed_schedule *k = must_have(arena_memdup(s->round->arena, &listed, sizeof(listed)));

    *(l->last ? &l->last->next : &l->first) = k;
    l->last = k;
}

/* Notes the present source of @stored, if the files define it. */
static int note_defined(void *arg, const Chronos__V1__Schedule *stored) {
    struct survey *s = arg;
    struct apply_round *round = s->round;
    const size_t i = schedule_list_find(&round->wanted, stored->spec->name);
    const char *source = source_of(stored);

    if (i == SIZE_MAX)
        return 0;
    prune_guard_note_defined(round->plan.guard, stored);
    if (source[0] && !is_own(round->request, source))
        add_entry(s, &s->previous, source);
    /* This label is not part of the definition, so it must not fail a check. */
    if (round->request->check)
        owner_set_left_by(round->wanted.items[i], schedule_spec_label(stored->spec, LEFT_BY_LABEL),
                          round->arena);
    return 0;
}

/* Returns true if @stored, which has another owner, may have been defined by these files before. */
static bool is_left_behind(const struct survey *s, const Chronos__V1__Schedule *stored) {
    const struct apply_request *request = s->round->request;
    const Chronos__V1__OwnerKind kind = stored->owner->kind;
    const char *source = source_of(stored);

    if (has_entry(s->previous, source) ||
        is_own(request, schedule_spec_label(stored->spec, LEFT_BY_LABEL)))
        return true;
    if (source_has_name(source) || kind == OWNER_KIND(APP) || kind == OWNER_KIND(MIRROR))
        return false;
    /* The files may just have received their name. Nothing connects them with their old schedules
     * then, so all candidates are listed. --label may be meant to select such schedules too. */
    return (source[0] && s->starts_source) ||
           (request->labels->count > 0 && has_labels(request->labels, stored));
}

/* Notes @stored if the files do not define it, and if it needs a warning. */
static int note_undefined(void *arg, const Chronos__V1__Schedule *stored) {
    struct survey *s = arg;
    const struct apply_round *round = s->round;
    const char *source = source_of(stored);

    if (schedule_list_find(&round->wanted, stored->spec->name) != SIZE_MAX)
        return 0;
    if (round->plan.prune && may_prune(s, stored))
        return 0;
    if (is_own(round->request, source)) {
        if (!prune_guard_is_defined(round->plan.guard, source))
            add_listed(s, &s->shared, stored);
    } else if (is_left_behind(s, stored)) {
        add_listed(s, &s->left, stored);
        prune_guard_note_left(round->plan.guard, stored);
    }
    return 0;
}

static int run_survey(void *arg, struct client *client) {
    struct survey *s = arg;
    const struct schedule_files *files = &s->round->request->files;
    const int r = schedule_each_of(client, &s->round->wanted, note_defined, s);

    for (size_t i = 0; i < files->count; i++)
        s->starts_source |=
            !prune_guard_is_defined(s->round->plan.guard, TEXT(s, "%s:", files->arguments[i].name));
    /* The usual apply without a prune does not need to list all schedules. */
    if (r != 0 || !(s->round->plan.prune || s->starts_source || s->previous))
        return r;
    return schedule_each(client, &(struct schedule_filter){0}, note_undefined, s);
}

static void list_left(void *arg, struct buf *json) {
    const struct survey *s = arg;

    for (const struct listed_schedule *k = s->left.first; k; k = k->next)
        cli_json_add(json, AS_STRING("name", k->name), AS_STRING("source", k->source),
                     AS_BOOL("gets_label", false));
}

static void print_warning(const struct schedule_warning *l, const char *heading,
                          const char *advice) {
    size_t count = 0;

    if (!l->first)
        return;
    text_warn("%s:", heading);
    for (const struct listed_schedule *k = l->first; k; k = k->next) {
        _cleanup_(freep) char *source = text_line(k->source[0] ? k->source : "no source");

        if (count++ < LISTED_MAX)
            fprintf(stderr, "  %s (%s)\n", k->name, source);
    }
    if (count > LISTED_MAX)
        fprintf(stderr, "  and %zu more\n", count - LISTED_MAX);
    fprintf(stderr, "%s\n", advice);
}

static void warn(void *arg) {
    const struct survey *s = arg;

    print_warning(&s->shared, "the source already has schedules, and the files define none of them",
                  "A prune with these files would delete them. If the files are a copy, give them "
                  "their own \"source\", and apply them once with --take-over.");
    print_warning(&s->left,
                  "these schedules keep running, because they do not belong to this source",
                  "If no other deployment defines one, remove it with \"chronos schedule delete "
                  "NAME\".");
}

void by_source_start(struct apply_round *round) {
    struct survey *s = must_have(arena_zalloc(round->arena, sizeof(*s)));

    ASSERT(round->plan.guard);
    s->round = round;
    /* An export contains this label, but it is not part of a definition. */
    for (size_t i = 0; i < round->wanted.count; i++)
        owner_set_left_by(round->wanted.items[i], "", round->arena);
    round->plan.arg = s;
    round->plan.before_plan = run_survey;
    round->plan.claim = claim;
    round->plan.may_prune = may_prune;
    round->plan.list_left = list_left;
    round->plan.warn = warn;
}
