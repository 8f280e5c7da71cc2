/* See schedule_claims.h.
 *
 * A deployment may apply its files from a new path every time, or may predate sources. Its earlier
 * schedules are then recognized by those that the files still define. A schedule is deleted only on
 * two independent pieces of evidence. With only one, the prune is rejected before anything changes,
 * so that a repetition cannot succeed while a removed schedule keeps running. */
#include "cli/schedule/schedule_claims.h"

#include "cli/must.h"
#include "lib/schedule/schedule_owner.h"

#include <string.h>

#define NAMES_MAX 10 /* of the schedules that one message lists */

enum kept {
    KEPT_UNOWNED = 1 << 0,
    KEPT_FOREIGN = 1 << 1,
    KEPT_IN_DOUBT = 1 << 2, /* it may have been removed from this deployment */
};

/* A member of a set of strings. */
struct claims_note {
    struct claims_note *next;
    const char *key;
    const char *source; /* the present source of a moved file, or the source of a kept schedule */
    unsigned flags;     /* of enum kept */
    bool is_version;    /* of a move: the whole directory is another version, and may still exist */
};

static const struct claims_note *find_note(const struct claims_note *n, const char *key) {
    while (n && strcmp(n->key, key) != 0)
        n = n->next;
    return n;
}

static void push_note(struct claims *c, struct claims_note **list, struct claims_note n) {
    n.next = *list;
    n.key = must_have(arena_strdup(c->arena, n.key));
    n.source = must_have(arena_strdup(c->arena, n.source ? n.source : ""));
    *list = must_have(arena_memdup(c->arena, &n, sizeof(n)));
}

static void add_once(struct claims *c, struct claims_note **list, const char *key) {
    if (!find_note(*list, key))
        push_note(c, list, (struct claims_note){.key = key});
}

/* Returns true if @test holds for @source and any of the paths. */
static bool any_root(const struct claims *c, const char *source,
                     bool (*test)(const char *source, const struct source_root *root)) {
    for (size_t i = 0; i < c->count; i++)
        if (test(source, &c->roots[i]))
            return true;
    return false;
}

static bool has_prefix(const struct claims *c) {
    for (size_t i = 0; i < c->count; i++)
        if (c->roots[i].is_prefix)
            return true;
    return false;
}

/* Returns true if there are only pipes and single files outside of repositories. */
static bool is_loose(const struct claims *c) {
    for (size_t i = 0; i < c->count; i++)
        if (!source_is_local(c->roots[i].name))
            return false;
    return !has_prefix(c);
}

/* Returns the source that @source has become if its directory has moved, or NULL. */
static const char *after_move(const struct claims *c, const char *source) {
    for (const struct claims_note *m = c->moves; m; m = m->next) {
        const char *moved = source_move(source, m->key, m->source, c->arena);

        if (moved && (m->is_version || any_root(c, source, source_is_gone)))
            return moved;
    }
    return NULL;
}

/* Returns the claim to @stored if its file has not moved. Scripts apply temporary files, which may
 * therefore edit the schedules of other local files, and repeat any definition, as an export does.
 */
static enum schedule_claim plain_claim(const struct claims *c,
                                       const Chronos__V1__ScheduleOwner *owner) {
    const bool is_file = owner->kind == OWNER_KIND(FILE);

    if (is_file ? any_root(c, owner->name, source_is_under) : owner->kind != OWNER_KIND(APP))
        return SCHEDULE_CLAIM_OWN;
    if (c->take_over)
        return SCHEDULE_CLAIM_TAKE_OVER;
    if (!is_loose(c))
        return SCHEDULE_CLAIM_NONE;
    return is_file && source_is_local(owner->name) ? SCHEDULE_CLAIM_EDIT : SCHEDULE_CLAIM_MATCH;
}

/* Returns the source that owns the schedule, or "". */
static const char *source_of(const Chronos__V1__ScheduleOwner *owner) {
    return owner->kind == OWNER_KIND(FILE) || owner->kind == OWNER_KIND(PIPE) ? owner->name : "";
}

/* Returns true if the file @source has moved and kept its name. Otherwise it may have been split.
 */
static bool has_moved_whole(const struct claims *c, const char *source) {
    const struct claims_note *m = find_note(c->moves, source);

    return m && (m->is_version || source_move(source, source, m->source, c->arena));
}

enum schedule_claim claims_claim(void *arg, const Chronos__V1__Schedule *stored,
                                 const char *source) {
    struct claims *c = arg;
    const Chronos__V1__ScheduleOwner owner = schedule_owner_of(stored);
    const char *old = source_of(&owner);
    const enum schedule_claim claim = plain_claim(c, &owner);
    const bool is_version =
        any_root(c, old, source_is_other_version) || any_root(c, old, source_is_in_other_container);

    /* An export that is edited in a pipe does not take an entry away from its crontab. */
    if (owner.kind == OWNER_KIND(MIRROR) ||
        (owner.kind == OWNER_KIND(IMPORT) && !schedule_source_is_named(source)))
        return SCHEDULE_CLAIM_EDIT;
    add_once(c, &c->creators, stored->created_by);
    if (any_root(c, old, source_is_under)) {
        c->owns = true;
    } else if (!old[0]) {
        c->adopts |= owner.kind == OWNER_KIND(NONE) || owner.kind == OWNER_KIND(EXTERNAL);
    } else if (is_version || any_root(c, old, source_is_gone)) {
        if (!find_note(c->moves, old))
            push_note(c, &c->moves,
                      (struct claims_note){.key = old, .source = source, .is_version = is_version});
        return c->take_over ? claim : SCHEDULE_CLAIM_MOVED;
    } else if (claim != SCHEDULE_CLAIM_TAKE_OVER || any_root(c, old, source_is_renumbered)) {
        add_once(c, &c->shared, old);
    }
    return claim;
}

