/* Raises an alarm while clients of this node use a token that expires soon. Thread: the loop. */
#pragma once

#include "core/node/replica.h"

struct fsm_token;

/* Records that a client has just used the valid token @t. */
void token_expiry_note(struct replica *r, const struct fsm_token *t);
