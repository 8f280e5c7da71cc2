/* Schedules as the checkers know them: a model of what the log says, written apart from fsm/ and
 * sched/, and an oracle of when a definition is due.
 *
 * What it is: small, slow and literal. Definitions are the few forms that schedule_spec.c writes; a
 * tick is found by asking every second whether it is one. What it is not: a second implementation
 * for production, nor shared code: it includes nothing of fsm/ but the numbers of schedules.h.
 * Thread: one. */
#pragma once

#include "sim/models/job_model.h"
#include "sim/sim_internal.h"

#include "core/fsm/schedules/schedule_health.h"
#include "core/fsm/schedules/schedules.h"

#include "chronos/internal/v1/schedule.pb-c.h"
#include "chronos/v1/schedule.pb-c.h"

#define TICK_REASON(x) CHRONOS__V1__TICK_REASON__TICK_REASON_##x
#define OVERLAP_IS(x) CHRONOS__V1__OVERLAP_POLICY__OVERLAP_POLICY_##x
#define MISSED_IS(x) CHRONOS__V1__MISSED_POLICY__MISSED_POLICY_##x

/* Returns true if @cause is that of a manual run. */
static inline bool model_is_manual(int cause) {
    return cause == TICK_REASON(TRIGGER) || cause == TICK_REASON(BACKFILL) ||
           cause == TICK_REASON(RERUN);
}

/* ---- schedule_rule.c -------------------- */

#define RULE_EXPRESSIONS_MAX 2

struct rule_expression {
    bool every, manual;
    int64_t every_s, phase_s;
    unsigned second_step;
    bool any_minute, any_hour;
    unsigned minute_lo, minute_hi, hour_lo, hour_hi;
    bool any_day, any_weekday;
    unsigned day_lo, day_hi, weekday_lo, weekday_hi;
    bool both_days; /* the day and the weekday must both match */
};

struct rule {
    struct rule_expression expressions[RULE_EXPRESSIONS_MAX];
    size_t count;
    unsigned exclude_step; /* minutes that it divides are excluded; 0 = none */
    int64_t start_ms, end_ms;
    int dst;
    bool central_europe; /* else UTC */
    int64_t delay_max_ms;
    int missed;
    int64_t window_ms;   /* every tick may be this late */
    int64_t extended_ms; /* and this late within the first half of its interval */
    unsigned calendars;  /* bit i stands for the calendar "ci" */
    bool moves;
    bool has_minute; /* it mirrors a crontab entry, whose tick may fire throughout its minute */
};

/* False: not one of the forms that schedule_spec.c writes. */
bool rule_read(const Chronos__V1__ScheduleSpec *spec, struct rule *ret);
bool rule_is_tick(const struct rule *r, int64_t at_s);
/* Ticks in [from_s, to_s]. */
uint64_t rule_count(const struct rule *r, int64_t from_s, int64_t to_s);
/* The first tick in (after_s, to_s]; RULE_NEVER: there is none. */
#define RULE_NEVER INT64_MAX
int64_t rule_next(const struct rule *r, int64_t after_s, int64_t to_s);
/* Returns true if the tick @tick_s, @late_ms after it was due, may start a late run at @at_ms,
 * apart from the calendars. */
bool rule_catches_up(const struct rule *r, int64_t tick_s, int64_t late_ms, int64_t at_ms);
/* The same ticks for ever. */
bool rule_same_ticks(const struct rule *a, const struct rule *b);
/* Of central Europe, in seconds, by its rule since 1996. */
int64_t rule_central_europe_offset(int64_t at_s);

#define SIM_STALE_ALARM "time_zone: unknown to a former leader"

/* ---- schedule_model.c -------------------- */

struct model_line { /* of the history */
    int64_t tick_s, last_tick_s;
    uint64_t trigger; /* the entry of the trigger that created the tick, here or upstream, or 0 */
    uint64_t count;
    bool fired, waiting;
    bool keyed; /* as in its model_wait */
    int reason, cause;
    uint64_t job_seq;
    int64_t decided_at_ms;
    int64_t steps_ms; /* of the clock, in all, until then */
    uint64_t generation;
    uint32_t skipped_workers, lost_workers, drained_workers;
    uint64_t after;      /* a hash of the name of the upstream schedule that prevented the run */
    bool apart;          /* it shares no line with what came before */
    bool news;           /* not compared yet */
    bool revised;        /* a manual retry completed this run, or caused it (schedule_retries.c) */
    bool by_host, quiet; /* as in RecordHostTicksItem */
    bool drained;        /* as in TickRecord */
    bool awaited_approval; /* likewise */
    bool may_be_waived; /* it was buffered behind an open approval, which can lift its deadlines */
    int64_t host_run;
    const struct jm_person
        *starter;      /* while a buffered run is created: the caller that requested it */
    uint64_t replaces; /* while it is added: the ordinal of the line that it overwrites, or 0 */
    /* schedule_deadlines.c, less the steps of the clock; 0: none. */
    int64_t start_by_ms, finish_by_ms;
    int64_t ran_ms, ended_ms; /* its run: when its first job began; when it ended */
    int ended;                /* its state then */
    int64_t reported_ms;      /* when the cluster learned of that */
    bool waited, delayed;
    bool alone; /* it may have broken a promise while it waited: no later tick joins it */
    unsigned promises, seen; /* of one that was not run; what a node had last */
};

