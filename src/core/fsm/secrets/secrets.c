/* Maintains the secrets: their records, and a list in memory that omits the values. Thread: the
 * loop. */
#include "core/fsm/secrets/secrets_internal.h"

#include "base/chain.h"
#include "base/crc32c.h"
#include "base/env.h"
#include "base/patterns.h"
#include "core/fsm/store.h"
#include "lib/secrets/secret_uses.h"

#include <errno.h>
#include <stdlib.h>

/* The arguments for printing a name with "%.*s". */
#define SHOWN(s) (int) MIN((s).len, 128UL), (const char *) (s).data

/* ---- views ----------------------------------------------------------------------------------- */

const struct fsm_secret *fsm_secret_first(const struct fsm *f) {
    return f->secrets.first;
}

const struct fsm_secret *fsm_secret_find(const struct fsm *f, struct slice name) {
    return bytesmap_get(&f->secrets.by_name, name);
}

bool fsm_secret_is_usable(const struct fsm *f, struct slice name, struct slice queue,
                          struct errtext *ret_why) {
    const struct fsm_secret *s = fsm_secret_find(f, name);

    if (s && patterns_have(s->queues, queue))
        return true;
    return errtext_fail(ret_why, false,
                        "the secret %.*s does not exist or is not available to the queue %.*s; see "
                        "\"chronos secret list\" and \"chronos secret set --help\"",
                        SHOWN(name), SHOWN(queue));
}

int secrets_read(struct fsm *f, const struct fsm_secret *s, struct record_secret *ret) {
    uint8_t key[RECORD_KEY_BYTES_MAX];

    return store_read_existing(f, record_name_key(SECRETS_KEY, slice_of_text(s->name), key),
                               &record_shape_secret, ret);
}

int fsm_read_secret(struct fsm *f, const struct fsm_secret *s, struct arena *arena,
                    struct slice *ret_sealed) {
    struct record_secret rec;
    const void *copy;
    int r = secrets_read(f, s, &rec);

    if (r < 0)
        return r;
    copy = arena_memdup(arena, rec.sealed.data, rec.sealed.len);
    if (!copy)
        return -ENOMEM;
    *ret_sealed = slice_of(copy, rec.sealed.len);
    return 0;
}

/* ---- uses ------------------------------------------------------------------------------------ */

int secrets_check_job(struct fsm *f, struct slice spec, struct slice queue,
                      struct fsm_result *res) {
    struct secret_uses uses = secret_uses_of(spec);
    struct errtext why;
    struct slice name;

    while (f->feature_level >= FSM_SECRETS_LEVEL && secret_uses_next(&uses, &name)) {
        const char *reason;

        if (fsm_secret_is_usable(f, name, queue, &why))
            continue;
        reason = arena_strdup(&f->arena, why.s);
        if (!reason)
            return -ENOMEM;
        refuse(res, reason);
        break;
    }
    return 0;
}

uint32_t secrets_filter_bits(struct slice name) {
    uint32_t hash = crc32c(name.data, name.len);

    return 1U << (hash & 31) | 1U << (hash >> 5 & 31) | 1U << (hash >> 10 & 31);
}

static uint32_t filter_of_job(struct slice spec) {
    struct secret_uses uses = secret_uses_of(spec);
    uint32_t filter = 0;
    struct slice name;

    while (secret_uses_next(&uses, &name))
        filter |= secrets_filter_bits(name);
    return filter;
}

uint32_t secrets_filter_of(const struct record_schedule *rec) {
    struct wire_reader fields = wire_reader_of(rec->spec);
    uint32_t filter = filter_of_job(rec->job);
    struct record_step step;

    while (rec->workflow && record_next_step(&fields, &step, NULL) == 0)
        filter |= filter_of_job(step.job);
    return filter;
}

/* ---- memory ---------------------------------------------------------------------------------- */

bool secrets_record_ok(struct slice name, const struct record_secret *rec) {
    return text_fits(name, 1, FSM_SECRET_NAME_BYTES_MAX) &&
           text_fits(rec->queues, 1, FSM_SECRET_QUEUES_BYTES_MAX) &&
           text_fits(rec->updated_by, 0, FSM_AUDIT_NAME_BYTES_MAX) &&
           fsm_sealed_key_id(rec->sealed) != 0 && rec->sealed.len <= FSM_SEALED_BYTES_MAX;
}

