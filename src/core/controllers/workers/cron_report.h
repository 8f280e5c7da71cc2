/* Converts a host's report about its crontab entries to the items of RecordHostTicks (ADR-0088).
 *
 * The state machine knows no timetables, so this code finds the ticks that the host has passed
 * over. It only reads the state. Thread: the loop. */
#pragma once

#include "core/fsm/fsm.h"
#include "lib/cron/zones.h"

#include "chronos/v1/worker_service.pb-c.h"

struct cron_reporter {
    struct fsm *fsm;
    struct zones *zones;
    const struct fsm_worker *worker;
    const char *scope; /* the queues that its credentials allow, or NULL for all */
    int64_t now_ms;
    bool is_low; /* the leader's disk is nearly full, so the host must keep its new runs */
};

struct cron_record {
    Chronos__Internal__V1__RecordHostTicks body; /* it has no items if nothing changes */
    Chronos__V1__NodeCronAck ack;                /* the response, once they are applied */
};

/* Fills in @ret, which points into @arena and @from->worker. Returns 0, ERR_PROTO if @report is
 * malformed, or another negative error. */
int cron_report_convert(const struct cron_reporter *from,
                        const Chronos__V1__WorkerCronReport *report, struct arena *arena,
                        struct cron_record *ret) _must_check_;
/* Makes @io ask for the whole report again, unless @out has applied all items. @out may be NULL. */
void cron_report_check(const struct fsm_output *out, Chronos__V1__NodeCronAck *io);

/* Reads the schedule @seq. Returns its definition, with its job, if it mirrors a crontab entry, and
 * otherwise NULL. @ret_rec may be NULL. */
Chronos__V1__ScheduleSpec *cron_report_entry(struct fsm *f, uint64_t seq, struct arena *arena,
                                             Chronos__Internal__V1__ScheduleRecord **ret_rec);

/* Returns true if each start in @q needs the cluster's permission. @q may be NULL. */
bool cron_report_limits_starts(const struct fsm_queue *q);
/* Describes how @w starts the schedule @s in @queue. @s and its @rec are NULL for a new entry. */
Chronos__V1__CronStart cron_report_start(const struct fsm *f, const struct fsm_worker *w,
                                         const struct fsm_schedule *s,
                                         const Chronos__Internal__V1__ScheduleRecord *rec,
                                         const char *queue, int64_t now_ms);