struct model_promises {
    int64_t start_ms, finish_ms;
};

struct model_wait {
    int64_t tick_s;
    uint64_t trigger, ordinal;
    struct jm_person starter;
    int cause;
    int64_t start_by_ms, finish_by_ms; /* as in its line, which may go before it runs */
    bool delayed;
    bool keyed;         /* retention keeps its run for a day */
    bool may_be_waived; /* as in its line */

    uint64_t lost_after; /* a lost tick waits for the open jobs up to this one; otherwise 0 */
    bool extended;       /* lost_after includes the runs that started during the wait */
    bool requested, despite_pause;
    int64_t despite_global; /* model_global_pause() when it was backfilled */
};

/* The values that an upstream trigger has passed. Without any, the tick does not run. */
struct model_values {
    uint64_t trigger, params_hash;
};

struct model_pause {
    bool on;
    bool for_cron; /* with on: it leaves a crontab entry to cron */
    bool in_group; /* with on: it was requested for several schedules */
    int64_t until_ms, resumed_ms;
    bool ran_out; /* resumed_ms is the end that it had from the start */
};

/* Ticks that ran, none left out between them. */
struct model_ran {
    int64_t from_s, to_s;
};
#define MODEL_RAN_MAX 8

/* What has become of a tick with one of those that a schedule follows. */
enum model_was { MODEL_NOT_YET, MODEL_HAS, MODEL_GOOD, MODEL_BAD, MODEL_NONE };
enum model_verdict { MODEL_WAITS, MODEL_RUNS, MODEL_NEVER };
#define MODEL_BEFORE_MAX 3 /* that the clients' definitions name */

struct model_open {
    int64_t tick_s;
    uint64_t trigger;
    bool held;       /* until all have it */
    bool ran_before; /* an upstream run had finished before its rerun started */
    enum model_was was[MODEL_BEFORE_MAX];
    uint64_t by, job_seq; /* who decides it, and its run */
};

struct model_before {
    uint64_t seqs[MODEL_BEFORE_MAX];
    size_t count;
    int when;
};

/* To be told to those that follow @seq. */
struct model_news {
    uint64_t seq, job_seq, count, trigger;
    int64_t tick_s, last_tick_s;
    int cause;
    bool begins, ends, completed, skipped, joined, withdrawn;
    bool requested;
    bool revised; /* it replaces an outcome that was reported before */
};

/* A run that has ended. */
struct model_run {
    uint64_t first; /* job of its tick */
    unsigned not_completed;
    int64_t tick_s, ended_ms;
    int state;
    bool skipped, guarded, rejected, own_values, is_rerun;
    bool stopped;    /* it is a cancelled run of an @reboot entry that counts like a success */
    bool is_routine; /* its cancellation raises no warning */
    bool is_batch;   /* it stands for a batch that a run has submitted and not returned */
};

#define MODEL_TICK_TOOLS_LEVEL 9 /* SetCompletedTick, AcknowledgeFailure and REPLACE_WAITING */
#define MODEL_STALL_LEVEL 4
#define MODEL_REQUESTED_LEVEL 10
#define MODEL_UNDELETE_LEVEL 10
#define MODEL_REISSUE_LEVEL 10
#define MODEL_OPEN_TICKS_MAX (FSM_SCHEDULE_OPEN_TICKS_MAX + FSM_RUN_TICKS_MAX) /* at that level */

/* Bounds on the stall of a schedule (schedule_stall.c). Times exclude the steps of the clock. */
struct model_stall {
    int64_t scale_up_ms; /* an upper bound on the time that its queues allow for a new worker */
    int64_t first_ms; /* no run has been expected for longer than since this time; 0 if none is */
    bool possible;    /* the schedule may be stalled, or has been failing since level 3 */
    uint64_t streak;  /* identifies the time between two possible recoveries */
    uint64_t counted; /* the last streak that was counted as overdue */
    uint64_t ticks;   /* due ticks without a success or an excuse */
    int64_t since_ms, age_ms; /* the start of those ticks, and the time until the newest */
    int64_t longest_ms;       /* of all completed runs */
};

/* The due ticks since the last success (schedule_backstop.c). */
struct model_backstop {
    uint64_t certain, possible; /* the bounds of their number */
    int64_t success_ms;         /* 0 if there was none at JM_BACKSTOP_LEVEL */
    uint64_t skipped_runs;
    bool is_success_doubtful; /* the last completed run may have counted as a skip */
};

#define MODEL_CALENDARS 2
#define MODEL_CALENDAR_DAYS 5

