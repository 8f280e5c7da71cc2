/* See schedule_prune.h.
 *
 * A prune deletes the schedules of its own names and paths. It deletes those of another deployment
 * only if neither has a name, and the files take over more than half of them. What remains of a
 * deployment that has lost a schedule to the files gets LEFT_BY_LABEL, because nothing else
 * connects the two after the new source has been recorded. */
#include "cli/schedule/schedule_prune.h"

#include "cli/must.h"
#include "lib/schedule/cron_entry.h"
#include "lib/schedule/schedule_owner.h"

#include <inttypes.h>
#include <string.h>

#define UNOWNED_NAMES_MAX 10 /* in one message */
#define TEXT(p, ...) ((char *) must_have(arena_printf((p)->arena, __VA_ARGS__)))

/* A stored source that the command does not own. */
struct prune_source {
    struct prune_source *next;
    const char *name;
    size_t total, defined, taken; /* its schedules, those in the files, and those taken over */
    const char *taker;            /* the source of a definition that takes one over, or NULL */
    bool is_similar;
    /* This source stands for all files of a moved directory, and has their counts. */
    struct prune_source *deployment;
};

enum fate {
    FATE_IGNORED,
    FATE_DELETED,
    FATE_SUPERSEDED, /* deleted, because the files take over most of its deployment */
    FATE_LEFT,       /* left behind by this deployment */
    FATE_DOUBTFUL,   /* possibly left behind */
};

/* A stored schedule that the files do not define. */
struct prune_extra {
    struct prune_extra *next;
    const char *name, *left_by;
    struct prune_source *source; /* NULL if it has none, or one of the command's */
    uint64_t version;
    const char *new_left_by; /* the label to write, or NULL */
    enum fate fate;
    bool is_paused;
    bool needs_all, needs_take_over; /* the option that a prune lacks to delete it */
};

struct survey {
    struct prune *p;
    bool knows_sources;
};

void prune_done(struct prune *p) {
    bytesmap_done(&p->sources);
    bytesmap_done(&p->extras);
}

static bool has_labels(const struct arg_list *labels, const Chronos__V1__ScheduleSpec *spec) {
    size_t found = 0;

    for (size_t i = 0; i < labels->count; i++)
        for (size_t k = 0; k < spec->n_labels; k++) {
            const char *label = labels->items[i], *key = spec->labels[k]->key;

            found += strstr(label, key) == label && label[strlen(key)] == '=' &&
                     strcmp(label + strlen(key) + 1, spec->labels[k]->value) == 0;
        }
    return found == labels->count;
}

/* Counts a schedule of the source @name. Returns NULL unless that is another deployment's. */
static struct prune_source *count_source(struct prune *p, const char *name) {
    struct prune_source *s = bytesmap_get(&p->sources, slice_of_text(name));

    if (!s && (!name[0] || claims_own(p->claims, name)))
        return NULL;
    if (!s) {
        s = must_have(arena_zalloc(p->arena, sizeof(*s)));
        *s = (struct prune_source){.next = p->first_source,
                                   .name = TEXT(p, "%s", name),
                                   .is_similar = claims_locate(p->claims, name, source_is_similar)};
        p->first_source = s;
        must_do(bytesmap_put(&p->sources, slice_of_text(s->name), s));
    }
    s->total++;
    return s;
}

/* Returns true if a definition of @source with @claim takes its schedule over. A pipe is often a
 * partial export, so it takes nothing from a file, and nothing in a mere check. With --label, the
 * label selects the deployment. */
static bool takes_over(const struct claims *c, enum schedule_claim claim, const char *source) {
    if (claim == SCHEDULE_CLAIM_MOVED)
        return c->prune || (c->check && !source_is_pipe(source));
    if (claim == SCHEDULE_CLAIM_EDIT)
        return c->prune && c->labels->count == 0 && !source_is_pipe(source);
    return claim == SCHEDULE_CLAIM_OWN || claim == SCHEDULE_CLAIM_TAKE_OVER;
}

static void survey_defined(struct prune *p, const Chronos__V1__Schedule *stored,
                           Chronos__V1__ScheduleSpec *spec) {
    struct prune_source *s = count_source(p, claims_source_of(stored));
    const bool takes =
        takes_over(p->claims, claims_decide(p->claims, stored, spec->source), spec->source);

    for (size_t i = 0; takes && i < spec->n_labels; i++) /* The file may be an export. */
        if (strcmp(spec->labels[i]->key, LEFT_BY_LABEL) == 0)
            spec->labels[i] = spec->labels[--spec->n_labels];
    if (!s)
        return;
    s->defined++;
    s->taken += takes;
    s->taker = takes ? spec->source : s->taker;
}

