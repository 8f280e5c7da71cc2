/* Maintains the records of hosts and their copies in memory, and applies SetHost. See hosts.h.
 *
 * A join never changes a valid record, so it cannot widen the scope of an earlier certificate or
 * invalidate it. A join after a revocation starts a new generation. Thread: the loop. */
#include "base/patterns.h"
#include "base/words.h"
#include "core/fsm/access/access_internal.h"
#include "core/fsm/commands.h"
#include "core/fsm/store.h"
#include "core/fsm/workers/workers_shared.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#define MARK_PREFIX "certified:" /* followed by INDEX:ID */

const struct fsm_host *fsm_host_find(const struct fsm *f, struct slice id) {
    return bytesmap_get(&f->hosts, id);
}

const struct fsm_host *fsm_host_next(const struct fsm *f, size_t *position) {
    const struct bytesmap_slot *slot = bytesmap_next(&f->hosts, position);

    return slot ? slot->value : NULL;
}

uint64_t fsm_host_index(const struct fsm *f, struct slice id) {
    const struct fsm_host *h = fsm_host_find(f, id);

    return h ? h->index : 0;
}

bool fsm_host_is_valid(const struct fsm *f, struct slice id, uint64_t generation) {
    const struct fsm_host *h = fsm_host_find(f, id);

    return h ? h->generation == generation && h->token.revoked_ms == 0 : generation == 0;
}

bool fsm_worker_uses_token(const struct fsm_worker *w) {
    return w && w->abilities &&
           words_have(w->abilities, ' ', FSM_UNCERTIFIED_WORD, strlen(FSM_UNCERTIFIED_WORD));
}

bool fsm_worker_is_revoked(const struct fsm *f, const struct fsm_worker *w) {
    const struct fsm_host *h = fsm_host_find(f, slice_of_text(w->id));

    return h && h->token.revoked_ms != 0 && !fsm_worker_uses_token(w);
}

char *fsm_host_mark(const struct fsm *f, const char *id, struct arena *arena) {
    return arena_printf(arena, MARK_PREFIX "%" PRIu64 ":%s", fsm_host_index(f, slice_of_text(id)),
                        id);
}

bool fsm_host_mark_is_outdated(const struct fsm *f, const char *abilities) {
    char mark[FSM_WORKER_ID_BYTES_MAX + 24], *id;
    uint64_t index;

    if (!words_value(abilities, MARK_PREFIX, mark, sizeof(mark)))
        return false;
    index = strtoull(mark, &id, 10);
    return *id == ':' && index < fsm_host_index(f, slice_of_text(id + 1));
}

bool fsm_worker_is_outdated(const struct fsm *f, const struct fsm_worker *w) {
    if (w->poll_hash != 0)
        return fsm_host_mark_is_outdated(f, w->abilities);
    return w->tasks && !fsm_worker_uses_token(w) &&
           w->registered_index < fsm_host_index(f, slice_of_text(w->id));
}

/* ---- records --------------------------------------------------------------------------------- */

static bool is_well_formed(struct slice id, const struct record_host *rec) {
    return text_fits(id, 1, FSM_WORKER_ID_BYTES_MAX) &&
           text_fits(rec->queues, 0, FSM_TOKEN_SCOPE_BYTES_MAX);
}

int hosts_load(struct fsm *f, struct slice key, struct slice value) {
    const struct slice id = record_key_name(key);
    struct record_host rec;
    struct fsm_host *h;
    char *at;

    if (record_decode(&record_shape_host, value, &rec, NULL) < 0 || !is_well_formed(id, &rec))
        return ERR_CORRUPT;
    h = calloc(1, sizeof(*h) + id.len + rec.queues.len + 2);
    if (!h)
        return -ENOMEM;
    at = (char *) (h + 1);
    h->token.id = h->token.schedules = h->token.created_by = "";
    h->token.name = text_place(&at, id);
    h->token.queues = text_place(&at, rec.queues);
    h->token.role = FSM_ROLE_WORKER;
    h->token.created_ms = rec.joined_ms;
    h->token.revoked_ms = rec.revoked_ms;
    h->generation = rec.generation;
    h->index = rec.index;
    free(bytesmap_del(&f->hosts, id));
    if (bytesmap_put(&f->hosts, slice_of_text(h->token.name), h) == 0)
        return 0;
    free(h);
    return -ENOMEM;
}

bool hosts_match(const struct fsm *f, struct slice key, struct slice value) {
    const struct fsm_host *h = fsm_host_find(f, record_key_name(key));
    struct record_host rec;

    return h && record_decode(&record_shape_host, value, &rec, NULL) == 0 && rec.index == h->index;
}

