/* Listings that are under way: a ring, one slice of the first one per loop turn, so that a filter
 * that matches little never holds up heartbeats. Thread: the loop's. */
#include "server/api/api_impl.h"
#include "base/chain.h"

static void on_idle(uv_idle_t *idle) {
    struct api *a = idle->data;
    struct api_scan *s = a->scans;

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

void scan_remove(struct api *a, struct api_scan *s) {
    CHAIN_SINGLE_REMOVE(a->scans, s);
    s->next = NULL;
    s->queued = false;
    if (!a->scans)
        (void) uv_idle_stop(&a->scan);
}
