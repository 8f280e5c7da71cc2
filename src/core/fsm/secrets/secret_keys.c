/* SetSecretKey and Reseal: the data keys and their rotation.
 *
 * A rotation adds a key, which becomes the current one. The leader then reseals the values, and
 * finally removes the earlier keys. A key is never removed while a value is sealed with it, and a
 * value whose key has been removed is never stored. Thread: the loop. */
#include "core/fsm/secrets/secrets_internal.h"

#include "core/fsm/notify/notify_shared.h"
#include "core/fsm/store.h"

#include <errno.h>
#include <stdlib.h>

#define KEY_BYTES 9

/* ---- views ----------------------------------------------------------------------------------- */

const struct fsm_secret_key *fsm_secret_key_current(const struct fsm *f) {
    return f->secrets.key;
}

const struct fsm_secret_key *fsm_secret_key_find(const struct fsm *f, uint64_t id) {
    const struct fsm_secret_key *k = f->secrets.key;

    while (k && k->id != id)
        k = k->earlier;
    return k;
}

int fsm_secret_key_is_used(struct fsm *f, uint64_t id) {
    for (const struct fsm_secret *s = f->secrets.first; s; s = s->next)
        if (s->key_id == id)
            return 1;
    return notifiers_use_key(f, id);
}

bool secrets_accept_sealed(const struct fsm *f, struct slice sealed, struct fsm_result *res) {
    if (sealed.len > FSM_SEALED_BYTES_MAX)
        refuse(res, "the value is too large");
    else if (sealed.len > 0 && !fsm_secret_key_find(f, fsm_sealed_key_id(sealed)))
        refuse(res, "the data key was rotated during the call; repeat the call");
    return res->code == FSM_OK;
}

/* ---- records --------------------------------------------------------------------------------- */

static bool record_ok(const struct record_secret_key *rec) {
    return rec->id != 0 && rec->material.len > 0 &&
           rec->material.len <= FSM_SECRET_MATERIAL_BYTES_MAX;
}

static int remember(struct fsm *f, const struct record_secret_key *rec) {
    struct fsm_secret_key *k = malloc(sizeof(*k));

    if (!k)
        return -ENOMEM;
    *k = (struct fsm_secret_key){.id = rec->id,
                                 .wrapped_by = rec->wrapped_by,
                                 .index = rec->index,
                                 .created_at_ms = rec->created_at_ms,
                                 .material_bytes = rec->material.len,
                                 .earlier = f->secrets.key};
    memcpy(k->material, rec->material.data, rec->material.len);
    f->secrets.key = k;
    f->secrets.keys_count++;
    return 0;
}

static void forget(struct fsm *f, struct fsm_secret_key **at) {
    struct fsm_secret_key *k = *at;

    *at = k->earlier;
    f->secrets.keys_count--;
    free(k);
}

void secret_keys_free_all(struct fsm *f) {
    while (f->secrets.key)
        forget(f, &f->secrets.key);
}

int secret_keys_load(struct fsm *f, struct slice key, struct slice value) {
    struct record_secret_key rec;

    if (key.len != KEY_BYTES || record_decode(&record_shape_secret_key, value, &rec, NULL) < 0 ||
        !record_ok(&rec) || rec.index != get_be64(key.data + 1) || fsm_secret_key_find(f, rec.id) ||
        f->secrets.keys_count >= FSM_SECRET_KEYS_MAX)
        return ERR_CORRUPT;
    return remember(f, &rec);
}

bool secret_keys_match(const struct fsm *f, _unused_ struct slice key, struct slice value) {
    const struct fsm_secret_key *k;
    struct record_secret_key rec;

    if (record_decode(&record_shape_secret_key, value, &rec, NULL) < 0)
        return false;
    k = fsm_secret_key_find(f, rec.id);
    return k && k->wrapped_by == rec.wrapped_by && k->index == rec.index &&
           k->created_at_ms == rec.created_at_ms && (!k->earlier || k->earlier->index < k->index) &&
           slice_equal(rec.material, slice_of(k->material, k->material_bytes));
}

/* ---- commands -------------------------------------------------------------------------------- */

static int add(struct fsm *f, const struct record_secret_key *rec) {
    uint8_t key[KEY_BYTES];
    struct overlay_entry *e;
    int r = remember(f, rec);

    if (r == 0)
        r = store_create(f, record_number_key(SECRET_KEYS_KEY, rec->index, key), &e);
    return r != 0 ? r : store_put_flat(f, e, &record_shape_secret_key, rec);
}

static int retire(struct fsm *f) {
    if (!f->secrets.key)
        return 0;
    for (struct fsm_secret_key **at = &f->secrets.key->earlier; *at;) {
        uint8_t key[KEY_BYTES];
        int r = fsm_secret_key_is_used(f, (*at)->id);

        if (r > 0) {
            at = &(*at)->earlier;
            continue;
        }
        if (r == 0)
            r = store_remove(f, record_number_key(SECRET_KEYS_KEY, (*at)->index, key));
        if (r != 0)
            return r;
        forget(f, at);
    }
    return 0;
}

int apply_set_secret_key(struct fsm *f, struct apply *a, const void *item, struct fsm_result *res) {
    const struct item_set_secret_key *s = item;
    const struct record_secret_key rec = {.id = s->id,
                                          .material = s->material,
                                          .wrapped_by = s->wrapped_by,
                                          .index = a->index,
                                          .created_at_ms = a->now_ms};

    if (f->feature_level >= FSM_SECRETS_LEVEL && s->action == FSM_SECRET_KEY_RETIRE)
        return retire(f);
    if (f->feature_level < FSM_SECRETS_LEVEL || !record_ok(&rec) ||
        (s->action != FSM_SECRET_KEY_FIRST && s->action != FSM_SECRET_KEY_ROTATE))
        return refuse(res, "the data key is invalid");
    /* The first key is a side effect of another call, which has its own audit record. */
    a->asked_before = s->action == FSM_SECRET_KEY_FIRST || fsm_secret_key_find(f, s->id);
    if (a->asked_before && f->secrets.key)
        return 0;
    if (f->secrets.keys_count < FSM_SECRET_KEYS_MAX)
        return add(f, &rec);
    return refuse(res,
                  "8 data keys are still in use; wait for the last rotation to finish, and set or "
                  "delete the secrets and notifiers that cannot be decrypted");
}

int apply_reseal(struct fsm *f, struct apply *a, const void *item, struct fsm_result *res) {
    const struct item_reseal *s = item;
    const struct fsm_secret *secret = fsm_secret_find(f, s->name);
    struct record_secret rec;
    int r;

    if (s->sealed.len == 0)
        refuse(res, "the value is missing");
    if (res->code != FSM_OK || !secrets_accept_sealed(f, s->sealed, res))
        return 0;
    if (s->notifier)
        return notifiers_reseal(f, a, s, res);
    if (!secret || secret->version != s->version) {
        res->code = FSM_STALE;
        return 0;
    }
    r = secrets_read(f, secret, &rec);
    if (r < 0)
        return r;
    rec.sealed = s->sealed;
    return secrets_put(f, s->name, &rec);
}
