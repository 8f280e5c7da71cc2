/* Tokens: who may come into a cluster, and what they may do there.
 *
 * What it is: facts that all nodes agree on, one record for each token, and whether tokens are
 * asked for at all. What it is not: a check of a call (server/api/access/access.h). Views are
 * borrowed until the next apply. Thread: the loop. */
#pragma once

#include "base/bytes.h"

#define FSM_TOKENS_MAX 1000 /* the one that was revoked first makes room for a new one */
#define FSM_TOKEN_ID_BYTES_MAX 16
#define FSM_TOKEN_NAME_BYTES_MAX 64
#define FSM_TOKEN_SCOPE_BYTES_MAX 4096 /* of all queues, and of all schedules */
#define FSM_TOKEN_SECRET_BYTES 32
#define FSM_TOKEN_TTL_MS_MAX (3650LL * 24 * 3600 * 1000)

struct fsm;

enum fsm_access {
    FSM_ACCESS_UNSAID, /* as FSM_ACCESS_OPEN, but nobody has said so */
    FSM_ACCESS_OPEN,   /* anybody may do everything */
    FSM_ACCESS_TOKENS, /* only who shows a token */
};

/* The numbers are those of chronos.v1.Role. */
enum fsm_role {
    FSM_ROLE_VIEWER = 1,
    FSM_ROLE_SUBMITTER,
    FSM_ROLE_OPERATOR,
    FSM_ROLE_ADMIN,
    FSM_ROLE_WORKER,
};

struct fsm_token {
    const char *id, *name;
    enum fsm_role role;
    uint32_t rights;                        /* bits, 1 << chronos.v1.ExtraRight */
    const char *queues, *schedules;         /* words with a space between them; "" = any */
    uint8_t secret[FSM_TOKEN_SECRET_BYTES]; /* SHA-256 of it */
    const char *created_by;
    int64_t created_ms;
    int64_t expires_ms;     /* less the sum of clock steps; 0 = never */
    int64_t revoked_ms;     /* 0 = it is not */
    struct fsm_token *next; /* all, by id */
};

enum fsm_access fsm_access(const struct fsm *f);
const struct fsm_token *fsm_token_first(const struct fsm *f);                 /* then ->next */
const struct fsm_token *fsm_token_find(const struct fsm *f, struct slice id); /* NULL: none */
/* Neither revoked nor expired at @now_ms. */
bool fsm_token_good(const struct fsm *f, const struct fsm_token *t, int64_t now_ms);
