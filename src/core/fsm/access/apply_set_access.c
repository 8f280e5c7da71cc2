/* SetAccess: creates or revokes a token, or turns authentication on or off.
 *
 * While authentication is on, the cluster always has an admin token that does not expire. Otherwise
 * all administrators could be locked out. The proposer validates a token's name and permissions.
 * This file makes the checks that depend on the other tokens. */
#include "core/fsm/access/access_internal.h"
#include "core/fsm/store.h"

/* Returns true if there is an unscoped, unrevoked admin token without an expiry, other than
 * @but. */
static bool has_admin(const struct fsm *f, const struct fsm_token *but) {
    for (const struct fsm_token *t = f->tokens.first; t; t = t->next)
        if (t != but && t->role == FSM_ROLE_ADMIN && t->revoked_ms == 0 && t->expires_ms == 0 &&
            t->queues[0] == '\0' && t->schedules[0] == '\0')
            return true;
    return false;
}

/* Returns true if @s creates an unscoped admin token without an expiry. */
static bool makes_admin(const struct item_set_access *s) {
    struct record_token rec;

    return s->token.len > 0 && s->ttl_ms == 0 &&
           record_decode(&record_shape_token, s->token, &rec, NULL) == 0 &&
           rec.role == FSM_ROLE_ADMIN && rec.queues.len == 0 && rec.schedules.len == 0;
}

static bool name_taken(const struct fsm *f, const struct apply *a, struct slice name) {
    for (const struct fsm_token *t = f->tokens.first; t; t = t->next)
        if (slice_is(name, t->name) && fsm_token_good(f, t, a->now_ms))
            return true;
    return false;
}

static int make(struct fsm *f, const struct apply *a, const struct item_set_access *s,
                struct fsm_result *res) {
    struct record_token rec;
    int r = record_decode(&record_shape_token, s->token, &rec, NULL);

    if (r < 0)
        return r;
    rec.created_ms = a->now_ms;
    rec.expires_ms = s->ttl_ms > 0 ? a->now_ms - f->clock_steps_ms + s->ttl_ms : 0;
    rec.revoked_ms = 0;
    rec.logged_out = slice_of(NULL, 0);
    if (f->feature_level < 4)
        rec.kinds = 0; /* as on a node that does not know the field; the API rejects it */
    if (!tokens_record_ok(&rec) || s->ttl_ms < 0 || s->ttl_ms > FSM_TOKEN_TTL_MS_MAX)
        return refuse(res, STORED_TEXT(f, "token: cannot be",
                                       "token: its name, role, scope or lifetime is invalid"));
    if (fsm_token_find(f, rec.id) || name_taken(f, a, rec.name)) {
        res->code = FSM_NAME_TAKEN;
        return 0;
    }
    r = tokens_put(f, &rec);
    if (r > 0)
        refuse(res,
               STORED_TEXT(f, "1,000 tokens are there already: revoke one that nobody needs",
                           "the limit of 1,000 tokens is reached; revoke an unused token first"));
    return r < 0 ? r : 0;
}

static int revoke(struct fsm *f, const struct apply *a, struct slice id, struct fsm_result *res) {
    const struct fsm_token *t = fsm_token_find(f, id);
    struct record_token rec;
    int r;

    if (!t) {
        res->code = FSM_NOT_FOUND;
        return 0;
    }
    if (t->revoked_ms > 0)
        return 0;
    if (f->tokens.access == FSM_ACCESS_TOKENS && !has_admin(f, t))
        return refuse(
            res,
            STORED_TEXT(
                f, "it is the last token of an admin that does not expire: make another one first",
                "this is the last admin token without an expiry; create another one first"));
    r = tokens_read(f, id, &rec);
    if (r < 0)
        return r;
    rec.revoked_ms = MAX(a->now_ms, 1);
    res->changed = true;
    return tokens_put(f, &rec);
}

int apply_set_access(struct fsm *f, struct apply *a, const void *item, struct fsm_result *res) {
    const struct item_set_access *s = item;
    int r = 0;

    if (s->access > FSM_ACCESS_TOKENS || (s->revoke.len > 0 && (s->access || s->token.len > 0)))
        return refuse(
            res,
            STORED_TEXT(
                f, "access: cannot be",
                "access: the mode is unknown, or a revocation is combined with another change"));
    if (s->revoke.len > 0)
        return revoke(f, a, s->revoke, res);
    if (s->access == FSM_ACCESS_TOKENS && !has_admin(f, NULL) && !makes_admin(s))
        return refuse(
            res, STORED_TEXT(
                     f, "there is no token of an admin that does not expire: nobody could come in",
                     "authentication needs an admin token without an expiry; create one first"));
    if (s->token.len > 0)
        r = make(f, a, s, res);
    if (r < 0 || res->code != FSM_OK || s->access == 0 || s->access == (uint32_t) f->tokens.access)
        return r;
    res->changed = true;
    return tokens_set_access(f, (enum fsm_access) s->access);
}
