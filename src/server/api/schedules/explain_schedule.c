/* Explain's line about a schedule: when it runs next, or why not, and what its last tick did.
 * Thread: the loop's. */
#include "server/api/jobs/explain.h"

#include "server/api/access/redact.h"
#include "server/api/jobs/convert.h"
#include "server/api/message_check.h"
#include "server/api/schedules/schedule_rpc.h"
#include "base/units.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* A watermark that is no further ahead is that of another clock. */
#define WATERMARK_AHEAD_MS 2000

static void put_runs(struct explain_line *l, struct api *a,
                     const Chronos__Internal__V1__ScheduleRecord *rec) {
    Chronos__Internal__V1__JobRecord *job;

    if (rec->n_open_runs == 0)
        return;
    line_put(l, "; run ");
    line_put_job(l, rec->open_runs[0]);
    line_put(l, " is still open");
    if (fsm_read_job(replica_fsm(a->replica), rec->open_runs[0], &a->scratch, &job) == 0) {
        line_put(l, " since ");
        line_put_time(l, job->created_at_ms);
        line_put(l, " (%s)", convert_state_name(job->state));
    }
    if (rec->n_open_runs > 1)
        line_put(l, " and %zu more", rec->n_open_runs - 1);
    if (rec->n_buffered > 0)
        line_put(l, ", %zu tick%s for it to end", rec->n_buffered,
                 rec->n_buffered == 1 ? " waits" : "s wait");
}

/* Of what it follows: which run decided it. */
static void put_not_followed(struct explain_line *l, const Chronos__Internal__V1__TickRecord *t) {
    if (t->job_seq == 0) {
        line_put(l, "%s did not run then", t->after);
        return;
    }
    line_put(l, "of how run ");
    line_put_job(l, t->job_seq);
    line_put(l, " of %s ended", t->after);
}

static void put_reason(struct explain_line *l, const Chronos__Internal__V1__TickRecord *t) {
    switch (t->reason) {
    case CHRONOS__V1__TICK_REASON__TICK_REASON_WINDOW:
        line_put(l, "it was older than the catch-up window");
        break;
    case CHRONOS__V1__TICK_REASON__TICK_REASON_MISSED:
        line_put(l, "it was late, and the missed policy did not run it");
        break;
    case CHRONOS__V1__TICK_REASON__TICK_REASON_OVERLAP:
        line_put(l, "run ");
        if (t->job_seq > 0)
            line_put_job(l, t->job_seq);
        line_put(l, " was still open");
        break;
    case CHRONOS__V1__TICK_REASON__TICK_REASON_PAUSED:
        line_put(l, "it was paused");
        break;
    case CHRONOS__V1__TICK_REASON__TICK_REASON_CAP:
        line_put(l, "too many were waiting or running");
        break;
    case CHRONOS__V1__TICK_REASON__TICK_REASON_EXPIRED:
        line_put(l, "max_runs was used up");
        break;
    case CHRONOS__V1__TICK_REASON__TICK_REASON_DELETED:
        line_put(l, "the schedule was edited before it could start");
        break;
    case CHRONOS__V1__TICK_REASON__TICK_REASON_WITHDRAWN:
        line_put(
            l,
            "the cluster's clock was ahead; that was withdrawn, and it is decided anew when due");
        break;
    case CHRONOS__V1__TICK_REASON__TICK_REASON_RAN_BEFORE:
        line_put(l, "it ran before, while the cluster's clock was ahead");
        break;
    case CHRONOS__V1__TICK_REASON__TICK_REASON_NOT_FOLLOWED:
        put_not_followed(l, t);
        break;
    case CHRONOS__V1__TICK_REASON__TICK_REASON_UNSPECIFIED:
    case CHRONOS__V1__TICK_REASON__TICK_REASON_ON_TIME:
    case CHRONOS__V1__TICK_REASON__TICK_REASON_FAILOVER:
    case CHRONOS__V1__TICK_REASON__TICK_REASON_CATCH_UP:
    case CHRONOS__V1__TICK_REASON__TICK_REASON_TRIGGER:
    case CHRONOS__V1__TICK_REASON__TICK_REASON_BACKFILL:
    case CHRONOS__V1__TICK_REASON__TICK_REASON_BUFFERED:
    case CHRONOS__V1__TICK_REASON__TICK_REASON_FOLLOWED:
    case _CHRONOS__V1__TICK_REASON_IS_INT_SIZE:
        line_put(l, "reason %d", (int) t->reason);
        break;
    }
}

