/* ForgetWorkers: deletes the records of lost workers that are not expected to return. If one does
 * return, it registers like a new worker. A worker that still has jobs is kept, because the outcome
 * of those jobs depends on it. If a pending job may run only on a deleted worker, the job fails. */
#include "core/fsm/jobs/jobs_shared.h"
#include "core/fsm/store.h"
#include "core/fsm/workers/workers_internal.h"

int apply_forget_workers(struct fsm *f, struct apply *a, const void *item, struct fsm_result *res) {
    const struct item_forget *s = item;
    struct fsm_worker *w = workers_find(f, s->worker_id);
    struct overlay_entry *e;
    int r;

    if (!w) {
        res->code = FSM_NOT_FOUND;
        return 0;
    }
    if (!w->lost)
        return refuse(
            res, STORED_TEXT(f, "the worker is in touch with the cluster, or was until just now",
                             "the worker is connected, or was until a moment ago"));
    if (w->running > 0)
        return refuse(
            res, STORED_TEXT(f,
                             "the worker still has jobs; if nothing runs there any more, say so "
                             "first (declare-lost)",
                             "the worker still has jobs; if they are no longer running, run "
                             "\"chronos worker declare-lost\" first"));
    r = jobs_fail_pinned(f, a, w, "forgotten", res);
    if (r < 0 || res->code == FSM_PARTIAL)
        return r;
    r = workers_open_record(f, s->worker_id, &e);
    if (r < 0)
        return r;
    store_delete(f, e);
    workers_remove(f, w);
    f->output.workers_changed = true;
    return 0;
}
