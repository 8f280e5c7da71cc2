/* The functions of jobs/ that other subjects of the state machine may call. Thread: the loop. */
#pragma once

#include "core/fsm/fsm_state.h"

struct after_wants;

/* ---- jobs.c -------------------- */

/* Decode the record of @j, which has not ended. 0, ERR_CORRUPT (missing, malformed, or of another
 * state than @j has), errors of the store. */
int jobs_load(struct fsm *f, struct apply *a, const struct fsm_job *j, struct record_job *ret,
              struct overlay_entry **ret_entry) _must_check_;
/* Follows the manual retries of *@seq to the newest one, and sets *@seq and *ret_state to it.
 * Returns 0, STORE_NOT_FOUND if a job of the chain has been removed, or a negative error. */
int jobs_latest_retry(struct fsm *f, struct apply *a, uint64_t *seq,
                      Chronos__V1__JobState *ret_state) _must_check_;
/* Ask for its end: a pending one is cancelled at once. Asked before: nothing changes, unless it now
 * is to be killed at once. */
int jobs_cancel(struct fsm *f, struct apply *a, struct fsm_job *j, bool kill) _must_check_;
/* Cancel the pending @j, which is no user's doing: @why goes into its record. */
int jobs_cancel_because(struct fsm *f, struct apply *a, struct fsm_job *j,
                        const char *why) _must_check_;
/* The caller has taken something from @rec that the pending @j waited for: write it. When nothing
 * is left @j is ready, and the scheduler wakes. No event. */
int jobs_release(struct fsm *f, struct apply *a, struct fsm_job *j, struct record_job *rec,
                 struct overlay_entry *e) _must_check_;
/* The running attempt of @j is lost with its worker: again, failed or cancelled.
 * @why: static text for a job that fails by it; NULL: the usual one. */
int jobs_lose(struct fsm *f, struct apply *a, struct fsm_job *j, const char *why) _must_check_;
/* The attempt of @j goes on, but is another worker's by name. No event. */
int jobs_move(struct fsm *f, struct apply *a, struct fsm_job *j,
              struct fsm_worker *to) _must_check_;
/* The attempt of @j was never begun, and is now. No event. */
int jobs_start_anew(struct fsm *f, struct apply *a, struct fsm_job *j) _must_check_;
/* The state of a job that is not in memory: 0 with the record, STORE_NOT_FOUND, negative. */
int jobs_read_ended(struct fsm *f, struct apply *a, uint64_t seq,
                    struct record_job *ret) _must_check_;

/* ---- admission.c -------------------- */

/* A request to create one job, or one for each worker. */
struct admission {
    struct record_job job; /* the specification, queue and origin of the new jobs */
    bool on_each;
    /* The schedule if this is one of its runs, and how many more jobs it may have; else NULL. */
    struct record_schedule *run_of;
    size_t jobs_max;
    /* The dependencies. If NULL, they are read from the specification. */
    struct after_wants *after;
};

/* Creates the jobs if every rule allows it. @res gets FSM_OK with job_seq and more_jobs, or the
 * reason why nothing was created. Returns 0 or a negative error. */
int admission_create(struct fsm *f, struct apply *a, const struct admission *x,
                     struct fsm_result *res) _must_check_;

/* ---- due.c -------------------- */

/* The clock was set: instants of the calendar come earlier or later. */
void due_step(struct fsm *f, int64_t by_ms);

/* ---- tally.c -------------------- */

/* The row of a queue that is new in memory. NULL: -ENOMEM. */
struct fsm_tally *tally_enter(struct fsm *f, struct slice queue) _must_check_;
void tally_leave(struct fsm *f, struct fsm_tally *t);

/* ---- each.c -------------------- */

/* The specifications that one submit stands for; see each_next(). */
struct each {
    struct slice spec;             /* as it was submitted */
    struct fsm_job asks;           /* what it wants, no more */
    const struct fsm_worker *next; /* NULL: nobody fits, or all had their turn */
    size_t count;                  /* workers that fit */
    uint8_t *room;
};

/* ---- retention.c, retention_state.c -------------------- */

/* The rules of a new cluster. */
void retention_begin(struct fsm *f);
/* No age counts for a day from @now_ms on. */
void retention_unsure(struct fsm *f, int64_t now_ms);
/* What the record of a job needs to tell later: that a key names it, ... */
void retention_note_key(const struct fsm *f, const struct apply *a, struct record_job *rec);
/* Takes note of a schedule's retention rules. Returns false if they are invalid. */
bool retention_learn(struct fsm *f, int64_t remove_after_ms, uint64_t runs_max,
                     uint64_t bytes_max) _must_check_;
void retention_learn_queue(struct fsm *f, const struct fsm_queue_limits *l);

/* ---- keys.c: idempotency -------------------- */

/* A client's idempotency key, and the queue or schedule that the request is about. */
struct key_name {
    struct slice key; /* empty if the request has none */
    struct slice scope;
    bool is_schedule;
};
/* Returns the name under which the key is stored: with its scope if @scoped and the feature level
 * allows it, otherwise as the client sent it. */
struct slice keys_stored_name(const struct fsm *f, const struct key_name *k, bool scoped,
                              uint8_t out[RECORD_NAME_BYTES_MAX]);
/* @rec->created_at_ms is now; @rec->job_seq is greater than that of every key before. */
int keys_remember(struct fsm *f, const struct apply *a, const struct key_name *k,
                  struct record_key *rec) _must_check_;
/* Looks up the key of a command that creates something. *ret_code is FSM_OK if the key is unused
 * or absent. Otherwise it is FSM_EXISTING or FSM_KEY_CONFLICT, and *ret is the key's record. */
int keys_check(struct fsm *f, struct apply *a, const struct key_name *k, struct slice request_hash,
               struct record_key *ret, enum fsm_code *ret_code) _must_check_;