/* Applies the rules for the command's own schedules, and those of --all and --label. */
static void judge_by_owner(const struct survey *v, const Chronos__V1__Schedule *stored,
                           struct prune_extra *x) {
    const struct claims *c = v->p->claims;
    const Chronos__V1__OwnerKind kind = schedule_owner_of(stored).kind;
    const enum schedule_claim claim = claims_by_owner(c, stored);
    const bool has_filter = c->labels->count > 0;

    if (claims_own(c, claims_source_of(stored)))
        x->fate = c->prune || c->check ? FATE_DELETED : FATE_IGNORED;
    else if (!c->prune || kind == OWNER_KIND(MIRROR))
        x->fate = FATE_IGNORED;
    else if (claim == SCHEDULE_CLAIM_NONE || claim == SCHEDULE_CLAIM_MATCH ||
             (claim == SCHEDULE_CLAIM_EDIT && !has_filter))
        x->needs_take_over = true;
    /* In a cluster without sources, a deployment prunes as it did in release 0.4.0. */
    else if (c->all || has_filter ||
             (!v->knows_sources && !claims_have_prefix(c) &&
              (kind == OWNER_KIND(NONE) || kind == OWNER_KIND(EXTERNAL))))
        x->fate = FATE_DELETED;
    else
        x->needs_all = true;
}

static int survey_one(void *arg, const Chronos__V1__Schedule *stored) {
    struct prune *p = ((struct survey *) arg)->p;
    const size_t i = schedule_list_find(&p->wanted, stored->spec->name);
    struct prune_extra *x;

    if (i != SIZE_MAX)
        survey_defined(p, stored, p->wanted.items[i]);
    if (i != SIZE_MAX || !has_labels(p->claims->labels, stored->spec))
        return 0;
    x = must_have(arena_zalloc(p->arena, sizeof(*x)));
    *x = (struct prune_extra){
        .name = TEXT(p, "%s", stored->spec->name),
        .left_by = TEXT(p, "%s", schedule_spec_label(stored->spec, LEFT_BY_LABEL)),
        .source = count_source(p, claims_source_of(stored)),
        .version = stored->version,
        /* If a pause of the whole cluster hides its own, the schedule counts as paused. */
        .is_paused = schedule_own_pause(stored) != SCHEDULE_PAUSE_OFF};
    judge_by_owner(arg, stored, x);
    *p->last_extra = x;
    p->last_extra = &x->next;
    must_do(bytesmap_put(&p->extras, slice_of_text(x->name), x));
    return 0;
}

/* Returns the length of the first @len bytes of @source without the last part of their path. */
static size_t parent_length(const char *source, size_t len) {
    for (len -= len > 0; len > 0 && source[len - 1] != '/' && source[len - 1] != ':';)
        len--;
    return len;
}

/* Joins the file @moved with the other files of its old directory that the command would own, had
 * they moved with it. A file that is still in its place may be applied separately. */
static void join_directory(struct prune *p, struct prune_source *moved) {
    const char *from = moved->name, *to = moved->taker;
    size_t from_len = parent_length(from, strlen(from)), to_len = parent_length(to, strlen(to));

    /* If the file is in a subdirectory of the path, the directories above it have moved too. */
    for (;;) {
        const size_t a = parent_length(from, from_len), b = parent_length(to, to_len);

        if (a == 0 || b == 0 || strcmp(from + a, to + b) != 0 ||
            !claims_own(p->claims, TEXT(p, "%.*s%s", (int) b, to, to + to_len)))
            break;
        from_len = a;
        to_len = b;
    }
    if (!claims_own(p->claims, TEXT(p, "%.*s%s", (int) to_len, to, from + from_len)))
        return;
    for (struct prune_source *s = p->first_source; s; s = s->next) {
        if (s == moved || s->deployment || !s->is_similar ||
            strncmp(s->name, from, from_len) != 0 ||
            !claims_own(p->claims, TEXT(p, "%.*s%s", (int) to_len, to, s->name + from_len)))
            continue;
        s->deployment = moved;
        moved->total += s->total;
        moved->taken += s->taken;
    }
}

/* Finds the stored deployments, and gives the definitions from pipes the source of the one that
 * they continue. */
static void find_deployments(struct prune *p) {
    size_t pipes = 0;

    for (struct prune_source *s = p->first_source; s; s = s->next) {
        if (source_is_pipe(s->name) && 2 * s->defined > s->total && pipes++ == 0)
            p->pipe = s->name;
        if (s->deployment || !s->taker)
            continue;
        s->deployment = s;
        if (s->is_similar && !source_has_name(s->taker))
            join_directory(p, s);
    }
    if (pipes != 1)
        p->pipe = TEXT(p, PIPE_PREFIX "%016" PRIx64, p->new_pipe_id);
    for (size_t i = 0; i < p->wanted.count; i++)
        if (source_is_pipe(p->wanted.items[i]->source))
            p->wanted.items[i]->source = (char *) (uintptr_t) p->pipe;
}