struct model_calendar {
    bool exists;
    uint32_t weekdays;
    int64_t days[MODEL_CALENDAR_DAYS];
    size_t days_count;
    uint32_t complete_day;
    uint64_t labels; /* a hash */
    uint64_t digest; /* for SetCalendar.replaces */
    int64_t changed_ms;
    uint64_t changed_index, changed_ns;
};

#define MODEL_LINES 128
#define MODEL_FAILING_MAX 32

#define MODEL_REVISIONS 10

struct model_revision {
    uint64_t hash; /* see model_definition_hash() */
    int64_t at_ms;
};

struct model_schedule {
    struct model_schedule *next; /* by seq or, if it is deleted, towards older deletions */
    bool deleted, pruned;
    int64_t deleted_ms;      /* without the steps of the clock */
    uint64_t upstream_names; /* model_upstream_names() at its deletion */
    int64_t restored_s;      /* the time of its last restoration, or 0 */
    uint64_t owner;          /* model_owner() */
    uint64_t spec_hash;      /* of its definition without the job */
    uint64_t seq, version, generation;
    uint64_t revision;                                /* starts at 1 */
    struct model_revision revisions[MODEL_REVISIONS]; /* by number */
    const struct jm_run *decided;                     /* the run with the latest decision */
    struct jm_person author;                          /* of the current revision */
    bool revised;                                     /* they have not been compared yet */
    char name[16];
    struct rule rule;
    bool mixed;  /* policies were edited within this generation: plans may follow either */
    bool behind; /* a backlog of `all` is worked off, which holds new ticks back */
    bool torn;   /* other ticks without another generation: the name is of another schedule */
    int overlap;
    bool on_each;          /* a tick makes a job for each worker that has what it wants */
    struct bytes *job;     /* owned: the encoded JobSpec of its runs */
    struct jm_graph graph; /* empty unless it is a workflow */
    uint32_t max_attempts;
    uint64_t queue_hash;
    uint64_t step_queues[JM_AUDIENCE_MAX]; /* the distinct queues of a workflow */
    size_t step_queues_count;
    bool pause_on_failure;
    uint64_t max_runs;
    uint64_t params_hash; /* of the defaults of its declared parameters, or 0 */
    bool params_required;
    uint64_t boot_worker, boot_id; /* with @reboot: a hash of the worker's id, and its last boot */
    uint64_t host;                 /* a hash of the id of the worker that starts its ticks, or 0 */
    int64_t silent_ms;    /* with host: the steady time from which it may be "not reported" */
    int64_t paused_at_ms; /* with host: when its last pause began, or 0 */
    int64_t watermark_s;
    int64_t clear_s;        /* no tick without outcome up to here */
    int64_t postponed_s;    /* the tick whose run is owed, or 0 */
    uint64_t decided_index; /* of the last plan that the leader applied before it made another */
    /* By a clock that is right: when it was defined last, and when ticks of it were decided last.
     */
    int64_t defined_at_ms, decided_at_ms;
    int64_t host_tick_s; /* the newest tick that a host has decided, by its own clock */
    struct model_pause pause;
    bool omits_workers; /* the newest run may lack the job of a drained or lost worker */
    uint64_t *open;
    size_t open_count, open_cap;
    struct model_wait *waits;
    size_t waits_count, waits_cap;
    uint64_t requested_job; /* the last job of the newest requested run */
    int64_t requested_tick_s;
    bool requested_last;     /* no other run has been created since */
    int64_t holds_before_ms; /* its pause holds the upstream requested ticks before this time */
    struct model_values inherited[FSM_SCHEDULE_HISTORY_MAX]; /* a ring */
    uint64_t inherited_count, forgotten_trigger;
    uint64_t fired, skipped, runs_counted;
    struct model_ran ran[MODEL_RAN_MAX + 1]; /* newest first */
    size_t ran_count;
    uint64_t before[MODEL_BEFORE_MAX];
    size_t before_count;
    int when;
    struct model_open ticks[MODEL_OPEN_TICKS_MAX + 1];
    size_t ticks_count;
    int64_t gap_from_s, gap_to_s;
    bool reached; /* in a search */
    struct model_promises promises;
    struct jm_rule notify;
    bool alarmed;
    int64_t deferred_boot_s; /* the boot that waits for the end of a pause, or 0 */
    /* With on_each: the workers on which it has failed and not succeeded since. */
    char failing[MODEL_FAILING_MAX][FSM_WORKER_NAME_BYTES_MAX + 1];
    size_t failing_count;
    bool has_file;     /* it came from a crontab */
    bool is_entry;     /* it mirrors a crontab entry */
    bool retired;      /* its crontab entry no longer exists, so it counts as healthy */
    bool boot_retired; /* it is retired, and was an @reboot entry */
    struct model_run runs[FSM_SCHEDULE_RUNS_MAX]; /* newest first */
    size_t runs_count;
    uint64_t failures, missed;
    uint64_t open_failures; /* of jobs with their own values */
    int64_t broken_since_ms;
    bool has_succeeded;   /* as far as the stored runs have shown since JM_BACKSTOP_LEVEL */
    bool reported;        /* a notification about the current failure has been sent */
    bool has_other_queue; /* a message can quote a job that is not in the schedule's queue */
    bool recovery_due;    /* an open failure was closed while other runs were failing */
    struct model_stall stall;
    struct model_backstop backstop;
    uint64_t completed; /* the first job of the last run that covered its period, or 0 */
    int64_t doubtful_s; /* the newest tick with a job that completed without knowing its period */
    uint64_t set_index; /* the entry of the last SetCompletedTick, or 0 */
    bool news;          /* of these, not compared yet */
    uint64_t first_ordinal, next_ordinal;
    struct model_line lines[MODEL_LINES]; /* by ordinal */
};

