/* See local_record.h. */
#include "core/node/local_record.h"

#include "core/fsm/fsm.h"

#include "chronos/internal/v1/command.pb-c.h"

#include <errno.h>
#include <stdlib.h>

#define RECORD_BYTES_MAX 512

static const uint8_t key[] = {FSM_LOCAL_KEY};

Chronos__Internal__V1__RepairRecord *repair_encode(const struct repair *repair,
                                                   Chronos__Internal__V1__RepairRecord *out) {
    if (repair->count == 0)
        return NULL;
    chronos__internal__v1__repair_record__init(out);
    out->count = repair->count;
    out->index = repair->index;
    out->source_id = repair->source_id;
    out->at_ms = repair->at_ms;
    out->copy_saved = repair->copy_saved;
    return out;
}

struct repair repair_decode(const Chronos__Internal__V1__RepairRecord *m) {
    if (!m)
        return (struct repair){0};
    return (struct repair){.count = m->count,
                           .index = m->index,
                           .source_id = m->source_id,
                           .at_ms = m->at_ms,
                           .copy_saved = m->copy_saved};
}

static int decode(const Chronos__Internal__V1__LocalRecord *m, struct local_record *ret) {
    const Chronos__Internal__V1__QuarantineRecord *q = m->quarantine;

    if (q && q->n_majority > RAFT_NODES_MAX)
        return ERR_CORRUPT;
    *ret = (struct local_record){.installed_index = m->installed_index,
                                 .installed_term = m->installed_term,
                                 .repair = repair_decode(m->repair)};
    if (!q)
        return 0;
    ret->quarantine = (struct quarantine){.index = q->index,
                                          .majority_count = q->n_majority,
                                          .copy_finished = q->copy_finished,
                                          .copy_saved = q->copy_saved};
    for (size_t i = 0; i < q->n_majority; i++)
        ret->quarantine.majority[i] = q->majority[i];
    return 0;
}

/* protobuf-c returns NULL both for malformed input and for a failed allocation. */
static void *checked_alloc(void *ctx, size_t bytes) {
    void *p = malloc(bytes);

    if (!p)
        *(int *) ctx = -ENOMEM;
    return p;
}

static void checked_free(void *ctx, void *p) {
    (void) ctx;
    free(p);
}

int local_record_read(struct kv *kv, struct local_record *ret) {
    int failure = ERR_CORRUPT;
    ProtobufCAllocator allocator = {checked_alloc, checked_free, &failure};
    Chronos__Internal__V1__LocalRecord *m = NULL;
    _cleanup_(buf_done) struct buf value = {.max = RECORD_BYTES_MAX};
    int rc;

    rc = kv->ops->get(kv, slice_of(key, sizeof(key)), &value);
    if (rc >= 0) { /* a missing record decodes like an empty one */
        m = chronos__internal__v1__local_record__unpack(&allocator, value.len, value.data);
        rc = m ? decode(m, ret) : failure;
    }
    if (m)
        chronos__internal__v1__local_record__free_unpacked(m, &allocator);
    return rc;
}

int local_record_write(struct kv *kv, int (*put)(struct kv *, const struct kv_op *, size_t),
                       const struct local_record *rec) {
    Chronos__Internal__V1__LocalRecord m = CHRONOS__INTERNAL__V1__LOCAL_RECORD__INIT;
    Chronos__Internal__V1__QuarantineRecord q = CHRONOS__INTERNAL__V1__QUARANTINE_RECORD__INIT;
    Chronos__Internal__V1__RepairRecord repair;
    struct quarantine quarantine = rec->quarantine;
    struct kv_op op = {.key = slice_of(key, sizeof(key))};
    uint8_t packed[RECORD_BYTES_MAX];

    q.index = quarantine.index;
    q.majority = quarantine.majority;
    q.n_majority = quarantine.majority_count;
    q.copy_finished = quarantine.copy_finished;
    q.copy_saved = quarantine.copy_saved;
    m.installed_index = rec->installed_index;
    m.installed_term = rec->installed_term;
    m.quarantine = quarantine.index != 0 ? &q : NULL;
    m.repair = repair_encode(&rec->repair, &repair);
    ASSERT(chronos__internal__v1__local_record__get_packed_size(&m) <= sizeof(packed));
    op.value = slice_of(packed, chronos__internal__v1__local_record__pack(&m, packed));
    return put(kv, &op, 1);
}
