/* See schedule_prune.h.
 *
 * A prune deletes the schedules of its own names and paths, and the rest of a deployment without a
 * name of which the files take over more than half, unless its file is still in use. What otherwise
 * remains of such a deployment gets LEFT_BY_LABEL, because nothing else connects the two after the
 * new source is recorded.
 *
 * Frozen with edition 1; see by_path.h. */
#include "cli/apply/edition1/schedule_prune.h"

#include "cli/must.h"
#include "cli/apply/owner_edits.h"
#include "lib/schedule/cron_entry.h"
#include "lib/schedule/schedule_owner.h"

#include <string.h>

#define HINT_NAMES_MAX 10
#define TEXT(p, ...) ((char *) must_have(arena_printf((p)->arena, __VA_ARGS__)))

/* A stored source of which the files take over a schedule. */
struct prune_donor {
    struct prune_donor *next;
    const char *source;
};

/* Another name, directory, file or pipe, of which the files define a schedule. */
struct prune_deployment {
    struct prune_deployment *next;
    struct source_root root;
    const struct source_path *heir; /* the argument that defines the schedule */
    size_t total, defined, taken;   /* its schedules, those in the files, and those taken over */
    /* A single file can be part of a directory. If the heir is one, these count the file's
     * directory, which is the first `parent_len` bytes of its name. */
    size_t parent_len, parent_total, parent_taken;
    struct prune_donor *first_donor;
    bool has_established_heir; /* the heir already owns a schedule */
};

enum fate {
    FATE_IGNORED,
    FATE_DELETED,
    FATE_SUPERSEDED, /* deleted, because the files take over most of its deployment */
    FATE_LEFT,       /* left behind by this deployment */
    FATE_DOUBTFUL,   /* possibly left behind */
    FATE_NEEDS_ALL,
    FATE_NEEDS_TAKE_OVER,
};

/* A stored schedule that the files do not define, and that the command reports. */
struct prune_extra {
    struct prune_extra *next;
    const char *name, *source, *text;
    enum fate fate;
    Chronos__V1__ScheduleSpec *marked; /* its definition with a new mark, or NULL */
    uint64_t version;
};

/* Returns the deployment of @source, or NULL. A directory takes precedence over its contents. */
static struct prune_deployment *deployment_of(const struct prune *p, const char *source) {
    struct prune_deployment *found = NULL;

    for (struct prune_deployment *d = p->first_deployment; d; d = d->next)
        if ((strcmp(source, d->root.name) == 0 || source_is_under(source, &d->root)) &&
            (!found || strlen(d->root.name) < strlen(found->root.name)))
            found = d;
    return found && !claims_own(p->claims, source) ? found : NULL;
}

/* Returns true if a definition of @source with @claim becomes the owner of its schedule. */
static bool takes_over(const struct prune *p, enum schedule_claim claim, const char *source) {
    return claim == SCHEDULE_CLAIM_OWN || claim == SCHEDULE_CLAIM_TAKE_OVER ||
           (claim == SCHEDULE_CLAIM_MOVED && (p->claims->prunes || source_has_name(source)));
}

/* Adds the deployment of @stored, if the files define it. */
static int find_deployment(void *arg, const Chronos__V1__Schedule *stored) {
    struct prune *p = arg;
    const size_t i = schedule_list_find(&p->wanted, stored->spec->name);
    const char *old = source_of(stored);
    struct prune_deployment d = {.next = p->first_deployment};
    Chronos__V1__ScheduleSpec *spec;
    enum schedule_claim claim;

    if (i == SIZE_MAX)
        return 0;
    spec = p->wanted.items[i];
    claim = claims_decide(p->claims, stored, spec->source);
    /* The mark is not part of a definition, although an export has it. It is no drift either. */
    if (p->claims->check || takes_over(p, claim, spec->source))
        owner_set_left_by(spec,
                          p->claims->check ? schedule_spec_label(stored->spec, LEFT_BY_LABEL) : "",
                          p->arena);
    if (!old[0] || claims_own(p->claims, old) ||
        (claim > SCHEDULE_CLAIM_MOVED && !p->claims->prunes))
        return 0;
    d.heir = claims_path_of(p->claims, spec->source);
    d.root = source_old_root(old, spec->source, d.heir, p->arena);
    if (d.heir->owner.is_directory && !d.root.is_prefix && !source_is_pipe(old))
        for (d.parent_len = strlen(old); d.parent_len > 0 && !strchr("/:", old[d.parent_len - 1]);)
            d.parent_len--;
    if (!deployment_of(p, old) || strlen(deployment_of(p, old)->root.name) > strlen(d.root.name))
        p->first_deployment = must_have(arena_memdup(p->arena, &d, sizeof(d)));
    return 0;
}

