/* See schedule_claims.h.
 *
 * Frozen with edition 1; see by_path.h. */
#include "cli/apply/edition1/schedule_claims.h"

#include "lib/schedule/schedule_owner.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

bool claims_own(const struct claims *c, const char *source) {
    for (size_t i = 0; i < c->count; i++)
        if (source_is_under(source, &c->paths[i].owner))
            return true;
    return false;
}

const struct source_path *claims_path_of(const struct claims *c, const char *source) {
    const struct source_path *p = c->paths;

    while (p + 1 < c->paths + c->count && !source_is_under(source, &p->owner) &&
           !(source_is_pipe(source) && source_is_pipe(p->owner.name)))
        p++;
    return p;
}

enum source_relation claims_relation(const struct claims *c, const char *source) {
    enum source_relation best = SOURCE_UNRELATED;

    for (size_t i = 0; source[0] && i < c->count; i++)
        if (c->paths[i].location.name)
            best = source_relate(source, &c->paths[i].location, best);
    return best;
}

bool claims_omit(const struct claims *c, const char *source) {
    bool exists = false;

    for (const struct source_path *p = c->paths; p < c->paths + c->count; p++) {
        char dir[PATH_MAX], path[2 * PATH_MAX];
        const struct source_path above = {.directory = dir};
        const char *file, *rest;

        if (!source_has_name(source) || !p->directory || !p->location.name ||
            !source_is_under(source, &p->owner))
            continue;
        file = source + strlen(p->owner.name);
        /* The source is relative to an earlier argument, which may have been a parent directory. */
        (void) snprintf(dir, sizeof(dir), "%s", p->directory);
        for (char *end = strchr(dir, '\0'); end; end = strrchr(dir, '/')) {
            *end = '\0';
            if (!source_path_has(&above, file))
                continue;
            (void) snprintf(path, sizeof(path), "%s/%s", dir, file);
            rest = strstr(path, p->directory) == path ? path + strlen(p->directory) : "";
            if (rest[0] == '/' && (!p->file || strcmp(rest + 1, p->file) == 0))
                return false;
            exists = true;
        }
    }
    return exists;
}

bool claims_have_prefix(const struct claims *c) {
    for (size_t i = 0; i < c->count; i++)
        if (c->paths[i].owner.is_prefix)
            return true;
    return false;
}

/* Scripts apply temporary files, which may therefore edit the schedules of other local files, and
 * repeat any definition, as an export does. */
enum schedule_claim claims_by_owner(const struct claims *c, const Chronos__V1__Schedule *stored) {
    const char *old = source_of(stored);

    if (schedule_source_is_named(old) ? claims_own(c, old)
                                      : schedule_owner_of(stored).kind != OWNER_KIND(APP))
        return SCHEDULE_CLAIM_OWN;
    if (c->take_over)
        return SCHEDULE_CLAIM_TAKE_OVER;
    for (size_t i = 0; i < c->count; i++)
        if (c->paths[i].owner.is_prefix || !source_is_local(c->paths[i].owner.name))
            return SCHEDULE_CLAIM_NONE;
    return old[0] && source_is_local(old) ? SCHEDULE_CLAIM_EDIT : SCHEDULE_CLAIM_MATCH;
}

enum schedule_claim claims_decide(const struct claims *c, const Chronos__V1__Schedule *stored,
                                  const char *source) {
    const Chronos__V1__OwnerKind kind = schedule_owner_of(stored).kind;
    const enum schedule_claim claim = claims_by_owner(c, stored);
    const char *old = source_of(stored);
    enum source_relation relation;

    /* An export that is edited in a pipe does not take an entry away from its crontab. */
    if (kind == OWNER_KIND(MIRROR) ||
        (kind == OWNER_KIND(IMPORT) && !schedule_source_is_named(source)))
        return SCHEDULE_CLAIM_EDIT;
    /* Every pipe records its own id at once, so that those of earlier releases separate. */
    if (!old[0] || claims_own(c, old) || strcmp(old, PIPE_SOURCE) == 0 ||
        claim == SCHEDULE_CLAIM_TAKE_OVER)
        return claim;
    relation = claims_relation(c, old);
    if (!source_has_name(source) || !claims_path_of(c, source)->location.name)
        return relation == SOURCE_SIMILAR && (claim != SCHEDULE_CLAIM_OWN || source_is_pipe(source))
                   ? SCHEDULE_CLAIM_MOVED
                   : claim;
    /* The file has the key `source`. */
    if (relation == SOURCE_HERE || c->take_over)
        return SCHEDULE_CLAIM_TAKE_OVER;
    return relation == SOURCE_SIMILAR || source_is_pipe(old) ? SCHEDULE_CLAIM_MOVED : claim;
}