/* The period that a run covers. A list of runs consists of the numbers of their first jobs. */
struct model_period {
    uint64_t known;      /* model_schedule.completed when the run was created */
    uint64_t older;      /* the same when it was listed there */
    uint64_t void_index; /* the entry that set the clock back to before its tick, or 0 */
    int64_t at_least_s;  /* a lower bound on its last completed tick */
    int64_t seen_s;      /* with is_seen: that tick, as a node has it */
    bool is_full;        /* if the run completes, it has processed its whole period */
    bool is_certain;     /* the state machine must then count it */
    bool has_hole;       /* one of its jobs has completed without processing the period */
    bool forgets_hole;   /* the clock was set back at a level that then loses track of that */
    bool is_listed, is_seen;
    bool is_set; /* this is no run, but a SetCompletedTick, which cancels the later ticks before it
                  */
};

struct model_job {
    uint64_t seq, schedule_seq, generation, revision, trigger;
    int64_t tick_s;
    int reason;
    uint64_t first;     /* job of its tick */
    uint64_t left, bad; /* of the first: jobs of the tick that have not ended; one that failed */
    /* Of the first, too: for the schedule's health. */
    bool many, failed;
    bool requested;
    bool on_each; /* created with --on each, at level 4 or later */
    unsigned not_completed;
    struct model_period period; /* of the first job of a run that is no rerun */
};

struct schedule_model {
    struct world *world;
    struct job_model *job_model;
    uint64_t index;              /* of the newest command */
    int64_t now_ms;              /* the newest stamp */
    int64_t stamp_ms;            /* of the entry being applied, as it is */
    int64_t steps_ms;            /* sum of StepClock */
    int64_t before_ms;           /* now_ms before the last stamp */
    int64_t latest_ms;           /* of all stamps, also of those before the time was set back */
    int64_t leap_ms, leap_at_ms; /* how far the time was last set ahead, and to what */
    uint64_t odd_until;          /* the world's time: stamps went back not long before */
    unsigned level;              /* feature level */
    bool other_clock; /* another node made the plan, or the clock may have gone back since */
    uint64_t last_seq;
    struct model_schedule *first;
    struct model_schedule *deleted; /* those that can be restored, newest first */
    struct model_calendar calendars[MODEL_CALENDARS];
    struct model_pause pause; /* of all */
    struct model_pause work;  /* of all work */
    int64_t work_since_ms;
    struct u64map jobs;                 /* struct model_job, owned: of schedules, ended or not */
    struct u64map runs;                 /* the ticks that ran (J4), and the runs of hosts */
    uint64_t term;                      /* of the entry being applied */
    uint64_t ticks_term;                /* of the last plan */
    uint64_t origin;                    /* id of the node that proposed that entry */
    const ProtobufCBinaryData *own_job; /* while a trigger with its own JobSpec is decided */
    bool has_users_key;      /* while a trigger or a backfill with such a key is decided */
    uint64_t params_hash;    /* while a trigger with parameters is decided */
    uint64_t trigger;        /* of the tick that is being decided */
    bool host_waits;         /* a pause does not skip the boot that is being decided */
    bool reissuing;          /* while another job replaces the job of a tick */
    bool revising;           /* while a skipped tick is decided again */
    bool lost;               /* the tick that is being started is a lost tick */
    bool requested;          /* that tick is a requested tick */
    bool inherits;           /* params_hash has the values of an upstream trigger */
    struct model_news *news; /* owned */
    size_t news_count, news_cap;
    uint64_t streaks;             /* the newest model_stall.streak */
    struct u64map streak_at;      /* by jm_message_key(): the streak that an entry may report */
    struct u64map streak_reports; /* by streak and notifier: the entry that reported it */
    bool ending; /* the world has healed: what is due must come within J8's bounds */
    uint64_t ending_at;
};

struct schedule_model *schedule_model_new(struct world *w);
struct schedule_model *schedule_model_free(struct schedule_model *m);
/* The model of jobs calls this before every command, */
void schedule_model_begin(struct schedule_model *m, const Chronos__Internal__V1__LogCommand *c);
/* and this for a command about schedules. */
struct jm_result schedule_model_command(struct schedule_model *m,
                                        const Chronos__Internal__V1__LogCommand *c);