static void put_last_tick(struct explain_line *l, struct api_call *call,
                          const Chronos__Internal__V1__ScheduleRecord *rec) {
    struct api *a = call->api;
    Chronos__Internal__V1__TickRecord *t;

    if (rec->next_ordinal <= rec->first_ordinal ||
        fsm_read_tick(replica_fsm(a->replica), rec->seq, rec->next_ordinal - 1, &a->scratch, &t) !=
            0)
        return;
    line_put(l, "; the last tick, ");
    line_put_time(l, MAX(t->last_tick_s, t->tick_s) * 1000);
    if (t->waiting) {
        line_put(l, ", waits for run ");
        line_put_job(l, t->job_seq);
        line_put(l, " to end");
    } else if (t->fired) {
        line_put(l, ", became ");
        line_put_job(l, t->job_seq);
    } else if (redact_hides_upstream(call, t->after)) {
        line_put(l, ", was skipped because of an upstream schedule that this token cannot see");
    } else {
        line_put(l, ", was skipped because ");
        put_reason(l, t);
    }
}

static void put_last_run(struct explain_line *l, const Chronos__Internal__V1__ScheduleRecord *rec,
                         struct arena *arena) {
    struct fsm_run runs[FSM_SCHEDULE_RUNS_MAX];
    size_t n = fsm_schedule_runs(rec, runs);
    const struct fsm_run *run;
    const char *line = message_text(slice_of(rec->last_line.data, rec->last_line.len), arena);
    Chronos__Internal__V1__JobRecord job = CHRONOS__INTERNAL__V1__JOB_RECORD__INIT;

    if (n == 0)
        return;
    run = &runs[n - 1];
    line_put(l, "; its last run, ");
    line_put_job(l, run->job_seq);
    line_put(l, ", %s at ",
             run->state == CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED      ? "failed"
             : run->state == CHRONOS__V1__JOB_STATE__JOB_STATE_COMPLETED ? "completed"
                                                                         : "was cancelled");
    line_put_time(l, run->ended_ms);
    if (run->state == CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED) {
        job.failure_reason = run->reason;
        job.exit_code = run->exit_code;
        job.term_signal = run->term_signal;
        line_put(l, ": ");
        line_put_failure(l, &job);
    }
    if (line && line[0] != '\0') {
        line_put(l, "; its output ends with ");
        line_put_quoted(l, line);
    }
    if (rec->consecutive_failures > 1) {
        line_put(l, "; %" PRIu64 " runs in a row have failed since ", rec->consecutive_failures);
        line_put_time(l, rec->broken_since_ms);
    }
}

/* Ticks of the future have been decided; at feature level 2 that is taken back within a moment. */
static void put_ahead(struct explain_line *l, struct api *a, const struct fsm_schedule *s) {
    if (s->watermark_s * 1000 <= replica_wall(a->replica).ms + WATERMARK_AHEAD_MS)
        return;
    line_put(l, "; its ticks up to ");
    line_put_time(l, s->watermark_s * 1000);
    line_put(l, " were decided while the cluster's clock was ahead");
    if (fsm_feature_level(replica_fsm(a->replica)) < 2)
        line_put(l, ": it goes on when all nodes are upgraded");
}

static void put_next(struct explain_line *l, const struct schedule_rpc_next *next,
                     const struct timetable *t) {
    const struct zone *zone = t ? timetable_zone(t) : NULL;
    char local[PREVIEW_LOCAL_BYTES];

    if (next->run_ms == 0)
        return;
    line_put(l, "next run at ");
    line_put_time(l, next->run_ms);
    if (zone && zone->tz) {
        preview_local(zone->tz, next->run_tick_s, local);
        line_put(l, " (%s)", local);
    }
    if (next->run_ms != next->run_tick_s * 1000) {
        line_put(l, " for the tick of ");
        line_put_time(l, next->run_tick_s * 1000);
    }
    if (next->note == CRON_NOTE_MOVED)
        line_put(l, ", " PREVIEW_NOTE_MOVED);
}

