/* See schedule_claims.h. */
#include "cli/schedule/schedule_claims.h"

#include "lib/schedule/schedule_owner.h"

const char *claims_source_of(const Chronos__V1__Schedule *stored) {
    const Chronos__V1__ScheduleOwner owner = schedule_owner_of(stored);

    return owner.kind == OWNER_KIND(FILE) || owner.kind == OWNER_KIND(PIPE) ? owner.name : "";
}

bool claims_own(const struct claims *c, const char *source) {
    for (size_t i = 0; i < c->count; i++)
        if (source_is_under(source, &c->paths[i].owner))
            return true;
    return false;
}

bool claims_locate(const struct claims *c, const char *source,
                   bool (*test)(const char *source, const struct source_root *root)) {
    for (size_t i = 0; i < c->count; i++)
        if (c->paths[i].location.name && test(source, &c->paths[i].location))
            return true;
    return false;
}

bool claims_have_prefix(const struct claims *c) {
    for (size_t i = 0; i < c->count; i++)
        if (c->paths[i].owner.is_prefix)
            return true;
    return false;
}

/* Returns true if there are only pipes and single files outside of repositories. */
static bool is_loose(const struct claims *c) {
    for (const struct source_path *p = c->paths; p < c->paths + c->count; p++)
        if (!p->location.name || p->location.is_prefix || !source_is_local(p->location.name))
            return false;
    return true;
}

/* Scripts apply temporary files, which may therefore edit the schedules of other local files, and
 * repeat any definition, as an export does. */
enum schedule_claim claims_by_owner(const struct claims *c, const Chronos__V1__Schedule *stored) {
    const char *old = claims_source_of(stored);

    if (schedule_source_is_named(old) ? claims_own(c, old)
                                      : schedule_owner_of(stored).kind != OWNER_KIND(APP))
        return SCHEDULE_CLAIM_OWN;
    if (c->take_over)
        return SCHEDULE_CLAIM_TAKE_OVER;
    if (!is_loose(c) || claims_have_prefix(c))
        return SCHEDULE_CLAIM_NONE;
    return old[0] && source_is_local(old) ? SCHEDULE_CLAIM_EDIT : SCHEDULE_CLAIM_MATCH;
}

enum schedule_claim claims_decide(const struct claims *c, const Chronos__V1__Schedule *stored,
                                  const char *source) {
    const Chronos__V1__OwnerKind kind = schedule_owner_of(stored).kind;
    const enum schedule_claim claim = claims_by_owner(c, stored);
    const char *old = claims_source_of(stored);
    bool is_similar;

    /* An export that is edited in a pipe does not take an entry away from its crontab. */
    if (kind == OWNER_KIND(MIRROR) ||
        (kind == OWNER_KIND(IMPORT) && !schedule_source_is_named(source)))
        return SCHEDULE_CLAIM_EDIT;
    if (source_is_pipe(old) && source_is_pipe(source))
        return SCHEDULE_CLAIM_MOVED;
    if (claim == SCHEDULE_CLAIM_OWN || claim == SCHEDULE_CLAIM_TAKE_OVER || !old[0])
        return claim;
    is_similar = claims_locate(c, old, source_is_similar);
    if (!source_has_name(source))
        return is_similar ? SCHEDULE_CLAIM_MOVED : claim;
    /* With the key `source`, a file adopts the schedules that it could change without the key. */
    if (claims_locate(c, old, source_is_under))
        return SCHEDULE_CLAIM_OWN;
    return is_similar || (is_loose(c) && source_is_local(old)) ? SCHEDULE_CLAIM_TAKE_OVER : claim;
}