struct model_schedule *schedule_model_find(struct schedule_model *m, uint64_t seq);
bool model_paused(const struct schedule_model *m, const struct model_schedule *s, int64_t at_ms);
void model_set_alarmed(struct schedule_model *m, struct model_schedule *s, bool alarmed);
/* No tick comes any more, for max_runs. */
bool model_finished(const struct model_schedule *s);

/* schedule_run.c: what becomes of a tick, and of the runs. */
void model_decide(struct schedule_model *m, struct model_schedule *s, int64_t tick_s,
                  uint64_t trigger, int cause, bool ignore_overlap);
/* Decides a backfilled tick. Unless @ignore_overlap is true, it waits for its turn. */
void model_decide_backfill(struct schedule_model *m, struct model_schedule *s, int64_t tick_s,
                           bool ignore_overlap);
bool model_has_pending_job(const struct schedule_model *m, const struct model_schedule *s);
void model_skip_range(struct schedule_model *m, struct model_schedule *s, int64_t first_s,
                      int64_t last_s, uint64_t count, int reason);
/* Does the same for ticks whose postponement a pause has prevented. */
void model_drop_postponed(struct schedule_model *m, struct model_schedule *s, int64_t first_s,
                          int64_t last_s, uint64_t count);
/* Creates the job of the tick @l, which its host has started, and returns it. */
uint64_t model_start_by_host(struct schedule_model *m, struct model_schedule *s,
                             struct model_line l);
/* Starts the steps @g as a rerun of the run whose first job is @old. Returns NULL if memory is
 * exhausted. */
struct jm_run *model_start_rerun(struct schedule_model *m, struct model_schedule *s,
                                 const struct jm_job *old, const struct jm_graph *g);
/* The job of a run, or a retry of one, has changed its state. @by_schedule is true if the schedule
 * is cancelling its open runs. */
void model_job_moved(struct schedule_model *m, const struct jm_job *job, bool by_schedule);
/* Returns true if @job is a run, or the retry of a run, of a schedule that has been deleted. */
bool model_is_orphan(struct schedule_model *m, const struct jm_job *job);
/* Notes that @job is about to be retried, rerun, dismissed or removed. */
void model_close_failure(struct schedule_model *m, const struct jm_job *job, bool by_newer_job);
void model_add_open(struct schedule_model *m, struct model_schedule *s, uint64_t seq);
void model_drop_waits(struct schedule_model *m, struct model_schedule *s, int reason);
enum model_drop { MODEL_DROP_ALL, MODEL_DROP_REGULAR, MODEL_DROP_REQUESTED, MODEL_DROP_OUTDATED };
void model_drop_some(struct schedule_model *m, struct model_schedule *s, enum model_drop which,
                     int reason);
/* Creates a job of the current definition for the tick of the open job @old, and returns it. */
uint64_t model_create_again(struct schedule_model *m, struct model_schedule *s,
                            const struct model_job *old);
/* Reissues the waiting runs of @s after an edit. This is in schedule_revisions.c. */
void model_reissue(struct schedule_model *m, struct model_schedule *s);
void model_settle(struct schedule_model *m, struct model_schedule *s);
void model_cancel_runs(struct schedule_model *m, struct model_schedule *s, bool kill);
/* schedule_requested.c: requested ticks, and the values that triggers pass to dependents. */
/* J148: fails if the tick @x, which does not run for @reason, is requested and must run. */
void model_check_not_run(struct schedule_model *m, const struct model_schedule *s,
                         const struct model_wait *x, int reason);
/* J148: fails if @s has an open requested run, which forbids @event. */
void model_check_open_runs(struct schedule_model *m, const struct model_schedule *s,
                           const char *event);
bool model_is_catch_up(const struct schedule_model *m, const struct model_schedule *s, int cause);
bool model_is_requested(const struct schedule_model *m, const struct model_wait *x);
size_t model_requested_waits(const struct schedule_model *m, const struct model_schedule *s);
bool model_runs_request(const struct model_schedule *s);
bool model_keeps_time_order(const struct model_schedule *s);
/* Returns a number that identifies the current global pause, or 0. */
int64_t model_global_pause(const struct schedule_model *m);
/* Notes a new pause of @s, which holds all its requested ticks. */
void model_hold_requests(struct model_schedule *s);
/* Returns true if a direct or indirect upstream schedule of @s has an unfinished requested tick. */
bool model_awaits_requests(struct schedule_model *m, const struct model_schedule *s);
/* Returns the buffered tick that starts next, or NULL. */
struct model_wait *model_next_wait(struct schedule_model *m, struct model_schedule *s);
bool model_accepts_backfill(const struct schedule_model *m, const struct model_schedule *s,
                            const Chronos__Internal__V1__RunSchedule *r);
struct jm_result model_cancel_backfill(struct schedule_model *m,
                                       const Chronos__Internal__V1__CancelBackfill *x);
