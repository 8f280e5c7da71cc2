/* What the files of the ScheduleService share. Private to api/.
 *
 * schedule_rpc.c         create and update
 * schedule_rpc_act.c     delete, pause, resume
 * schedule_rpc_run.c     trigger, backfill
 * schedule_rpc_read.c    get, ticks, preview
 * schedule_rpc_list.c    list
 * schedule_rpc_view.c    records -> messages of chronos.v1
 * schedule_rpc_runs.c    what became of runs
 * schedule_rpc_recent.c  which ticks were not run of late
 * schedule_rpc_after.c   those that follow others, in words
 * deleted_rpc.c          ListDeletedSchedules, RestoreSchedule and PurgeSchedule
 * lost_ticks_rpc.c       ListLostTicks
 * revision_rpc.c         ListRevisions
 * run_rpc.c              GetRun, RerunWorkflow and CancelRun
 * run_list.c             ListRuns
 * explain_schedule.c     one line about a schedule
 * Thread: the loop's. */
#pragma once

#include "lib/diagnosis/verdict.h"
#include "lib/schedule/cron_entry.h"
#include "lib/schedule/schedule_owner.h"
#include "server/api/api_impl.h"
#include "server/api/validate/validate_schedule.h"
#include "core/controllers/overdue.h"
#include "core/controllers/ticks.h"
#include "core/fsm/calendars/calendars.h"
#include "lib/cron/preview.h"

#include "chronos/v1/schedule_service.pb-c.h"

/* Searches for instants within one call, about 20 ms: heartbeats wait behind them. */
#define SCHEDULES_STEPS_MAX 65536U
#define SCHEDULES_NEXT_STEPS_MAX 8192U                /* the same for the search of one next run */
#define SCHEDULES_JOB_ARENA_BYTES (8UL * 1024 * 1024) /* a job record with its spec and output */
#define SCHEDULES_HASH_BYTES 16
#define SCHEDULES_HASH_PARTS_MAX 5

/* ---- the state ------------------------------------------------------------------------------- */

/* The schedule of a name with its record in the scratch arena (which is not cleared).
 * 0; 1: the call was failed. */
int schedule_rpc_find(struct api_call *call, const char *name, const struct fsm_schedule **ret,
                      Chronos__Internal__V1__ScheduleRecord **ret_rec) _must_check_;

/* Its definition with the timetable (owned by the caller), in the scratch arena. The timetable is
 * NULL when the definition cannot be compiled here (its zone's name is no longer known ...).
 * 0; 1: the call was failed. */
int schedule_rpc_definition(struct api_call *call, const Chronos__Internal__V1__ScheduleRecord *rec,
                            Chronos__V1__ScheduleSpec **ret, struct timetable **ret_timetable,
                            struct errtext *reterr) _must_check_;

/* Initializes @put with the definition @spec, whose encoding is @packed. It borrows from both. */
void schedule_rpc_fill_put(Chronos__Internal__V1__PutSchedule *put,
                           const Chronos__V1__ScheduleSpec *spec,
                           const struct schedule_packed *packed);

/* ---- answers (schedule_rpc_view.c) ------------------------------------------------------------
 */

struct schedule_rpc_next {
    int64_t tick_s;      /* CRON_NEVER = none */
    int64_t run_ms;      /* of the first one that is not paused; 0 = none */
    int64_t run_tick_s;  /* its tick; CRON_NEVER = none */
    enum cron_note note; /* of run_tick_s */
    bool finished;       /* no tick will ever come */
    bool awaits_last;    /* no tick will come, but the last one is overdue */
    bool is_moved;       /* run_tick_s was moved from a skipped day */
};
/* What comes next by the timetable (NULL: nothing) and the state. */
void schedule_rpc_next(struct api *a, const struct fsm_schedule *s,
                       const Chronos__Internal__V1__ScheduleRecord *rec,
                       const Chronos__V1__ScheduleSpec *spec, const struct timetable *t,
                       struct schedule_rpc_next *ret);