/* Returns the deployment of @s, which may be NULL, if the files may be its successor. */
static const struct prune_source *predecessor(const struct prune *p, const struct prune_source *s) {
    const struct prune_source *d = s ? s->deployment : NULL;

    /* The schedules with PIPE_SOURCE may come from any number of pipes. */
    if (!d || source_has_name(d->name) ||
        (strcmp(d->name, PIPE_SOURCE) == 0 && !source_is_pipe(d->taker)) ||
        (claims_locate(p->claims, d->name, source_is_in_checkout) &&
         !claims_locate(p->claims, d->name, source_is_under)))
        return NULL;
    return d;
}

/* Returns true if the deployment @d, which may be NULL, is replaced by this command. */
static bool is_superseded(const struct prune *p, const struct prune_source *d) {
    return d && (p->claims->prune || p->claims->check) && !source_has_name(d->taker) &&
           2 * d->taken > d->total;
}

/* Returns true if the source @s may have been this deployment, although nothing shows it. */
static bool is_doubtful(const struct prune *p, const struct prune_source *s) {
    const struct claims *c = p->claims;

    if (s->is_similar || s->taken > 0 || claims_locate(c, s->name, source_is_under))
        return true;
    if (!c->prune && !c->check)
        return false;
    for (size_t i = 0; i < c->count; i++)
        if (source_is_pipe(s->name) && source_is_pipe(c->paths[i].owner.name))
            return true;
    return s->defined > 0;
}

/* Returns the source that stands for the deployment in the label @left_by, if the files define a
 * schedule of it. The label names only one file, which may have been removed from its directory. */
static const struct prune_source *find_mover(const struct prune *p, const char *left_by) {
    const struct prune_source *s = bytesmap_get(&p->sources, slice_of_text(left_by));
    const size_t len = source_is_pipe(left_by) ? 0 : parent_length(left_by, strlen(left_by));

    if (s && s->defined > 0)
        return s;
    for (s = len > 0 ? p->first_source : NULL; s; s = s->next)
        if (s->defined > 0 && parent_length(s->name, strlen(s->name)) == len &&
            strncmp(s->name, left_by, len) == 0)
            return s;
    return NULL;
}

/* Applies the rules for a schedule of another source. */
static void judge_by_move(const struct prune *p, struct prune_extra *x) {
    const struct claims *c = p->claims;
    const struct prune_source *d = predecessor(p, x->source);
    const struct prune_source *mover = find_mover(p, x->left_by);
    const struct prune_source *heir = d ? d : mover ? mover->deployment : NULL;

    if (is_superseded(p, d) && !x->is_paused) {
        x->fate = FATE_SUPERSEDED;
    } else if (heir && !claims_own(c, x->left_by)) {
        x->fate = FATE_LEFT;
        x->new_left_by = source_is_pipe(heir->taker) ? p->pipe : heir->taker;
    } else if (claims_own(c, x->left_by) || mover ||
               claims_locate(c, x->left_by, source_is_under)) {
        x->fate = FATE_LEFT;
    } else if (is_doubtful(p, x->source) || claims_locate(c, x->left_by, source_is_similar)) {
        x->fate = FATE_DOUBTFUL;
    }
}

int prune_survey(void *arg, struct client *client, bool knows_sources) {
    struct prune *p = arg;
    int r;

    p->last_extra = &p->first_extra;
    r = schedule_each(client, &(struct schedule_filter){0}, survey_one,
                      &(struct survey){p, knows_sources});
    find_deployments(p);
    for (struct prune_extra *x = p->first_extra; x; x = x->next)
        if (x->source && x->fate == FATE_IGNORED)
            judge_by_move(p, x);
    return r;
}

enum schedule_claim prune_claim(void *arg, const Chronos__V1__Schedule *stored,
                                const char *source) {
    const struct prune *p = arg;
    const enum schedule_claim claim = claims_decide(p->claims, stored, source);
    const struct prune_source *s =
        bytesmap_get(&p->sources, slice_of_text(claims_source_of(stored)));

    return claim == SCHEDULE_CLAIM_EDIT && takes_over(p->claims, claim, source) &&
                   is_superseded(p, predecessor(p, s))
               ? SCHEDULE_CLAIM_TAKE_OVER
               : claim;
}

