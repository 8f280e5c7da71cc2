/* Unique jobs: while one with a key has not ended, there is no second with it.
 *
 * Decided when the submit is applied, so it holds across a failover. Which keys are taken follows
 * from the jobs that have not ended. Thread: the loop. */
#include "core/fsm/fsm_internal.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

/* False: @spec names no key. */
static bool unique_of(struct slice spec, struct record_unique *ret) {
    struct record_lining s;
    size_t at;

    /* Specifications come from checked requests; one that cannot be read is not unique. */
    if (record_decode(&record_shape_lining, spec, &s, &at) < 0 || s.unique.len == 0 ||
        record_decode(&record_shape_unique, s.unique, ret, &at) < 0)
        return false;
    ret->key = text_cut(ret->key, FSM_UNIQUE_KEY_BYTES_MAX);
    return ret->key.len > 0;
}

struct fsm_job *unique_find(const struct fsm *f, struct slice spec, bool *ret_refuse) {
    struct record_unique u;

    if (f->unique.count == 0 || !unique_of(spec, &u))
        return NULL;
    *ret_refuse = u.on_conflict == (int32_t) CHRONOS__V1__UNIQUE_CONFLICT__UNIQUE_CONFLICT_REFUSE;
    return bytesmap_get(&f->unique, u.key);
}

int unique_take(struct fsm *f, struct fsm_job *j, struct slice spec) {
    struct record_unique u;
    int r;

    ASSERT(!j->unique);
    /* Taken already: only by a run of a schedule, for which the key says nothing. */
    if (!unique_of(spec, &u) || bytesmap_get(&f->unique, u.key))
        return 0;
    j->unique = queues_text(u.key);
    if (!j->unique)
        return -ENOMEM;
    r = bytesmap_put(&f->unique, slice_of(j->unique, u.key.len), j);
    if (r < 0) {
        free(j->unique);
        j->unique = NULL;
    }
    return r;
}

void unique_release(struct fsm *f, struct fsm_job *j) {
    void *was;

    if (!j->unique)
        return;
    was = bytesmap_del(&f->unique, slice_of(j->unique, strlen(j->unique)));
    ASSERT(was == j);
    free(j->unique);
    j->unique = NULL;
}
