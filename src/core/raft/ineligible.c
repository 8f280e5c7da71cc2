/* An ineligible node: one whose state machine is unusable, and which therefore must not lead.
 *
 * Its log and its votes are still valid, so it keeps voting and acknowledging entries. The rules
 * below only make it step down or stay silent, neither of which affects safety. */
#include "core/raft/raft_internal.h"

void raft_ineligible_set(struct raft *r, bool ineligible, uint64_t successor) {
    r->ineligible = ineligible;
    if (!ineligible || r->role == RAFT_FOLLOWER)
        return;
    if (r->role == RAFT_LEADER) {
        raft_transfer_abort(r);
        if (successor != 0)
            raft_transfer_start(r, successor);
    }
    if (r->transfer_to == 0)
        raft_become_follower(r, r->term, 0);
}

void raft_ineligible_timeout(struct raft *r) {
    ASSERT(r->role == RAFT_LEADER);
    if (r->ineligible && r->transfer_to == 0)
        raft_become_follower(r, r->term, 0);
}
