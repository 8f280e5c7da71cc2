/* Authentication and authorization of API calls.
 *
 * Every call is checked between the transport and its handler (api_call.c). If authentication is
 * off, only the caller's Unix user is checked. Otherwise the method's row in the method table
 * specifies the required role, and a scope function that checks the queues and schedules that the
 * request refers to. Access is denied by default.
 *
 * Tokens are part of the replicated state (core/fsm/access/tokens.h). A node accepts a token only
 * if its state was recently confirmed to be as new as the leader's. Otherwise the call waits for a
 * read barrier first.
 *
 * Private to api/. Thread: the event loop. */
#pragma once

#include "server/api/api_methods.h"
#include "core/fsm/access/tokens.h"

#include "chronos/internal/v1/schedule.pb-c.h"
#include "chronos/v1/access_service.pb-c.h"
#include "chronos/v1/job.pb-c.h"

struct api;
struct arena;
struct http_answer;
struct page;
struct page_call;

/* The identity of a caller. The strings are borrowed until the current handler or replica callback
 * returns. */
struct api_caller {
    const char *name;     /* the token's name; "" if authentication is off */
    const char *token_id; /* "" if authentication is off */
    const char *address;  /* "ipv4:127.0.0.1:5012"; "" if the client has disconnected */
};

struct api_caller api_caller(const struct api_call *call);
/* Returns Caller.person for the call, which is 0 if authentication is off. */
uint64_t api_caller_person(const struct api_call *call);

/* ---- access checks (access.c) ---------------------------------------------------------------- */

struct access;

/* Returns NULL if out of memory. */
struct access *access_new(void) _must_check_;
struct access *access_free(struct access *x); /* NULL allowed; returns NULL */

/* Authenticates @call and checks that its role permits the method. */
enum access_verdict access_check(struct api_call *call);
/* Authenticates and authorizes a request for an HTTP page (pages.h). On ACCESS_YES, @p->token is
 * set. On ACCESS_NO, @a contains the error response. ACCESS_ASK is returned only if @p->state is
 * PAGE_STATE_LOCAL. */
enum access_verdict access_check_page(struct page_call *p, const struct page *page,
                                      struct http_answer *a);
/* Writes a browser session for @token to @out, which must hold TOKEN_SESSION_TEXT_BYTES. Returns 0
 * or a negative error. */
int access_make_session(struct api *a, const char *token, char *out) _must_check_;
/* Records that @call presented an invalid secret of any kind. Returns true if its address is
 * throttled, in which case the call has been failed. Otherwise the caller must reject the call. */
bool access_is_throttled(struct api_call *call);
/* Records that the local state was as new as the leader's at time @since. */
void access_confirm(struct api *a, struct mono since);
/* Closes the streams whose callers are no longer authorized. */
void access_tick(struct api *a, struct mono now);
/* Does the same without delay if authentication has just been enabled. */
void access_on_events(struct api *a);
/* Returns true if @call was admitted only because authentication was off. */
bool access_is_anonymous(const struct api_call *call);
/* Fails an anonymous call and returns true if the node has since learned that authentication is on.
 */
bool access_reject_if_outdated(struct api_call *call);

/* ---- scope checks for handlers that return many objects (access_scope.c) --------------------- */

/* Returns the caller's token or the permissions of its host, whichever are narrower, or NULL if the
 * caller is unrestricted. The pointer is valid until the next log entry is applied. */
const struct fsm_token *access_token(const struct api_call *call);
/* Returns true if @t is limited to some queues or schedules. */
bool access_is_scoped(const struct fsm_token *t);
/* If @queue is a pattern, @t must cover every queue that it matches. */
bool access_sees_queue(const struct fsm_token *t, const char *queue);
bool access_sees_job(const struct fsm_token *t, const struct record_job *rec);
/* A workflow is visible only if the queues of all its steps are in scope. */
bool access_sees_schedule(const struct fsm_token *t,
                          const Chronos__Internal__V1__ScheduleRecord *rec);
/* Returns 1 if @t sees the schedule @rec and may run its kinds of job, 0 if not, or -ENOMEM. */
int access_may_change_schedule(const struct fsm_token *t,
                               const Chronos__Internal__V1__ScheduleRecord *rec,
                               struct arena *arena) _must_check_;
/* Returns true if @t may see the job with sequence number @seq. For a scoped token, it returns
 * false if the job cannot be read. */
bool access_sees_number(struct api *a, const struct fsm_token *t, uint64_t seq);
/* Returns true if @t may see the schedule named @schedule. For a scoped token, it returns false if
 * the schedule cannot be read. */
bool access_sees_name(struct api *a, const struct fsm_token *t, const char *schedule);
/* Masks the values and passwords in the encoded @spec, unless @t may see them. The
 * masked copy is allocated in @arena. Returns 0, ERR_CORRUPT or -ENOMEM. */
int access_hide_values(const struct fsm_token *t, struct slice *spec,
                       struct arena *arena) _must_check_;
/* Returns true if @t may see the values that lib/secrets/masked.h hides. */
bool access_sees_values(const struct fsm_token *t);
bool access_has_right(const struct fsm_token *t, Chronos__V1__ExtraRight right);
/* Returns true if @t is a viewer with the right to run schedules. */
bool access_is_run_only(const struct fsm_token *t);
/* Checks that the caller may retry the job @rec, which requires that it could have submitted or
 * triggered the job itself. Returns 1 if so, 0 with the reason in *ret_why, or -ENOMEM. */
struct record_job;
int access_may_retry(struct api_call *call, const struct record_job *rec, struct arena *arena,
                     struct errtext *ret_why) _must_check_;
/* Checks that the caller may run @job as the step @step in a rerun. If @as_defined, the caller
 * could also run this job by triggering the workflow. Otherwise it needs the rights to submit the
 * job. Returns false if the call has failed. */
bool access_may_rerun(struct api_call *call, const char *step, const Chronos__V1__JobSpec *job,
                      bool as_defined) _must_check_;