void model_pass_values(struct schedule_model *m, const Chronos__Internal__V1__RunSchedule *r);
/* Returns false if @s must not run the tick of @trigger. *ret_params_hash is 0 for the defaults. */
bool model_inherit(const struct model_schedule *s, uint64_t trigger, uint64_t *ret_params_hash);
/* schedule_calendars.c: calendars, and skipped and moved ticks. */
int model_set_calendar(struct schedule_model *m, const Chronos__Internal__V1__SetCalendar *x);
bool model_has_calendars(const struct schedule_model *m, const Chronos__V1__ScheduleSpec *spec);
/* Returns the time to which the postponed run of @s is moved, or RULE_NEVER. */
int64_t model_moved_tick(const struct schedule_model *m, const struct model_schedule *s);
/* Returns true if a leader may have taken @at_s for a skipped day. That is not certain if a
 * calendar has changed while a plan may have waited. */
bool model_may_skip(const struct schedule_model *m, const struct rule *r, int64_t at_s,
                    bool *ret_is_certain);
/* Updates s->postponed_s for a decided range of ticks. Returns the reason to record. */
int model_calendar_tick(struct schedule_model *m, struct model_schedule *s, int reason,
                        int64_t tick_s, int64_t last_s);
/* Returns what is wrong with @t, or NULL. @may_be_moved is false if an earlier tick of the plan has
 * settled the postponed run. *ret_moved is true if @t starts with the moved tick. */
const char *checker_calendar_tick(struct schedule_model *m, const struct model_schedule *s,
                                  const Chronos__Internal__V1__DecidedTick *t, bool may_be_moved,
                                  bool *ret_moved);
void checker_calendars(struct schedule_model *m, const struct sim_node *n);
/* workload/calendars.c: sets skip_days and on_skipped_day in @spec, which has expressions. */
void sim_calendars_draw(struct world *w, Chronos__V1__ScheduleSpec *spec);
/* schedule_host_start.c: the ticks that a host decides itself. */
struct jm_result model_record_host_ticks(struct schedule_model *m,
                                         const Chronos__Internal__V1__RecordHostTicksItem *x);
/* Returns the ticks of @s to the cluster. */
void model_host_end(struct schedule_model *m, struct model_schedule *s);
bool model_host_may_be_silent(const struct schedule_model *m, const struct model_schedule *s);
void checker_host_run_acknowledged(struct world *w, int64_t run);
/* schedule_periods.c: the last completed tick. */
/* Notes the new run of the tick @l, whose jobs are like @template and start with @first. */
void model_period_begin(struct schedule_model *m, const struct model_schedule *s,
                        const struct model_line *l, const struct jm_job *template, uint64_t first);
/* Notes that a worker has completed @j, or has @skipped its command. */
void model_period_job_completed(struct schedule_model *m, const struct jm_job *j, bool skipped);
/* Notes that @j has completed its run, or the run that it repeats. */
void model_period_completed(struct schedule_model *m, struct model_schedule *s,
                            const struct jm_job *j);
struct jm_result model_set_completed(struct schedule_model *m,
                                     const Chronos__Internal__V1__SetCompletedTick *x);
void model_periods_step(struct schedule_model *m, int64_t by_ms);
/* Returns what is wrong with @last_s as the last completed tick of @j, or NULL. */
const char *model_period_problem(struct schedule_model *m, const struct jm_job *j, int64_t last_s);
/* Returns true if a rejection that is no failure has decided the run of the job @first. */
bool model_run_is_rejected(const struct schedule_model *m, const struct model_job *first);
/* Returns true if the oldest open run of @s has an approval step whose rule is met. */
bool model_awaits_approval(const struct schedule_model *m, const struct model_schedule *s);
/* schedule_rerun.c */
struct jm_result model_rerun(struct schedule_model *m,
                             const Chronos__Internal__V1__RerunWorkflow *x);
/* schedule_hosts.c: the overlap policy for each worker. */
/* Returns true if the policy applies to each worker of the next run of @s. */
bool model_is_per_host(struct schedule_model *m, const struct model_schedule *s);
/* Returns what the run whose jobs are like @job does on the worker @id. */
enum jm_host_action model_host_action(struct schedule_model *m, const struct jm_job *job,
                                      const char *id);
/* Returns the number of workers that get a job in the run @job. *ret_skipped is the number of busy
 * workers that get none. */
size_t model_count_hosts(struct schedule_model *m, const struct jm_job *job, uint32_t *ret_skipped);
/* Counts the workers that get no job of the run @job only because they are lost. */
uint32_t model_count_lost(struct schedule_model *m, const struct jm_job *job);
/* Counts those that get none only because they are drained. */
uint32_t model_count_drained(struct schedule_model *m, const struct jm_job *job);
/* Updates s->failing after @job, a run's job or its retry, has finished. */
void model_note_worker(struct schedule_model *m, struct model_schedule *s,
                       const struct jm_job *job);
