/* Listings that are under way: a ring, one slice of the first one per loop turn, so that a filter
 * that matches little never holds up heartbeats. Thread: the loop's. */
#include "server/api/api_impl.h"
#include "base/chain.h"

/* Returns the scan to run now, or NULL if all wait for the store. One that waits goes first: the
 * store is ready only for a moment, and the replica forgets a scan that does not keep asking. */
static struct api_scan *next_scan(struct api *a) {
    struct api_scan *waiting = NULL, *ready = NULL;

    for (struct api_scan *s = a->scans; s && !(waiting && ready); s = s->next) {
        if (s->awaits_store && !waiting)
            waiting = s;
        if (!s->awaits_store && !ready)
            ready = s;
    }
    return waiting && replica_poll_scan(a->replica) ? waiting : ready;
}

static void on_idle(uv_idle_t *idle) {
    struct api *a = idle->data;
    struct api_scan *s = next_scan(a);

    if (!s)
        return;
    scan_remove(a, s);
    share_enter(a->o.shares, SHARE_LONG_CALLS);
    s->slice(s);
    share_enter(a->o.shares, SHARE_OTHER);
}

void scan_queue(struct api *a, struct api_scan *s) {
    ASSERT(!s->queued);
    CHAIN_SINGLE_APPEND(a->scans, s);
    s->queued = true;
    (void) uv_idle_start(&a->scan, on_idle);
}

bool scan_await_store(struct api *a, struct api_scan *s) {
    if (replica_can_scan(a->replica))
        return false;
    scan_queue(a, s);
    s->awaits_store = true;
    return true;
}

void scan_remove(struct api *a, struct api_scan *s) {
    CHAIN_SINGLE_REMOVE(a->scans, s);
    s->next = NULL;
    s->queued = s->awaits_store = false;
    if (!a->scans)
        (void) uv_idle_stop(&a->scan);
}