static void put_after(struct explain_line *l, const Chronos__V1__ScheduleSpec *spec,
                      const char *between) {
    struct arena arena;
    const char *text;

    arena_init(&arena, EXPLAIN_LINE_BYTES_MAX * 4);
    text = schedule_rpc_after_text(spec, &arena);
    line_put(l, "%sit runs %s", between, text ? text : "after others");
    arena_done(&arena);
}

static void put_state(struct explain_line *l, const Chronos__Internal__V1__ScheduleRecord *rec,
                      const Chronos__V1__ScheduleSpec *spec, const struct schedule_rpc_pause *pause,
                      const struct schedule_rpc_next *next, const struct timetable *t,
                      const char *error) {
    const char *between = "";

    if (rec->alarm[0] != '\0' || error[0] != '\0') {
        line_put(l, "it does not fire: ");
        line_put_quoted(l, rec->alarm[0] != '\0' ? rec->alarm : error);
        between = "; ";
    }
    if (pause->paused) {
        line_put(l, "%spaused", between);
        if (pause->until_ms > 0) {
            line_put(l, " until ");
            line_put_time(l, pause->until_ms);
        }
        if (pause->reason[0] != '\0') {
            line_put(l, ": ");
            line_put_quoted(l, pause->reason);
        }
        between = "; ";
    }
    if (next->run_ms != 0) {
        line_put(l, "%s", between);
        put_next(l, next, t);
    } else if (next->finished && rec->max_runs > 0 && rec->runs_counted >= rec->max_runs) {
        line_put(l, "%sfinished: all of its %" PRIu64 " runs are used up", between, rec->max_runs);
    } else if (next->finished) {
        line_put(l, "%sfinished: no instant is left to fire at", between);
    } else if (spec->n_after > 0) {
        put_after(l, spec, between);
    } else if (between[0] == '\0') {
        line_put(l, "it runs only when it is triggered");
    }
}

/* Where that is known, who made it what it is. */
static void put_authors(struct explain_line *l, const Chronos__Internal__V1__ScheduleRecord *rec) {
    if (rec->created_by[0] != '\0') {
        line_put(l, "; created by ");
        line_put_quoted(l, rec->created_by);
        line_put(l, " at ");
        line_put_time(l, rec->created_at_ms);
    }
    if (rec->updated_by[0] != '\0' && rec->updated_at_ms != rec->created_at_ms) {
        line_put(l, "; changed by ");
        line_put_quoted(l, rec->updated_by);
        line_put(l, " at ");
        line_put_time(l, rec->updated_at_ms);
    }
}

void explain_schedule(struct api_call *call, const char *name) {
    _cleanup_(timetable_unrefp) struct timetable *t = NULL;
    Chronos__Internal__V1__ScheduleRecord *rec;
    Chronos__V1__ScheduleSpec *spec;
    const struct fsm_schedule *s;
    struct schedule_rpc_pause pause;
    struct schedule_rpc_next next;
    struct api *a = call->api;
    struct errtext e = {0};
    struct explain_line l;

    if (schedule_rpc_find(call, name, &s, &rec) != 0 ||
        schedule_rpc_definition(call, rec, &spec, &t, &e) != 0)
        return;
    if (schedule_rpc_pause_of(a, s, rec, &a->scratch, &pause) < 0) {
        api_fail_memory(call);
        return;
    }
    if (t && timetable_zone(t) && !timetable_zone(t)->tz)
        e = timetable_zone(t)->error;
    schedule_rpc_next(a, s, rec, spec, t, &next);
    line_init(&l);
    line_put(&l, "%s: ", rec->name);
    put_state(&l, rec, spec, &pause, &next, t, e.s);
    put_ahead(&l, a, s);
    put_runs(&l, a, rec);
    put_last_tick(&l, call, rec);
    put_last_run(&l, rec, &a->scratch);
    put_authors(&l, rec);
    line_reply(&l, call);
}