/* Returns the specification of the next run of @s. */
ProtobufCBinaryData model_job_spec(const struct schedule_model *m, const struct model_schedule *s);
/* schedule_retries.c: manual retries of runs. */
/* Sets open_run and awaits_overlap in the template of a retry. */
void model_retry_prepare(struct schedule_model *m, struct jm_job *retry, bool ignore_overlap);
void model_retry_opened(struct schedule_model *m, const struct jm_job *retry);
void model_retry_completed(struct schedule_model *m, struct model_schedule *s,
                           const struct jm_job *retry);
/* Releases the waiting retries that no open run blocks any more. */
void model_retries_release(struct schedule_model *m, struct model_schedule *s);
void model_retries_cancel_waiting(struct schedule_model *m, struct model_schedule *s);
/* Returns the history line of the run whose first job is @first, or NULL if it is no longer kept.
 */
struct model_line *model_line_of_run(struct model_schedule *s, uint64_t first);
/* Returns true if the current generation of @s skipped the tick because of its upstream schedules,
 * and has not run it since. */
bool model_awaits_rerun(struct model_schedule *s, const struct model_news *tick);
/* Returns the current outcome of a tick, or MODEL_NOT_YET if it is unknown. */
enum model_was model_outcome(struct schedule_model *m, struct model_schedule *s,
                             const struct model_news *tick, bool *ret_revised);
/* schedule_ahead.c: what a clock that was ahead leaves, and how it is put right. */
void model_ran(struct schedule_model *m, struct model_schedule *s, int64_t tick_s);
void model_ran_not(struct model_schedule *s, int64_t tick_s);
bool model_has_run(const struct model_schedule *s, int64_t tick_s);
void model_rewind(struct schedule_model *m, struct model_schedule *s);
void model_withdraw_line(struct schedule_model *m, struct model_schedule *s, struct model_line *l);
/* schedule_health.c: how runs ended, and what nodes say of it. */
void model_health_job(struct schedule_model *m, struct model_schedule *s, const struct model_job *j,
                      int state);
/* A retry has completed one job of the run that begins with @first. */
void model_health_mended(struct schedule_model *m, struct model_schedule *s,
                         struct model_job *first);
struct jm_result model_acknowledge(struct schedule_model *m,
                                   const Chronos__Internal__V1__AcknowledgeFailure *x);
/* Returns true if the current definition of @s has a job in the queue with @queue_hash. */
bool model_uses_queue(const struct model_schedule *s, uint64_t queue_hash);
/* Returns true if the run that begins with the job @first is among the newest 20. */
/* Counts @batch, which a run of @s has submitted, like a failed run. */
void model_health_batch_failed(struct schedule_model *m, struct model_schedule *s,
                               const struct jm_job *batch);
/* Withdraws that failure, because @retry has reopened the batch and completed. */
void model_health_batch_repaired(struct schedule_model *m, const struct jm_job *retry);
bool model_is_recent(const struct model_schedule *s, uint64_t first);
void model_health_line(struct schedule_model *m, struct model_schedule *s,
                       const struct model_line *l, bool withdrawn);
/* Allows the current entry to cause the messages about promises that the rules ask for. */
void model_health_permit(struct schedule_model *m);
void checker_health(struct schedule_model *m, struct sim_node *n, struct model_schedule *s);
/* Expects the notification about a failure if a rule has begun to ask for it. */
void model_health_report(struct schedule_model *m, struct model_schedule *s);
bool model_is_missed(int reason);
/* Notes the end of @retry. @completed_run is true if it has completed a finished run. */
void model_health_retry(struct schedule_model *m, struct model_schedule *s,
                        const struct jm_job *retry, bool completed_run);
/* Expects the notifications about the unfinished runs of @s, which is being deleted. */
void model_health_deleted(struct schedule_model *m, const struct model_schedule *s);
/* Distinguishes the subject of a message about a single run from that of its schedule. */
#define MODEL_SINGLE_RUN(subject) ((subject) + 1)
struct jm_audience model_audience(const struct schedule_model *m, const struct model_schedule *s);
/* Allows the current entry to send @event about @s to the recipients of the rules that ask for it.
 */
void model_permit(struct schedule_model *m, const struct model_schedule *s, int event);
/* schedule_backstop.c: due ticks without a success. */
void model_backstop_line(struct schedule_model *m, struct model_schedule *s,
                         const struct model_line *l);
/* A run has finished in @state, or a retry has completed one. */
void model_backstop_run(struct schedule_model *m, struct model_schedule *s, int state,
                        int64_t ended_ms);
void model_backstop_skip(struct schedule_model *m, struct model_schedule *s);
/* Notes a run that has completed although a guard kept its command from running. */
void model_backstop_guard(struct schedule_model *m, struct model_schedule *s, int64_t ended_ms);
void model_backstop_reject(struct model_schedule *s);
void checker_backstop(struct schedule_model *m, struct sim_node *n, const struct model_schedule *s,
                      const Chronos__Internal__V1__ScheduleRecord *rec);