static bool is_donor(const struct prune_deployment *d, const char *source) {
    const struct prune_donor *x = d->first_donor;

    while (x && strcmp(x->source, source) != 0)
        x = x->next;
    return x;
}

/* Returns true if the file @source has moved with its directory @d. An equal name proves nothing,
 * so the new file must also be empty, or a schedule of the old one must be taken over. */
static bool has_moved_along(const struct prune *p, const struct prune_deployment *d,
                            const char *source) {
    const char *relative = source + strlen(d->root.name), *root = d->heir->owner.name;

    if (!source_path_has(d->heir, relative))
        return false;
    if (is_donor(d, source))
        return true;
    for (size_t i = 0; i < p->wanted.count; i++)
        if (source_is_under(p->wanted.items[i]->source, &d->heir->owner) &&
            strcmp(p->wanted.items[i]->source + strlen(root), relative) == 0)
            return false;
    return true;
}

/* Counts @stored for its deployment. Returns 0, or the exit code after printing the error. */
static int count_schedule(void *arg, const Chronos__V1__Schedule *stored) {
    const struct prune *p = arg;
    const size_t i = schedule_list_find(&p->wanted, stored->spec->name);
    const char *old = source_of(stored);
    const char *source = i == SIZE_MAX ? NULL : p->wanted.items[i]->source;
    const bool is_taken = source && takes_over(p, claims_decide(p->claims, stored, source), source);
    struct prune_deployment *d = deployment_of(p, old);

    if (d) {
        d->total++;
        d->defined += source != NULL;
        d->taken += is_taken;
    }
    if (d && is_taken && !is_donor(d, old)) {
        const struct prune_donor x = {d->first_donor, TEXT(p, "%s", old)};

        d->first_donor = must_have(arena_memdup(p->arena, &x, sizeof(x)));
    }
    for (d = p->first_deployment; d; d = d->next) {
        d->has_established_heir |= source_is_under(old, &d->heir->owner);
        if (d->parent_len > 0 && strncmp(old, d->root.name, d->parent_len) == 0 &&
            !claims_own(p->claims, old)) {
            d->parent_total++;
            d->parent_taken += is_taken;
        }
    }
    if (!source && p->claims->prunes && apply_selects(p->claims->labels, stored) &&
        claims_omit(p->claims, old))
        return cli_usage(
            "--prune would delete %s, but its file %s exists and was not passed; pass all files of "
            "this source in one command, give each file its own \"source\" and add --take-over "
            "once, or delete the schedule",
            stored->spec->name, old);
    return 0;
}

static const char *mark_of(const struct prune *p, const struct source_path *path) {
    return source_is_pipe(path->owner.name) ? p->pipe : path->owner.name;
}

/* Returns the argument that has left behind a schedule of @source with the mark @left_by. */
static const struct source_path *find_heir(const struct prune *p, const char *source,
                                           const char *left_by) {
    for (const struct source_path *a = p->claims->paths; a < p->claims->paths + p->claims->count;
         a++)
        if (source_roots_overlap(left_by, mark_of(p, a)) ||
            (a->location.name && source_is_under(source, &a->location)))
            return a;
    for (const struct prune_deployment *d = p->first_deployment; d; d = d->next)
        if (d->taken > 0 && source_roots_overlap(left_by, d->root.name))
            return d->heir;
    return NULL;
}