void hosts_free_all(struct fsm *f) {
    bytesmap_free_values(&f->hosts);
}

/* Deletes the oldest host that has no worker, unless its certificate would then gain permissions.
 * Returns 0, 1 if there is no such host, or a negative error. */
static int make_room(struct fsm *f) {
    const struct fsm_host *h, *oldest = NULL;
    uint8_t key[RECORD_KEY_BYTES_MAX];
    int r;

    for (size_t at = 0; (h = fsm_host_next(f, &at));)
        if ((!oldest || h->index < oldest->index) && !fsm_worker_find(f, h->token.name) &&
            (h->generation != 0 || (h->token.revoked_ms == 0 && h->token.queues[0] == '\0')))
            oldest = h;
    if (!oldest)
        return 1;
    r = store_remove(f, record_name_key(HOSTS_KEY, slice_of_text(oldest->token.name), key));
    if (r == 0)
        free(bytesmap_del(&f->hosts, slice_of_text(oldest->token.name)));
    return r;
}

static int put(struct fsm *f, struct slice id, const struct record_host *rec,
               struct fsm_result *res) {
    uint8_t key[RECORD_KEY_BYTES_MAX];
    struct overlay_entry *e = NULL;
    int r = is_well_formed(id, rec) ? 0 : 1;

    if (r == 0 && f->hosts.count >= FSM_HOSTS_MAX && !fsm_host_find(f, id))
        r = make_room(f);
    if (r > 0)
        refuse(res, "the host is invalid, or the limit of 20,000 hosts is reached");
    if (r == 0)
        r = store_open(f, record_name_key(HOSTS_KEY, id, key), &e);
    if (r == 0)
        r = store_put_flat(f, e, &record_shape_host, rec);
    f->output.access_changed = r == 0;
    return r == 0 ? hosts_load(f, record_name_key(HOSTS_KEY, id, key), overlay_value(e))
                  : MIN(r, 0);
}

/* ---- commands -------------------------------------------------------------------------------- */

int hosts_join(struct fsm *f, const struct apply *a, struct slice id, const char *queues,
               struct fsm_result *res) {
    const struct fsm_host *h = fsm_host_find(f, id);
    const struct fsm_worker *w = workers_find(f, id);
    const bool is_valid = h && h->token.revoked_ms == 0;
    const struct record_host rec = {.queues = slice_of_text(queues),
                                    .generation = h || queues[0] != '\0' ? a->index : 0,
                                    .index = a->index,
                                    .joined_ms = a->now_ms};

    if (is_valid ? !patterns_within(h->token.queues, queues)
                 : w && !patterns_within(w->queues, queues))
        return refuse(
            res,
            h && !is_valid
                ? "this worker id belongs to a revoked host with queues outside the scope of the "
                  "join token; ask an admin to run \"chronos worker forget\" for it, or for a "
                  "token with its former scope and then \"chronos worker limit\""
                : "a host outside the scope of the join token has this worker id; choose another "
                  "id, or ask an admin to revoke and forget that worker");
    res->version = is_valid ? h->generation : rec.generation;
    return is_valid ? 0 : put(f, id, &rec, res);
}

int apply_set_host(struct fsm *f, struct apply *a, const void *item, struct fsm_result *res) {
    const struct item_set_host *s = item;
    const struct fsm_host *h = fsm_host_find(f, s->worker_id);
    const struct fsm_worker *w = workers_find(f, s->worker_id);
    const bool is_revoked = h && h->token.revoked_ms != 0;
    const struct record_host rec = {.queues = s->revoke ? slice_of_text(h ? h->token.queues : "")
                                                        : s->queues,
                                    .generation = h ? h->generation : 0,
                                    .index = a->index,
                                    .joined_ms = h ? h->token.created_ms : 0,
                                    .revoked_ms = s->revoke ? MAX(a->now_ms, 1) : 0};
    int r;

    if (is_revoked && !s->revoke)
        return refuse(res, "the host is revoked; it must join again with a new join token");
    a->asked_before = is_revoked || (h && !s->revoke && slice_is(s->queues, h->token.queues));
    r = a->asked_before ? 0 : put(f, s->worker_id, &rec, res);
    if (r < 0 || !f->output.access_changed || !w || w->lost || w->tasks || !w->tells_gone)
        return r;
    /* The worker gets no further job until it has registered within its new scope. */
    return apply_lose_worker(
        f, a, &(struct item_lose){.worker_id = s->worker_id, .incarnation = w->incarnation}, res);
}