/* schedule_stall.c: runs that do not happen. */
void model_stall_line(struct schedule_model *m, struct model_schedule *s,
                      const struct model_line *l);
/* Restarts the count of due ticks, because something deliberate has happened. */
void model_stall_excuse(struct model_schedule *s);
/* Allows the current entry to report a stall of @s. */
void model_stall_permit(struct schedule_model *m, struct model_schedule *s);
/* The current entry may end a stall of @s, or certainly ends it. */
void model_stall_may_end(struct schedule_model *m, struct model_schedule *s);
void model_stall_ended(struct schedule_model *m, struct model_schedule *s);
void model_stall_command_done(struct schedule_model *m, bool clock_was_set);
void checker_stall(struct schedule_model *m, struct sim_node *n, struct model_schedule *s,
                   const struct fsm_schedule *v);
/* Checks a message that the notifier @to has received. */
void checker_stall_message(struct schedule_model *m, unsigned to, const struct jm_message *x);
/* schedule_deadlines.c: what is promised of runs. */
void model_promise_line(const struct schedule_model *m, const struct model_schedule *s,
                        struct model_line *l);
/* A job of a tick runs, or the run of a tick has ended so. */
void model_promise_run(struct schedule_model *m, const struct model_job *j, int state);
void checker_promises(struct schedule_model *m, struct sim_node *n, const struct model_schedule *s,
                      struct model_line *l, unsigned promises);
/* schedule_follow.c: those that follow others. */
bool model_follows(const struct model_schedule *s);
bool model_is_followed(const struct schedule_model *m, uint64_t seq);
/* Whom a definition names; FSM_OK or the refusal. @self NULL: it is new. */
int model_follow_read(struct schedule_model *m, const struct model_schedule *self, const char *name,
                      const Chronos__V1__ScheduleSpec *spec, struct model_before *ret);
void model_follow_note(struct schedule_model *m, struct model_news n);
void model_follow_drop(struct schedule_model *m, struct model_schedule *s);
void model_follow_settle(struct schedule_model *m);
uint64_t model_add_line(struct schedule_model *m, struct model_schedule *s, struct model_line l);
struct model_schedule *model_by_name(struct schedule_model *m, const char *name);
struct model_line *model_line_at(struct model_schedule *s, uint64_t ordinal);
/* A pause that is over by itself. */
void model_touch(struct schedule_model *m, struct model_pause *p);

/* ---- checker_schedules.c -------------------- */

/* What the leader decided, against the oracle: before it is applied to the model. */
void checker_ticks(struct schedule_model *m, const struct model_schedule *s,
                   const Chronos__Internal__V1__ScheduleTicks *item);
/* Checks the ticks that an edit keeps and drops. @after is the new definition of @s. */
void checker_handover(struct schedule_model *m, const struct model_schedule *s,
                      const struct rule *after, const Chronos__Internal__V1__ScheduleHandover *h);

/* ---- schedule_revisions.c -------------------------------------------------------------------- */

/* Hashes a definition without its source and without the names of its upstream schedules. */
uint64_t model_definition_hash(struct world *w, ProtobufCBinaryData spec, ProtobufCBinaryData job);
/* Notes that @s gets the definition @hash. @has_other_upstreams covers the rest of it. */
void model_revise(struct schedule_model *m, struct model_schedule *s, uint64_t hash,
                  bool has_other_upstreams);
/* Returns the revision that a new run of @s records. */
uint64_t model_run_revision(const struct schedule_model *m, const struct model_schedule *s);
/* Compares the revisions of @s with those on the node, including the absence of older ones. */
void checker_revisions(struct schedule_model *m, struct sim_node *n, struct model_schedule *s);

/* ---- schedule_deleted.c -------------------- */

void model_schedule_free(struct model_schedule *s);
/* Like schedule_model_find(), but also finds a deleted schedule. */
struct model_schedule *schedule_model_find_any(struct schedule_model *m, uint64_t seq);
/* Returns a hash of the owner of @spec, or 0 if it has none. */
uint64_t model_owner(const Chronos__V1__ScheduleSpec *spec);
/* Returns a hash of the names of the existing schedules @seqs. */
uint64_t model_upstream_names(struct schedule_model *m, const uint64_t *seqs, size_t count);
/* Takes over @s, which is no longer among the existing schedules. */
void model_deleted_keep(struct schedule_model *m, struct model_schedule *s, bool pruned);
void model_deleted_unlink(struct schedule_model *m, struct model_schedule *s);
/* Finds the deleted schedule that the creation @p restores, or NULL. Returns an fsm_code. */
int model_deleted_find(struct schedule_model *m, const Chronos__Internal__V1__PutSchedule *p,
                       const Chronos__V1__ScheduleSpec *spec, struct model_schedule **ret);
struct jm_result model_purge(struct schedule_model *m,
                             const Chronos__Internal__V1__PurgeSchedulesItem *x);
/* J161: the node has exactly the deleted schedules of the model, in the same order. */
void checker_deleted(struct schedule_model *m, struct sim_node *n);
