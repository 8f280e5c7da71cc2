/* Drain.
 *
 * The state records only which workers get no new jobs, and until when their running attempts
 * may continue. A worker's own drain and that of its node start and end independently. */
#include "core/fsm/cluster/cluster_shared.h"
#include "core/fsm/workers/workers_shared.h"

static void note_stop(struct fsm *f, const struct apply *a, bool was_on, bool on) {
    f->output.stop =
        (struct fsm_stop){.continues = was_on && on, .until_ms = was_on && !on ? a->now_ms : 0};
}

static int drain_node(struct fsm *f, struct apply *a, const struct item_drain *s, int64_t until_ms,
                      struct fsm_result *res) {
    struct fsm_node *n = nodes_find(f, s->node_id);
    int r;

    if (!n) {
        res->code = FSM_NOT_FOUND;
        return 0;
    }
    if (n->removed && s->on) {
        refuse(res, "the node was removed from the cluster");
        return 0;
    }
    note_stop(f, a, n->draining, s->on);
    if (n->draining == s->on && n->drain_until_ms == until_ms)
        return 0;
    n->draining = s->on;
    n->drain_until_ms = until_ms;
    r = workers_review_node(f, a, n);
    return r < 0 ? r : nodes_put(f, n);
}

static int drain_worker(struct fsm *f, struct apply *a, const struct item_drain *s,
                        int64_t until_ms, struct fsm_result *res) {
    struct fsm_worker *w = workers_find(f, s->worker_id);
    int r;

    if (!w) {
        res->code = FSM_NOT_FOUND;
        return 0;
    }
    note_stop(f, a, w->own_draining, s->on);
    if (w->own_draining == s->on && w->own_drain_until_ms == until_ms)
        return 0;
    w->own_draining = s->on;
    w->own_drain_until_ms = until_ms;
    r = workers_review_drain(f, a, w);
    return r < 0 ? r : workers_put_again(f, a, w);
}

int apply_drain(struct fsm *f, struct apply *a, const void *item, struct fsm_result *res) {
    const struct item_drain *s = item;
    const bool is_unlimited = s->timeout_ms == -1 && f->feature_level >= FSM_UNLIMITED_LEVEL;
    int64_t until_ms = 0;

    ASSERT(res->code == FSM_OK);
    if ((s->node_id == 0) == (s->worker_id.len == 0)) {
        refuse(res, "node_id, worker_id: exactly one of them must be given");
        return 0;
    }
    if (s->on && !is_unlimited && (s->timeout_ms < 0 || s->timeout_ms > FSM_DRAIN_TIMEOUT_MS_MAX)) {
        refuse(res, "timeout_ms: must be from 0 to 604800000 (7 days)");
        return 0;
    }
    if (s->on && is_unlimited)
        until_ms = FSM_DRAIN_FOREVER;
    else if (s->on)
        until_ms = a->now_ms <= INT64_MAX - s->timeout_ms ? a->now_ms + s->timeout_ms : INT64_MAX;
    if (s->node_id > 0)
        return drain_node(f, a, s, until_ms, res);
    return drain_worker(f, a, s, until_ms, res);
}