/* Whether it is paused now, by itself or with all others. @ret_until_ms: 0 = until resumed. */
struct schedule_rpc_pause {
    bool paused;
    Chronos__V1__PauseScope scope;
    int64_t until_ms;
    char *reason; /* in @arena; "" */
};
int schedule_rpc_pause_of(struct api *a, const struct fsm_schedule *s,
                          const Chronos__Internal__V1__ScheduleRecord *rec, struct arena *arena,
                          struct schedule_rpc_pause *ret) _must_check_;

/* Returns true if @s itself is paused now. */
bool schedule_rpc_has_own_pause(struct api *a, const struct fsm_schedule *s);
/* Determines whether a schedule outside the caller's scope depends on the schedule @seq. Returns 0
 * or a negative error. */
int schedule_rpc_hidden_dependents(struct api_call *call, uint64_t seq,
                                   protobuf_c_boolean *ret) _must_check_;

/* A record as the public message that the caller may see, in @arena. 0; ERR_CORRUPT: the definition
 * does not decode; -ENOMEM; kv errors. */
int schedule_rpc_view(struct api_call *call, const struct fsm_schedule *s,
                      const Chronos__Internal__V1__ScheduleRecord *rec, struct arena *arena,
                      Chronos__V1__Schedule **ret) _must_check_;
/* Returns the id of the job @seq in @arena, "" if @seq is 0, or NULL if memory is exhausted. */
char *schedule_rpc_job_id(uint64_t seq, struct arena *arena) _must_check_;
/* A line of the history, in @arena; NULL when memory is out. */
Chronos__V1__TickOutcome *schedule_rpc_outcome(struct api_call *call,
                                               const Chronos__Internal__V1__TickRecord *rec,
                                               uint64_t ordinal, struct arena *arena) _must_check_;
/* NULL when nothing is promised. 0 or -ENOMEM. */
int schedule_rpc_deadlines(unsigned promises, struct arena *arena,
                           Chronos__V1__Promises **ret) _must_check_;
/* What @out says of the schedule's health and of its runs, in @arena. 0 or -ENOMEM. */
int schedule_rpc_view_runs(struct api_call *call, const Chronos__Internal__V1__ScheduleRecord *rec,
                           struct arena *arena, Chronos__V1__Schedule *out) _must_check_;
/* Returns true if the caller may see the output of @run. A run stays in its queue when the schedule
 * @rec moves to another. */
bool schedule_rpc_sees_run(struct api_call *call, const Chronos__Internal__V1__ScheduleRecord *rec,
                           const struct fsm_run *run);
/* Finds the newest visible job that keeps @rec failing while it has open failures. That is the job
 * of the last run, or else an open failure with its own values. Stores 0 in *ret if the search,
 * which is bounded, finds none. Returns 0 or a negative error. */
int schedule_rpc_newest_failure(struct api_call *call,
                                const Chronos__Internal__V1__ScheduleRecord *rec,
                                uint64_t *ret) _must_check_;
/* Stores the reason and the last line of output of that job in *io, unless there is no such job.
 * Returns 0 or a negative error. */
int schedule_rpc_failure_text(struct api_call *call,
                              const Chronos__Internal__V1__ScheduleRecord *rec, struct arena *arena,
                              char **io) _must_check_;
/* Returns the job that represents the run of @tick. If the run has several jobs, that is a running
 * job, or else a pending one, or else the job that determined the outcome. */
uint64_t schedule_rpc_job_of_run(const struct fsm *f,
                                 const Chronos__Internal__V1__ScheduleRecord *rec,
                                 const Chronos__Internal__V1__TickRecord *tick);
/* Returns the time at which the first attempt of the job @rec started, or 0. */
int64_t schedule_rpc_first_start_ms(const Chronos__Internal__V1__JobRecord *rec);
/* Describes the run that @tick started, and its parameters. out->run stays NULL if its outcome is
 * no longer known. Returns 0, -ENOMEM or a store error. */
int schedule_rpc_view_run(struct api_call *call, const Chronos__Internal__V1__ScheduleRecord *rec,
                          const Chronos__Internal__V1__TickRecord *tick, struct arena *arena,
                          Chronos__V1__TickOutcome *out) _must_check_;
/* Sets the health of @out, and the fields about its running and waiting jobs. Returns 0 or a
 * negative error. */
int schedule_rpc_view_health(struct api_call *call, const struct fsm_schedule *s,
                             const Chronos__Internal__V1__ScheduleRecord *rec, struct arena *arena,
                             Chronos__V1__Schedule *out) _must_check_;