/* Applies the rules for a schedule of another source. Sets *@ret_heir for FATE_LEFT. */
static enum fate judge_by_move(const struct prune *p, const Chronos__V1__Schedule *stored,
                               const struct source_path **ret_heir) {
    const struct claims *c = p->claims;
    const char *source = source_of(stored);
    const char *left_by = schedule_spec_label(stored->spec, LEFT_BY_LABEL);
    const struct prune_deployment *d = deployment_of(p, source);
    const enum source_relation relation = claims_relation(c, source);
    /* The schedules with PIPE_SOURCE may come from any number of pipes. */
    const bool is_named = source_has_name(source), is_mixed = strcmp(source, PIPE_SOURCE) == 0;
    const bool has_most = d && 2 * d->taken > d->total &&
                          (d->parent_len == 0 || 2 * d->parent_taken > d->parent_total);
    /* A file that is still in the checkout has not moved, nor has a name to an established one. */
    const bool has_moved = d && d->taken > 0 && (has_most || !is_mixed) &&
                           (relation != SOURCE_PRESENT || source_is_local(source)) &&
                           !(is_named && d->has_established_heir);

    /* If a pause of the whole cluster hides its own, the schedule counts as paused. */
    if (has_moved && has_most && c->prunes && apply_selects(c->labels, stored) && !is_named &&
        !is_mixed && !source_has_name(d->heir->owner.name) &&
        schedule_own_pause(stored) == SCHEDULE_PAUSE_OFF &&
        (!d->root.is_prefix || has_moved_along(p, d, source) ||
         source_is_other_version(source, &d->heir->owner))) {
        /* An existing file at a path that is not similar is a live deployment. Its schedules get no
         * label, because that would fail the --check of scripts that expect the deletion. */
        const bool is_live = relation != SOURCE_SIMILAR && source_exists_on_host(source);

        return is_live ? FATE_DOUBTFUL : FATE_SUPERSEDED;
    }
    *ret_heir = has_moved ? d->heir : find_heir(p, source, left_by);
    if (*ret_heir)
        return FATE_LEFT;
    return (d && !is_named) || (c->prunes && relation == SOURCE_SIMILAR) ||
                   claims_relation(c, left_by) == SOURCE_SIMILAR
               ? FATE_DOUBTFUL
               : FATE_IGNORED;
}

/* Applies the rules for the command's own schedules, and those of --all and --label. */
static enum fate judge_by_owner(const struct prune *p, const Chronos__V1__Schedule *stored) {
    const struct claims *c = p->claims;
    const Chronos__V1__OwnerKind kind = schedule_owner_of(stored).kind;
    const enum schedule_claim claim = claims_by_owner(c, stored);
    const bool has_filter = c->labels->count > 0;

    if (!c->prunes || !apply_selects(c->labels, stored))
        return FATE_IGNORED;
    if (claims_own(c, source_of(stored)))
        return FATE_DELETED;
    if (!c->prune || kind == OWNER_KIND(MIRROR))
        return FATE_IGNORED;
    if (claim > SCHEDULE_CLAIM_EDIT ||
        (claim == SCHEDULE_CLAIM_EDIT &&
         (!has_filter || claims_relation(c, source_of(stored)) == SOURCE_PRESENT)))
        return FATE_NEEDS_TAKE_OVER;
    /* In a cluster without sources, a deployment prunes as it did in release 0.4.0. */
    return c->all || has_filter ||
                   (!p->knows_sources && !claims_have_prefix(c) &&
                    (kind == OWNER_KIND(NONE) || kind == OWNER_KIND(EXTERNAL)))
               ? FATE_DELETED
               : FATE_NEEDS_ALL;
}

