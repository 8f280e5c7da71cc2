/* Declarations that are private to jobs/. See fsm_state.h. Thread: the loop. */
#pragma once

#include "core/fsm/jobs/jobs_shared.h"

/* ---- jobs.c -------------------- */

/* A job in no list yet, state UNSPECIFIED. NULL: -ENOMEM. */
struct fsm_job *jobs_new(struct fsm *f, uint64_t seq) _must_check_;
void jobs_free_all(struct fsm *f);
/* The one setter of a job's state: asserts the edge, keeps lists and counters, writes @rec (whose
 * other fields the caller has set) and emits the event. @j is dead when the new state is terminal.
 */
int jobs_transition(struct fsm *f, struct apply *a, struct fsm_job *j, struct record_job *rec,
                    struct overlay_entry *e, enum job_event event) _must_check_;
/* What the specification of a job that is new in memory says of where and when it runs. */
int jobs_read_spec(struct fsm *f, struct fsm_job *j, const struct record_job *rec) _must_check_;
/* Creates a pending job with the next number. @rec has its specification and origin; the rest is
 * filled in here. Only admission.c may call this. */
int jobs_create(struct fsm *f, struct apply *a, struct record_job *rec,
                uint64_t *ret_seq) _must_check_;
/* Applies the item @s, which retries a finished job (retry_job.c). */
int jobs_retry(struct fsm *f, struct apply *a, const struct item_submit *s,
               struct fsm_result *res) _must_check_;
/* Put @j into the list its state and its holds demand (also for fsm_open). */
void jobs_link(struct fsm *f, struct fsm_job *j);
/* What a pending job waits for, as its record says: FSM_HOLD_... Whoever adds a kind of waiting
 * adds a field to the record and a line here. */
uint8_t jobs_holds(const struct record_job *rec);
/* A client may come back and ask for @j, which has not ended, by a key. */
int jobs_note_key(struct fsm *f, struct apply *a, struct fsm_job *j) _must_check_;
/* The attempt that @rec tells of is the first of a schedule's run, ... */
void jobs_began(const struct fsm *f, struct record_job *rec);
/* ... or would have been: no process of it was started. */
void jobs_began_not(const struct fsm *f, struct record_job *rec);
/* A name (worker id) as a string that lives until the next apply. */
const char *jobs_name(struct fsm *f, struct slice s) _must_check_;
/* The record of a job that has ended, to be changed and put back. 0 or negative. */
int jobs_open_ended(struct fsm *f, struct apply *a, uint64_t seq, struct record_job *ret,
                    struct overlay_entry **ret_entry) _must_check_;
int jobs_put_ended(struct fsm *f, const struct record_job *rec,
                   struct overlay_entry *e) _must_check_;

/* ---- unique.c -------------------- */

struct unique_key {
    struct order_tree by_age;   /* unique_claim.by_age */
    struct order_tree by_queue; /* unique_claim.by_queue */
    /* Below feature level 4, only the job that found the key free counts as its holder. That rule
     * depends on when the node was started, but log entries of those levels must replay as they
     * were first applied. */
    struct fsm_job *old_holder;
    size_t len;
    uint8_t text[];
};

struct unique_claim {
    struct order_node by_age;   /* tie: the job's number */
    struct order_node by_queue; /* at: the address of the job's queue; tie: the job's number */
    struct unique_key *key;
};

/* Returns the unfinished job that holds the unique key of @rec, or NULL. *ret_refuse is true if
 * @rec asks for an error in that case. */
struct fsm_job *unique_find(const struct fsm *f, const struct record_job *rec, bool *ret_refuse);
/* Makes @j, which is in its queue, a holder of the key of @spec. Returns 0 or -ENOMEM. */
int unique_take(struct fsm *f, struct fsm_job *j, struct slice spec) _must_check_;
void unique_release(struct fsm *f, struct fsm_job *j);

/* ---- due.c -------------------- */

/* @rec has come to its state from @from, or was released (@from PENDING): set the instants that its
 * specification asks for, and forget those that are over. */
void due_enter(const struct fsm *f, const struct apply *a, struct record_job *rec,
               Chronos__V1__JobState from);
/* So long from now, as it is kept. */
int64_t due_in(const struct fsm *f, const struct apply *a, int64_t ms);
/* The running attempt of @rec ends because total_timeout is over: say so. */
void due_over(const struct fsm *f, struct record_job *rec);
/* @rec is what @j is now: keep the next instant at which something happens to it. 0 or -ENOMEM. */
int due_follow(struct fsm *f, struct fsm_job *j, const struct record_job *rec) _must_check_;
void due_remove(struct fsm *f, struct fsm_job *j);
/* Whether the heap says of @j what @rec does, and is one. */
bool due_matches(const struct fsm *f, const struct fsm_job *j, const struct record_job *rec);

