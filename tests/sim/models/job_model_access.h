/* Job model: tokens, logins, joins and secrets. Part of job_model.h. */
#pragma once

#include "core/fsm/fsm.h"

#include "chronos/internal/v1/command.pb-c.h"

struct job_model;

#define JM_SECRETS 3
#define JM_SECRET_QUEUES_BYTES 48

struct jm_secret {
    uint64_t version; /* 0 if it does not exist */
    uint64_t key_id;
    uint64_t value; /* a hash */
    uint64_t maskable_since;
    bool is_short;
    char queues[JM_SECRET_QUEUES_BYTES];
};

#define JM_JOIN_USES_MAX 3
#define JM_HOSTS_MAX 8
#define JM_HOST_TEXT_BYTES 32

/* The certificate of a worker id. */
struct jm_host {
    char id[JM_HOST_TEXT_BYTES], queues[JM_HOST_TEXT_BYTES];
    bool revoked;
    unsigned revocations;
    uint64_t changed_index;
};

struct jm_join_token {
    uint64_t hash;
    uint64_t index;
    uint32_t kind, uses;
    int64_t ends_ms; /* less the steps of the clock */
    char queues[JM_HOST_TEXT_BYTES];
    struct {
        uint64_t key, node_id;
        const struct jm_host *host; /* NULL unless a worker has joined at feature level 6 */
        unsigned revocations;       /* of that host, at the time */
    } joined[JM_JOIN_USES_MAX];
    size_t joined_count;
};

struct jm_token {
    char id[16], name[16];
    int role;
    bool scoped, revoked;
    int64_t ends_ms;     /* as if the clock had never been set; 0 = never */
    uint64_t logged_out; /* bit N is the cookie that expires at time N */
};

#define JM_LOGIN_RULES 2
#define JM_SESSIONS 5

struct jm_login_rule {
    int role; /* 0 if the rule does not exist */
    bool no_tokens;
    int64_t ttl_ms;
    uint64_t index;
};

struct jm_session {
    bool exists;
    int person, rule, parent; /* parent is -1 for an original */
    unsigned matched;         /* a bit for each rule */
    uint64_t matched_index;
    int64_t login_ms, ends_ms;
};

/* ---- job_model_access.c -------------------- */

struct jm_result jm_set_access(struct job_model *m, const Chronos__Internal__V1__SetAccess *x);
/* job_model_logins.c */
struct jm_result jm_login_command(struct job_model *m, const Chronos__Internal__V1__LogCommand *c);
const char *jm_logins_differ(const struct job_model *m, const struct fsm *f);
/* What @f says otherwise, in words; NULL: nothing. */
const char *job_model_access_differs(const struct job_model *m, const struct fsm *f);

/* ---- job_model_joins.c -------------------- */

struct jm_host *jm_host_find(struct job_model *m, const char *id);
struct jm_result jm_join_command(struct job_model *m, const Chronos__Internal__V1__LogCommand *c);

/* ---- job_model_secrets.c -------------------- */

extern const char *const jm_secret_names[JM_SECRETS];

/* Returns jm_wants.secrets for @s. */
unsigned jm_secrets_of(const Chronos__V1__JobSpec *s);
/* Returns true if a job of the queue may use all secrets in @used. */
bool jm_secrets_allow(struct job_model *m, unsigned used, uint64_t queue_hash);
/* Returns the id of the data key of @sealed, or 0 if it is empty. */
uint64_t jm_key_id_of(ProtobufCBinaryData sealed);
/* Returns true if @sealed is empty, or if its data key exists. */
bool jm_can_store(const struct job_model *m, ProtobufCBinaryData sealed);
struct jm_result jm_set_secret(struct job_model *m, const Chronos__Internal__V1__SetSecret *x);
/* These return an enum fsm_code. */
int jm_set_secret_key(struct job_model *m, const Chronos__Internal__V1__SetSecretKey *x);
int jm_reseal(struct job_model *m, const Chronos__Internal__V1__ResealItem *x);
/* Returns a description of the first difference between the model and @f, or NULL. */
const char *job_model_secrets_differ(const struct job_model *m, const struct fsm *f);
