/* See level_6_workflows.h.
 *
 * The record "W" + schedule number has the last revision of a workflow at level 6. It is written
 * once and is never deleted, because runs can outlast their schedule. Thread: the loop. */
#include "core/fsm/workflows/level_6_workflows.h"

#include "base/codec.h"
#include "core/fsm/store.h"
#include "core/fsm/workflows/workflows_shared.h"

#define DEFINITION_LEVEL 6 /* the level of release 0.6.0 */
#define RECORDS_LEVEL 8    /* the first level that has the records */
#define REVISION_BYTES 8

static int record_revision(struct fsm *f, uint64_t seq) {
    uint8_t key[RECORD_SCHEDULE_KEY_BYTES], value[REVISION_BYTES];
    struct record_schedule rec;
    struct overlay_entry *e;
    int r = store_read_existing(f, record_schedule_key(seq, key), &record_shape_schedule, &rec);

    if (r < 0)
        return r;
    put_be64(value, fsm_revision(f, rec.earlier_revisions));
    r = store_create(f, record_number_key(LEVEL_6_WORKFLOWS_KEY, seq, key), &e);
    return r < 0 ? r : store_put(f, e, slice_of(value, sizeof(value)));
}

int level_6_workflows_record(struct fsm *f, uint32_t level) {
    int r = 0;

    ASSERT(level > f->feature_level); /* so each record is written only once */
    if (f->feature_level != DEFINITION_LEVEL || level < RECORDS_LEVEL)
        return 0;
    for (const struct fsm_schedule *s = fsm_schedule_first(f); r == 0 && s; s = s->next)
        if (s->workflow)
            r = record_revision(f, s->seq);
    return r;
}