struct overdue_rule;
/* Returns the health of @s. @is_possible is the result of overdue_is_possible(). */
Chronos__V1__HealthReason schedule_rpc_reason(const struct overdue_rule *rule, bool is_possible,
                                              const struct fsm_schedule *s);
/* Adds all unhealthy schedules to @v. */
void schedule_rpc_verdict(struct replica *r, struct verdict *v);
/* Adds unhealthy schedules to @v, given their number for each chronos.v1.HealthReason. */
void schedule_rpc_verdict_of(const uint64_t counts[UINT8_MAX + 1], struct verdict *v);
/* Calls @take for each unhealthy schedule, up to VERDICT_UNHEALTHY_MAX. Returns 0 or -ENOMEM. */
int schedule_rpc_each_unhealthy(struct replica *r,
                                void (*take)(void *arg, const char *queue, Chronos__V1__Severity),
                                void *arg) _must_check_;
/* If the job @job_seq is unfinished and is not running on a reachable worker, stores a sentence
 * with the reason in *ret, in the API's scratch arena. Returns 0 or a negative error. */
int schedule_rpc_waiting_reason(struct api_call *call, uint64_t job_seq, char **ret) _must_check_;
/* Copies the workers that the run of @tick skipped to @out. Returns 0 or a negative error. */
int schedule_rpc_skipped_workers(struct fsm *f, const Chronos__Internal__V1__TickRecord *tick,
                                 struct arena *arena, Chronos__V1__TickOutcome *out) _must_check_;
/* Adds what lists have only when they are asked for it: its time in words, and which of its newest
 * ticks were not run. 0, -ENOMEM, kv errors. */
int schedule_rpc_view_recent(struct api_call *call,
                             const Chronos__Internal__V1__ScheduleRecord *rec, struct arena *arena,
                             Chronos__V1__Schedule *out) _must_check_;
/* "every hour; and every day at 00:30; but not: ... (Europe/Berlin)". NULL when memory is out. */
char *schedule_rpc_in_words(const Chronos__V1__ScheduleSpec *s, struct arena *arena) _must_check_;
/* Responds with a ScheduleResponse of the schedule @seq, which the command @res has stored. @res is
 * NULL if an earlier proposal has done so. */
void schedule_rpc_reply(struct api_call *call, uint64_t seq, const struct replica_proposed *res);
/* Returns true if @spec has all @count @labels. */
bool schedule_rpc_has_labels(const Chronos__V1__ScheduleSpec *spec,
                             Chronos__V1__ListSchedulesRequest__LabelsEntry *const *labels,
                             size_t count);
/* Returns how many ticks of @s one backfill can run. */
size_t schedule_rpc_backfill_max(const struct fsm_schedule *s);
/* Fail with what a read of the state returned. @what: "the schedule nightly". */
/* Returns the end of the pause at @at_ms, or 0 if there is none or it lasts until resumed. */
int64_t schedule_rpc_pause_end_ms(const struct fsm *f, const struct fsm_schedule *s, int64_t at_ms);
/* "after backup and sync, on failure"; NULL: memory is out. */
char *schedule_rpc_after_text(const Chronos__V1__ScheduleSpec *spec, struct arena *arena);
/* A definition names a schedule that is not there. */
void schedule_rpc_fail_after(struct api_call *call, const char *name);
void schedule_rpc_fail_read(struct api_call *call, const char *what, int r);

/* ---- writes ---------------------------------------------------------------------------------- */

/* HTTP clients send /v1/schedules/./pause as /v1/schedules/pause, the global pause. */
#define DOT_NAME_ERROR "\".\" and \"..\" cannot be used in a URL; choose another name"

static inline bool schedule_rpc_is_dot_name(const char *name) {
    return strcmp(name, ".") == 0 || strcmp(name, "..") == 0;
}

/* Returns true if all calendars that @spec names exist. Otherwise the call has failed or will be
 * restarted (calendar_rpc.c). */
bool calendar_rpc_check_spec(struct api_call *call, const Chronos__V1__ScheduleSpec *spec);