static bool is_doomed(const struct prune_extra *x) {
    return x->fate == FATE_DELETED || x->fate == FATE_SUPERSEDED;
}

bool prune_deletes(void *arg, const Chronos__V1__Schedule *stored) {
    const struct prune *p = arg;
    const struct prune_extra *x = bytesmap_get(&p->extras, slice_of_text(stored->spec->name));

    return claims_own(p->claims, claims_source_of(stored)) ||
           (x && x->version == stored->version && is_doomed(x));
}

bool prune_is_stray(void *arg, const Chronos__V1__Schedule *stored) {
    const struct prune *p = arg;
    const struct prune_extra *x = bytesmap_get(&p->extras, slice_of_text(stored->spec->name));
    const char *source = claims_source_of(stored);

    if (!p->claims->prune || !has_labels(p->claims->labels, stored->spec) ||
        (x && x->version == stored->version))
        return false;
    return claims_own(p->claims, source) || (x ? is_doomed(x) : strcmp(source, p->pipe) == 0);
}

void prune_mark_left(void *arg, struct client *client) {
    const struct prune *p = arg;

    for (const struct prune_extra *x = p->first_extra; x; x = x->next) {
        _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *stored = NULL, *updated = NULL;
        struct client_error e;

        if (!x->new_left_by || strcmp(x->new_left_by, x->left_by) == 0)
            continue;
        if (schedule_try_get(client, x->name, &stored, &e) == 0) {
            Chronos__V1__ScheduleSpec *spec = schedule_spec_copy(stored->schedule->spec, p->arena);

            schedule_field_put(schedule_field_of("labels", /* job= */ false), &spec->base,
                               LEFT_BY_LABEL, x->new_left_by, p->arena);
            if (schedule_try_update(client, spec, x->version, &updated, &e) == 0)
                continue;
        }
        text_warn("%s: was not marked as left behind, so later commands may not name it: %s",
                  x->name, e.message);
    }
}

/* Prints the schedules with @fate after the heading @what, if there are any. Returns their number.
 */
static size_t list_fate(const struct prune *p, enum fate fate, const char *what) {
    size_t count = 0;

    for (const struct prune_extra *x = p->first_extra; x; x = x->next) {
        if (x->fate != fate)
            continue;
        if (count++ == 0)
            text_warn("%s:", what);
        fprintf(stderr, "  %s (%s%s)\n", x->name, x->source->name, x->is_paused ? ", paused" : "");
    }
    return count;
}

/* Prints the numbers of schedules that further options would delete. */
static void report_options(const struct prune *p) {
    const bool is_wide = p->claims->all || p->claims->labels->count > 0;
    const char *names = "";
    size_t unowned = 0, foreign = 0;

    for (const struct prune_extra *x = p->first_extra; x; x = x->next) {
        foreign += x->needs_take_over && x->fate == FATE_IGNORED;
        if (x->needs_all && x->fate == FATE_IGNORED && unowned++ < UNOWNED_NAMES_MAX)
            names = TEXT(p, "%s%s%s", names, names[0] ? ", " : "", x->name);
    }
    if (unowned > 0)
        fprintf(stderr, "Kept %zu other schedule%s: %s%s. To delete %s too, add --all.\n", unowned,
                unowned == 1 ? "" : "s", names, unowned > UNOWNED_NAMES_MAX ? ", ..." : "",
                unowned == 1 ? "it" : "them");
    /* Other sources are normal, unless the command asked for more than its own schedules. */
    if (foreign > 0 && (is_wide || !claims_have_prefix(p->claims)))
        fprintf(stderr,
                "Kept %zu schedule%s of other sources. To delete %s too, add %s--take-over.\n",
                foreign, foreign == 1 ? "" : "s", foreign == 1 ? "it" : "them",
                is_wide ? "" : "--all ");
}

size_t prune_report(const struct prune *p) {
    const size_t superseded = list_fate(
        p, FATE_SUPERSEDED,
        "the files define most schedules of another source, so --prune deletes its others");
    const size_t left = list_fate(
        p, FATE_LEFT,
        "these schedules were left behind when this deployment took over others of their source");
    const size_t doubtful = list_fate(
        p, FATE_DOUBTFUL,
        "these schedules were kept, but may be from an earlier version of this deployment");

    if (left + doubtful > 0)
        fprintf(
            stderr,
            "Remove an obsolete one with \"chronos schedule delete NAME\". To keep one, apply a "
            "file that defines it.\n");
    if (superseded + left + doubtful > 0 && !source_has_name(p->claims->paths[0].owner.name))
        fprintf(
            stderr,
            "To identify each deployment wherever its files are, add \"source: NAME\" to them.\n");
    report_options(p);
    return left;
}
