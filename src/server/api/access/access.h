/* Who calls, and what they may do.
 *
 * What it is: the check of each call, between the transport and its handler (api_call.c). In an
 * open cluster it says yes to everything. In one that asks for tokens the row of the method says
 * which role it takes and how its request names what belongs to a queue or schedule; both are
 * refused unless allowed. A node knows tokens by the replicated state, so it takes none when that
 * may be old: it must have been as new as the leader's a moment ago, or is asked for before the
 * call goes on. What it is not: the state of the tokens (core/fsm/access/tokens.h). Private to
 * api/. Thread: the loop's. */
#pragma once

#include "server/api/api_methods.h"
#include "core/fsm/access/tokens.h"

#include "chronos/v1/access_service.pb-c.h"
#include "chronos/v1/job.pb-c.h"

struct api;
struct arena;
struct http_answer;
struct page;
struct page_call;

/* All strings are borrowed until the handler, or what it has the replica call back, returns. */
struct api_caller {
    const char *name;     /* of the token; "" when the cluster is open */
    const char *token_id; /* the same */
    const char *address;  /* "ipv4:127.0.0.1:5012"; "" when the client has gone */
};

struct api_caller api_caller(const struct api_call *call);

/* ---- the check (access.c) -------------------------------------------------------------------- */

struct access;

/* NULL without memory. */
struct access *access_new(void) _must_check_;
struct access *access_free(struct access *x); /* NULL allowed; returns NULL */

/* Whether it may call its method at all. */
enum access_verdict access_check(struct api_call *call);
/* The same for a page, which is for reading. ACCESS_YES: @p->token is set. ACCESS_NO: @a says why.
 * ACCESS_ASK comes only with PAGE_STATE_LOCAL. */
enum access_verdict access_check_page(struct page_call *p, const struct page *page,
                                      struct http_answer *a);
/* It showed a secret that is none, in whatever form. True: its address has done so too often, and
 * the call was told to wait; false: it is to be refused in the caller's own words. */
bool access_is_guessing(struct api_call *call);
/* The state here is known to have been as new as the leader's at @since. */
void access_confirm(struct api *a, struct mono since);
/* End streams whose callers may not be here any more. */
void access_tick(struct api *a, struct mono now);

/* ---- for handlers that show what belongs to several (access_scope.c) ------------------------- */

/* The caller's, valid until the next apply. NULL: it may see and do everything. */
const struct fsm_token *access_token(const struct api_call *call);
/* For some queues or schedules only. */
bool access_is_scoped(const struct fsm_token *t);
bool access_sees_queue(const struct fsm_token *t, const char *queue);
bool access_sees_job(const struct fsm_token *t, const struct record_job *rec);
bool access_sees_schedule(const struct fsm_token *t, const char *name, const char *queue);
/* The same of a job of which only the number is known; false also when it cannot be read. */
bool access_sees_number(struct api *a, const struct fsm_token *t, uint64_t seq);
/* The same for a schedule of which only the name is known. */
bool access_sees_name(struct api *a, const struct fsm_token *t, const char *schedule);
/* Values of environment variables, in @spec, which is encoded and stays as it is where they may be
 * seen; else it is another one in @arena. 0, ERR_CORRUPT, -ENOMEM. */
int access_hide_values(const struct fsm_token *t, struct slice *spec,
                       struct arena *arena) _must_check_;
void access_hide_spec(const struct fsm_token *t, Chronos__V1__JobSpec *spec);
bool access_has_right(const struct fsm_token *t, Chronos__V1__ExtraRight right);
/* A caller may retry a job that it could have submitted or triggered itself. Returns 1 if so, 0
 * with the reason, or -ENOMEM. */
struct record_job;
int access_may_retry(struct api_call *call, const struct record_job *rec, struct arena *arena,
                     struct errtext *ret_why) _must_check_;
