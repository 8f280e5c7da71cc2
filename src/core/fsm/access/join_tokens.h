/* Join tokens: docs/internals/adr/0037-automatic-certificates.md */
#pragma once

#include "base/arena.h"

struct fsm;

#define FSM_JOIN_HASH_BYTES 32
#define FSM_JOIN_KEY_BYTES 16
#define FSM_JOIN_TOKENS_MAX 32
#define FSM_JOIN_USES_MAX 50
#define FSM_JOIN_TTL_MS_MAX (7LL * 24 * 3600 * 1000)
enum fsm_join_kind { FSM_JOIN_NODE = 1, FSM_JOIN_WORKER = 2 };

/* A machine that wants to come in; see UseJoinToken. */
struct fsm_join {
    const uint8_t *hash; /* FSM_JOIN_HASH_BYTES */
    enum fsm_join_kind kind;
    const uint8_t *key; /* FSM_JOIN_KEY_BYTES; NULL: not known yet */
};
/* Whether UseJoinToken would let @j in, so that who is refused is not in the log. The time that it
 * takes tells nothing of the tokens there are. 0: *ret_why = NULL, or why not; FSM_READ_NOT_FOUND:
 * there is no such token; errors as of fsm_read_job. */
int fsm_check_join(struct fsm *f, const struct fsm_join *j, int64_t now_ms, struct arena *arena,
                   const char **ret_why) _must_check_;