/* ---- tally.c -------------------- */

void tally_begin(struct fsm *f);
/* Since when a ready job is so, as its record says: less the sum of clock steps. */
int64_t tally_ready_ms(const struct record_job *rec);
void tally_add_ready(struct fsm_job *j);
void tally_remove_ready(struct fsm_job *j);
/* All jobs are there: in the order in which they became ready. */
void tally_loaded(struct fsm *f);
/* @event has happened to @j. @rec: as it is now, but its state. */
void tally_moved(struct fsm *f, const struct apply *a, const struct fsm_job *j,
                 const struct record_job *rec, enum job_event event);
/* Recount; assertion on difference. */
void tally_check(const struct fsm *f);

/* ---- retries.c -------------------- */

/* A report ends the attempt of @rec by @event. What becomes of the job: JOB_EVENT_FAIL_RETRY when
 * it is tried again, @rec saying when; JOB_EVENT_FAIL when its time was over. */
enum job_event retries_judge(const struct fsm *f, const struct apply *a, uint64_t seq,
                             const struct item_update *report, struct record_job *rec,
                             enum job_event event);

/* ---- attempts.c -------------------- */

/* The running attempt ends and its job does not: note it in @rec, whose list then lives until the
 * next call. @report: what its worker says; NULL: the worker was lost. */
int attempts_keep(struct fsm *f, const struct apply *a, struct record_job *rec,
                  Chronos__V1__AttemptEnd end, const struct item_update *report) _must_check_;
/* The worker of @j could not start it. *ret_go_on: another one has not tried. */
int attempts_refused(struct fsm *f, struct fsm_job *j, bool *ret_go_on) _must_check_;
/* Who could not start @j, from its record. 0, ERR_CORRUPT, -ENOMEM. */
int attempts_load(struct fsm_job *j, const struct record_job *rec) _must_check_;
bool attempts_match(const struct fsm_job *j, const struct record_job *rec);

/* ---- each.c -------------------- */

/* 0 or -ENOMEM; then each_end() follows. */
int each_begin(struct fsm *f, struct slice spec, struct each *ret) _must_check_;
/* The one for the next worker, valid until the next call; as it was submitted when nobody fits. */
struct slice each_next(const struct fsm *f, struct each *e);
void each_end(struct each *e);

/* ---- retention.c, retention_state.c -------------------- */

#define RETENTION_LOOK_AGAIN_MS (3600LL * 1000)
#define RETENTION_DIGEST_BYTES 88
/* Append it to what is digested, once there is any of it. */
uint8_t *retention_digest(const struct fsm *f, uint8_t *p);
/* False: there is nothing of it. */
bool retention_encode(const struct retention *t, Chronos__Internal__V1__RetentionState *ret);
/* False: impossible facts. */
bool retention_decode(const Chronos__Internal__V1__StateMeta *m,
                      struct retention *ret) _must_check_;

/* A sum that ends at INT64_MAX. */
int64_t retention_later(int64_t at_ms, int64_t by_ms);
/* ... which run of @s it is, when it is made, ... */
void retention_note_run(const struct fsm *f, struct record_schedule *s, struct record_job *rec);
/* ... and what it counts for from its end on. @j is still in its queue. */
int retention_note_end(struct fsm *f, struct apply *a, const struct fsm_job *j,
                       struct record_job *rec) _must_check_;
bool retention_rules_ok(const struct record_retention *r);
/* Somebody needs the ended job @seq: it stays. Whatever keeps numbers of jobs says so here. */
bool retention_is_needed(const struct fsm *f, uint64_t seq);
/* When the ended job @seq may go: at or before @now_ms, now; INT64_MAX: never by itself. Less the
 * steps of the clock, as are the results of the other functions here. 0, ERR_CORRUPT, negative. */
int retention_due(struct fsm *f, uint64_t seq, const struct record_job *rec, int64_t now_ms,
                  int64_t *ret_due_ms) _must_check_;

/* ---- keys.c: idempotency -------------------- */

/* Forget up to @budget keys that have expired, or for which there would be no room if @wanted more
 * were remembered. */
int keys_purge(struct fsm *f, struct apply *a, uint64_t wanted, unsigned budget) _must_check_;