static void forget(struct fsm *f, struct slice name) {
    struct fsm_secret *s = bytesmap_del(&f->secrets.by_name, name);

    if (!s)
        return;
    CHAIN_SINGLE_REMOVE(f->secrets.first, s);
    free(s);
}

/* Adds the secret to memory, replacing any secret with the same name. Returns 0 or -ENOMEM. */
static int remember(struct fsm *f, struct slice name, const struct record_secret *rec) {
    struct fsm_secret *s =
        calloc(1, sizeof(*s) + name.len + rec->queues.len + rec->updated_by.len + 3);
    struct fsm_secret **at = &f->secrets.first;
    char *texts;

    if (!s)
        return -ENOMEM;
    texts = (char *) (s + 1);
    s->name = text_place(&texts, name);
    s->queues = text_place(&texts, rec->queues);
    s->updated_by = text_place(&texts, rec->updated_by);
    s->key_id = fsm_sealed_key_id(rec->sealed);
    s->version = rec->version;
    s->maskable_since = rec->maskable_since;
    s->is_short = rec->sealed.len < FSM_SEALED_ID_BYTES + ENV_SEAL_BYTES + SECRET_MASKED_BYTES_MIN;
    s->created_at_ms = rec->created_at_ms;
    s->updated_at_ms = rec->updated_at_ms;
    forget(f, name);
    if (bytesmap_put(&f->secrets.by_name, slice_of_text(s->name), s) < 0) {
        free(s);
        return -ENOMEM;
    }
    while (*at && strcmp((*at)->name, s->name) < 0)
        at = &(*at)->next;
    s->next = *at;
    *at = s;
    return 0;
}

void secrets_free_all(struct fsm *f) {
    while (f->secrets.first)
        forget(f, slice_of_text(f->secrets.first->name));
    bytesmap_done(&f->secrets.by_name);
    secret_keys_free_all(f);
}

/* ---- records --------------------------------------------------------------------------------- */

int secrets_put(struct fsm *f, struct slice name, const struct record_secret *rec) {
    uint8_t key[RECORD_KEY_BYTES_MAX];
    struct overlay_entry *e;
    /* Use @rec first, because it may point into memory that the store calls overwrite. */
    int r = record_encode(&record_shape_secret, rec, &f->encode);

    ASSERT(secrets_record_ok(name, rec));
    if (r == 0)
        r = remember(f, name, rec);
    if (r == 0)
        r = store_open(f, record_name_key(SECRETS_KEY, name, key), &e);
    return r != 0 ? r : store_put(f, e, slice_of(f->encode.data, f->encode.len));
}

int secrets_delete(struct fsm *f, struct slice name) {
    uint8_t key[RECORD_KEY_BYTES_MAX];
    int r = store_remove(f, record_name_key(SECRETS_KEY, name, key));

    if (r == 0)
        forget(f, name);
    return r;
}

static bool decode(const struct fsm *f, struct slice name, struct slice value,
                   struct record_secret *ret) {
    return record_decode(&record_shape_secret, value, ret, NULL) == 0 &&
           secrets_record_ok(name, ret) && fsm_secret_key_find(f, fsm_sealed_key_id(ret->sealed));
}

int secrets_load(struct fsm *f, struct slice key, struct slice value) {
    const struct slice name = record_key_name(key);
    struct record_secret rec;

    return decode(f, name, value, &rec) ? remember(f, name, &rec) : ERR_CORRUPT;
}

bool secrets_match(const struct fsm *f, struct slice key, struct slice value) {
    const struct slice name = record_key_name(key);
    const struct fsm_secret *s = fsm_secret_find(f, name);
    struct record_secret rec;

    return s && decode(f, name, value, &rec) && slice_is(rec.queues, s->queues) &&
           slice_is(rec.updated_by, s->updated_by) && s->key_id == fsm_sealed_key_id(rec.sealed) &&
           s->version == rec.version && s->created_at_ms == rec.created_at_ms &&
           s->updated_at_ms == rec.updated_at_ms && s->maskable_since == rec.maskable_since;
}
