#include "common/client/retry.h"

static bool may_go_on(const struct retry *r, const struct retry_answer *a, size_t nodes) {
    switch (a->next) {
    case CALL_SAME_NODE:
    case CALL_NEXT_NODE:
        return true;
    case CALL_ONCE_AROUND:
        return r->attempts < nodes;
    case CALL_GIVE_UP:
        break;
    }
    return false;
}

bool retry_next(struct retry *r, struct mono now, const struct retry_answer *a, size_t nodes,
                uint64_t *ret_delay_ms) {
    uint64_t delay = 0, least = 0, step = RETRY_BASE_MS;
    uint32_t round;

    ASSERT(nodes >= 1);
    r->attempts++;
    if (!may_go_on(r, a, nodes) || mono_reached(now, r->deadline))
        return false;
    round = r->attempts / (uint32_t) nodes;
    if (r->attempts % nodes == 0) {
        for (uint32_t i = 1; i < round && step < RETRY_CAP_MS; i++)
            step *= 2;
        step = MIN(step, (uint64_t) RETRY_CAP_MS);
        /* Randomize half of the delay, so that clients that failed together do not all retry at the
         * same time. */
        delay = step / 2 + rng_below(&r->rng, step / 2 + 1);
    }
    /* The retry delay in a response applies only to the node that sent it. Ignore it if the next
     * try goes to a node that has not been asked in this round. */
    if (a->next == CALL_SAME_NODE || r->attempts % nodes == 0)
        delay = MAX(delay, a->retry_after_ms);
    /* Do not start a try that has too little time left for a response. It would time out, and
     * "outcome unknown" would replace the definite error that a node has already returned. */
    if (a->was_slow || delay > 0)
        least = RETRY_LEAST_MS;
    if (mono_reached(mono_add_ms(now, delay + least), r->deadline))
        return false;
    *ret_delay_ms = delay;
    return true;
}