/* Check a definition as a write does, complete and pack it into the scratch arena. @is_new: refuse
 * one that would never fire. @rec is the schedule that it replaces, or NULL. *ret is owned by the
 * caller. 0; 1: the call was failed, or begins anew. */
int schedule_rpc_take_spec(struct api_call *call, Chronos__V1__ScheduleSpec *spec, bool is_new,
                           const Chronos__Internal__V1__ScheduleRecord *rec, struct timetable **ret,
                           struct schedule_packed *ret_packed) _must_check_;

/* Replaces the masked values in @spec with the values stored in @rec, which is NULL for a new
 * schedule. Returns 0, or 1 if the call was failed. */
int schedule_rpc_unmask(struct api_call *call, Chronos__V1__ScheduleSpec *spec,
                        const Chronos__Internal__V1__ScheduleRecord *rec) _must_check_;
/* A client that predates steps sees only the placeholder job of a workflow. It may drop the steps,
 * or change the placeholder's queue, which would have no effect. Returns true if @spec, which
 * replaces @rec, does neither. Otherwise fails the call. */
bool schedule_rpc_keeps_steps(struct api_call *call, const Chronos__V1__ScheduleSpec *spec,
                              const Chronos__Internal__V1__ScheduleRecord *rec);

/* What an idempotency key is bound to: a hash of @parts, at most SCHEDULES_HASH_PARTS_MAX. */
void schedule_rpc_hash(const struct slice *parts, size_t count, uint8_t ret[SCHEDULES_HASH_BYTES]);
/* The one result of a command about schedules. NULL: the state machine said no, and @call was
 * failed in words. @field: what the name stands in, "name" or "spec.name". */
const struct fsm_result *schedule_rpc_result(struct api_call *call,
                                             const struct replica_proposed *res,
                                             const char *field) _must_check_;
/* Validates @spec and proposes it as a new schedule or, if @rec is set, in place of that one, which
 * may have another name. @done must repeat the request after FSM_VERSION_MISMATCH. */
void schedule_rpc_put(struct api_call *call, Chronos__V1__ScheduleSpec *spec,
                      const struct fsm_schedule *s,
                      const Chronos__Internal__V1__ScheduleRecord *rec, api_proposed_fn *done);
/* Responds to the encoded ListSchedulesRequest @request. If @cron_worker is not empty, only the
 * schedules of that worker's crontabs are listed. */
void schedule_rpc_list(struct api_call *call, struct slice request, uint32_t page_size,
                       const char *cron_worker);
/* Returns true if the validated @spec may replace @rec as far as mirrored crontabs are concerned.
 * Otherwise fails the call. @spec is NULL for a deletion, and @rec for a new schedule. */
bool cron_rpc_allows(struct api_call *call, const Chronos__V1__ScheduleSpec *spec,
                     const Chronos__Internal__V1__ScheduleRecord *rec);
/* Does the same for a preview. @spec must not be NULL, and may contain masked values. */
bool cron_rpc_allows_plan(struct api_call *call, const Chronos__V1__ScheduleSpec *spec,
                          const Chronos__Internal__V1__ScheduleRecord *rec);
/* Sets io->cron_start from io->spec. Returns 0 or -ENOMEM. */
int cron_rpc_view(struct api *a, const struct fsm_schedule *s,
                  const Chronos__Internal__V1__ScheduleRecord *rec, struct arena *arena,
                  Chronos__V1__Schedule *io) _must_check_;
/* These return a warning if a setting keeps hosts from starting crontab entries, or else NULL. */
char *cron_rpc_warning(const Chronos__V1__Schedule *s, struct arena *arena);
const char *cron_rpc_queue_warning(struct api *a, const char *queue);
/* Returns placement_warning() for the first job of @spec that has one. */
char *schedule_rpc_placement_warning(struct api_call *call, const Chronos__V1__ScheduleSpec *spec);
/* Returns a warning in the scratch arena if notifiers exist, but none would receive the failures of
 * @spec. Returns NULL otherwise, or if that cannot be determined. */
char *schedule_rpc_notify_warning(struct api_call *call, const Chronos__V1__ScheduleSpec *spec);

/* ---- schedule_rpc_state.c -------------------- */

/* Returns true if @spec has the expression @manual. */
bool schedule_rpc_is_manual(const Chronos__V1__ScheduleSpec *spec);