bool prune_judge(void *arg, const Chronos__V1__Schedule *stored) {
    struct prune *p = arg;
    const char *name = stored->spec->name, *source = source_of(stored);
    const char *left_by = schedule_spec_label(stored->spec, LEFT_BY_LABEL);
    const struct source_path *heir = NULL;
    struct prune_extra x = {.fate = judge_by_owner(p, stored), .version = stored->version};

    if (x.fate != FATE_DELETED && source[0] && !claims_own(p->claims, source)) {
        const enum fate fate = judge_by_move(p, stored, &heir);

        x.fate = fate == FATE_IGNORED ? x.fate : fate;
    }
    /* After the changes, another client can have joined the pipe that this command has created. */
    if (!p->last_extra && strcmp(source, p->pipe) == 0)
        return !stored->paused && apply_selects(p->claims->labels, stored);
    if (x.fate == FATE_IGNORED || x.fate == FATE_DELETED || !p->last_extra)
        return x.fate == FATE_DELETED || x.fate == FATE_SUPERSEDED;
    if (x.fate == FATE_LEFT || x.fate == FATE_DOUBTFUL)
        prune_guard_note_left(p->guard, stored);
    x.name = TEXT(p, "%s", name);
    x.source = TEXT(p, "%s", source);
    x.text =
        !source[0] ? x.name : TEXT(p, "%s (%s%s)", name, source, stored->paused ? ", paused" : "");
    if (heir && strcmp(left_by, mark_of(p, heir)) != 0) {
        x.marked = schedule_spec_copy(stored->spec, p->arena);
        owner_set_left_by(x.marked, mark_of(p, heir), p->arena);
    }
    /* A pipe is often a partial export, so the rest of its pipe is drift only after a prune. */
    p->left += heir && (left_by[0] || !source_is_pipe(source));
    *p->last_extra = must_have(arena_memdup(p->arena, &x, sizeof(x)));
    p->last_extra = &(*p->last_extra)->next;
    return x.fate == FATE_SUPERSEDED;
}

static int judge_without_prune(void *arg, const Chronos__V1__Schedule *stored) {
    if (schedule_list_find(&((struct prune *) arg)->wanted, stored->spec->name) == SIZE_MAX)
        (void) prune_judge(arg, stored);
    return 0;
}

int prune_survey(void *arg, struct client *client, bool knows_sources) {
    struct prune *p = arg;
    const struct claims *c = p->claims;
    struct schedule_filter filter = {0};
    const char *mark;
    int r = schedule_each_of(client, &p->wanted, find_deployment, p);

    p->knows_sources = knows_sources;
    p->last_extra = &p->first_extra;
    if (r == 0 && (p->first_deployment || c->prunes))
        r = schedule_each(client, &filter, count_schedule, p);
    for (const struct prune_deployment *d = p->first_deployment; d; d = d->next)
        if (source_is_pipe(d->heir->owner.name) &&
            strstr(d->root.name, PIPE_PREFIX) == d->root.name && 2 * d->defined > d->total)
            p->pipe = d->root.name;
    for (size_t i = 0; i < p->wanted.count; i++)
        if (source_is_pipe(p->wanted.items[i]->source))
            p->wanted.items[i]->source = (char *) (uintptr_t) p->pipe;
    if (r != 0 || c->prunes)
        return r;
    /* The usual apply lists only the schedules that it has marked. */
    mark = TEXT(p, LEFT_BY_LABEL "=%s", mark_of(p, c->paths));
    filter.labels = &(struct arg_list){.items = &mark, .count = 1};
    for (size_t i = 0; i < c->count; i++)
        if (p->first_deployment || strcmp(c->paths[i].owner.name, c->paths[0].owner.name) != 0)
            filter.labels = NULL;
    return schedule_each(client, &filter, judge_without_prune, p);
}

enum schedule_claim prune_claim(void *arg, const Chronos__V1__Schedule *stored,
                                const char *source) {
    const struct prune *p = arg;
    const enum schedule_claim claim = claims_decide(p->claims, stored, source);
    const struct prune_deployment *d = deployment_of(p, source_of(stored));

    if (claim != SCHEDULE_CLAIM_MOVED || !source_has_name(source))
        return claim;
    return d && source_is_under(source, &d->heir->owner) && !d->has_established_heir &&
                   2 * d->taken > d->total
               ? SCHEDULE_CLAIM_TAKE_OVER
               : SCHEDULE_CLAIM_NONE;
}