static int find_own(void *arg, const Chronos__V1__Schedule *stored) {
    struct claims *c = arg;
    const Chronos__V1__ScheduleOwner owner = schedule_owner_of(stored);

    c->owns |= any_root(c, source_of(&owner), source_is_under);
    return 0;
}

int claims_before_prune(void *arg, struct client *client) {
    const struct claims *c = arg;

    return c->owns ? 0 : schedule_each(client, &(struct schedule_filter){0}, find_own, arg);
}

/* Returns true if @stored, which another source owns, may have been removed from this deployment.
 */
static bool is_in_doubt(const struct claims *c, const Chronos__V1__Schedule *stored,
                        const char *source) {
    const char *moved = after_move(c, source);
    const bool is_beside = any_root(c, source, source_has_same_directory);
    const bool has_same_name = any_root(c, source, source_has_same_file_name);

    if (find_note(c->moves, source))
        return true;
    if (find_note(c->shared, source)) /* All pipes have one source, so it proves little. */
        return schedule_source_is_named(source) || (c->only_files && !c->owns);
    if (moved) /* If the file still exists, another command may apply it. */
        return any_root(c, moved, source_is_gone);
    if (c->owns) /* One of the deployment's files may have been removed. */
        return is_beside && find_note(c->creators, stored->created_by) &&
               any_root(c, source, source_is_gone);
    if (any_root(c, source, source_is_other_version) || (c->shared && has_same_name))
        return true;
    /* The files define only new schedules, so they may have replaced all the earlier ones. */
    return !c->creators && (any_root(c, source, source_is_in_other_container) ||
                            ((is_beside || has_same_name) && any_root(c, source, source_is_gone)));
}

bool claims_may_prune(void *arg, const Chronos__V1__Schedule *stored, bool knows_sources) {
    struct claims *c = arg;
    const Chronos__V1__ScheduleOwner owner = schedule_owner_of(stored);
    const enum schedule_claim claim = plain_claim(c, &owner);
    const char *source = source_of(&owner), *moved = after_move(c, source);
    struct claims_note kept = {.key = stored->spec->name, .source = source, .flags = KEPT_UNOWNED};

    if (owner.kind == OWNER_KIND(MIRROR))
        return false;
    if (any_root(c, source, source_is_under)) /* For --check, other pipes are not drift. */
        return c->prune || owner.kind == OWNER_KIND(FILE);
    if (has_moved_whole(c, source) || (moved && any_root(c, moved, source_is_under)))
        return true;
    if (!c->prune) /* For --check, the remaining schedules of a renamed file are drift. */
        return find_note(c->moves, source);
    if (claim == SCHEDULE_CLAIM_NONE || claim == SCHEDULE_CLAIM_MATCH ||
        (claim == SCHEDULE_CLAIM_EDIT && !c->has_labels))
        kept.flags = KEPT_FOREIGN;
    else if (c->all || c->has_labels)
        return true;
    if (source[0]) {
        kept.flags |= !c->has_source && is_in_doubt(c, stored, source) ? KEPT_IN_DOUBT : 0;
    } else if (owner.kind == OWNER_KIND(NONE) || owner.kind == OWNER_KIND(EXTERNAL)) {
        /* In a cluster without sources, a deployment prunes as it did in release 0.4.0. */
        if (!knows_sources && !has_prefix(c))
            return true;
        if (c->only_files && c->adopts && !c->owns && !c->moves && !c->shared)
            kept.flags |= KEPT_IN_DOUBT; /* it may have been created manually */
    }
    push_note(c, &c->kept, kept);
    return false;
}

/* Returns the number of kept schedules with one of @flags, and lists some of them in *ret_names. */
static size_t list_kept(const struct claims *c, unsigned flags, const char **ret_names) {
    const char *names = "";
    size_t count = 0;

    for (const struct claims_note *n = c->kept; n; n = n->next)
        if ((n->flags & flags) && count++ < NAMES_MAX)
            names = must_have(arena_printf(c->arena, "%s%s%s%s%s%s", n->key,
                                           n->source[0] ? " (" : "", n->source,
                                           n->source[0] ? ")" : "", names[0] ? ", " : "", names));
    *ret_names = count > NAMES_MAX ? must_have(arena_printf(c->arena, "%s, ...", names)) : names;
    return count;
}

int claims_after_prune(void *arg) {
    const struct claims *c = arg;
    const char *names;
    const size_t count = list_kept(c, KEPT_IN_DOUBT, &names);

    if (count == 0)
        return 0;
    return cli_usage(
        "--prune cannot determine whether this deployment defined %zu schedule%s, so nothing was "
        "changed: %s. If it did, use \"chronos schedule delete\" first. If another file now "
        "defines a schedule, first apply that file without --prune. Otherwise, name this "
        "deployment with --source NAME from now on, and add --take-over once",
        count, count == 1 ? "" : "s", names);
}

void claims_print_kept(const struct claims *c) {
    const bool is_wide = c->all || c->has_labels;
    const char *names;
    size_t count = list_kept(c, KEPT_UNOWNED, &names);

    if (count > 0)
        fprintf(stderr, "Kept %zu other schedule%s: %s. To delete %s too, add --all.\n", count,
                count == 1 ? "" : "s", names, count == 1 ? "it" : "them");
    count = list_kept(c, KEPT_FOREIGN, &names);
    /* Other sources are normal, unless the command asked for more than its own schedules. */
    if (count > 0 && (is_wide || !has_prefix(c)))
        fprintf(stderr,
                "Kept %zu schedule%s of other sources. To delete %s too, add %s--take-over.\n",
                count, count == 1 ? "" : "s", count == 1 ? "it" : "them", is_wide ? "" : "--all ");
}