void prune_mark_left(void *arg, struct client *client) {
    struct prune *p = arg;

    p->last_extra = NULL; /* Later judgments only detect races. */
    for (const struct prune_extra *x = p->first_extra; x; x = x->next) {
        _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *updated = NULL;
        struct client_error e;

        if (x->marked && schedule_try_update(client, x->marked, x->version, &updated, &e) != 0)
            text_warn("%s: was not marked as left behind, so later commands may not name it: %s",
                      x->name, e.message);
    }
}

void prune_show_left(void *arg, struct buf *json) {
    for (const struct prune_extra *x = ((struct prune *) arg)->first_extra; x; x = x->next)
        if (json && x->fate == FATE_LEFT)
            cli_json_add(json, AS_STRING("name", x->name), AS_STRING("source", x->source),
                         AS_BOOL("gets_label", x->marked != NULL));
        else if (x->marked)
            printf("! %s  is left behind, and gets the label " LEFT_BY_LABEL "\n", x->name);
}

/* Prints the schedules with @fate after the heading @what, and returns their number. */
static size_t list_fate(const struct prune *p, enum fate fate, const char *what) {
    size_t count = 0;

    for (const struct prune_extra *x = p->first_extra; x; x = x->next) {
        if (x->fate == fate && count++ == 0)
            text_warn("%s:", what);
        if (x->fate == fate)
            fprintf(stderr, "  %s\n", x->text);
    }
    return count;
}

/* Prints the schedules that further options would delete. */
static void print_hints(const struct prune *p) {
    const bool is_wide = p->claims->all || p->claims->labels->count > 0;
    const char *names = "";
    size_t unowned = 0, foreign = 0;

    for (const struct prune_extra *x = p->first_extra; x; x = x->next) {
        const bool has_owner = x->source[0] && !source_is_pipe(x->source);

        foreign += x->fate == FATE_NEEDS_TAKE_OVER || (x->fate == FATE_NEEDS_ALL && has_owner);
        if (x->fate == FATE_NEEDS_ALL && !has_owner && unowned++ < HINT_NAMES_MAX)
            names = TEXT(p, "%s%s%s", names, names[0] ? ", " : "", x->text);
    }
    if (unowned > 0)
        fprintf(stderr, "Kept %zu other schedule%s: %s%s. To delete %s too, add --all.\n", unowned,
                unowned == 1 ? "" : "s", names, unowned > HINT_NAMES_MAX ? ", ..." : "",
                unowned == 1 ? "it" : "them");
    /* Other sources are normal, unless the command asked for more than its own schedules. */
    if (foreign > 0 && (is_wide || !claims_have_prefix(p->claims)))
        fprintf(stderr, "Kept %zu schedule%s of other sources.%s\n", foreign,
                foreign == 1 ? "" : "s",
                is_wide ? " --take-over --dry-run shows what --take-over would delete." : "");
}

void prune_report(const struct prune *p) {
    const size_t deleted = list_fate(
        p, FATE_SUPERSEDED,
        "the files define most schedules of another source, so --prune deletes its others");
    size_t kept = list_fate(
        p, FATE_LEFT,
        "these schedules were left behind when this deployment took over others of their source");

    kept += list_fate(p, FATE_DOUBTFUL,
                      "these schedules were kept; they belong to another deployment, or to an "
                      "earlier version of this one");
    if (kept > 0)
        fprintf(stderr,
                "If another deployment still defines one, apply its files. Otherwise add it "
                "to these files, or remove it with \"chronos schedule delete NAME\".\n");
    if (deleted + kept > 0 && !source_has_name(p->claims->paths[0].owner.name))
        fprintf(stderr, "To identify each deployment, add \"source: NAME\" to its files.\n");
    print_hints(p);
}
