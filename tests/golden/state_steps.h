/* The steps that the writers of level 6 and later levels share.
 *
 * Their jobs have their own queue and notifier, so that the breaker and the queued notifications of
 * level 5 do not affect them. A function that returns a record allocates it from the fixture's
 * arena. */
#pragma once

#include "golden/state_writer.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define QUEUE "team-a"
#define WORKER "remote"
#define NOTIFIER "team"
/* An encoded RunParams in which DAY is declared and has the one-character @value. */
#define PARAMS(value)                                                                              \
    "\x0a\x08\x0a\x03"                                                                             \
    "DAY\x12\x01" value "\xa0\x0b\x01"

/* Writes a command whose result must be @code. */
void put_expecting(struct writer *w, const char *name, enum fsm_code code, struct bytes *b);
Chronos__Internal__V1__JobRecord *job(struct writer *w, uint64_t seq);
const struct fsm_worker *worker(struct writer *w, const char *id);
Chronos__Internal__V1__ScheduleRecord *schedule(struct writer *w, uint64_t seq);
Chronos__Internal__V1__TickRecord *last_tick(struct writer *w, uint64_t seq);
/* Writes a command that the token "root" has requested, and returns its audit record. */
Chronos__Internal__V1__AuditRecord *put_audited(struct writer *w, const char *name,
                                                const char *method, struct bytes *b);
/* Empties the queue of NOTIFIER, so that the next event joins no group. */
void write_deliveries(struct writer *w);
/* Returns the only notification of NOTIFIER, which must report the failure of job @seq. */
Chronos__Internal__V1__NoticeRecord *failure_notice(struct writer *w, uint64_t seq);
Chronos__Internal__V1__RegisterWorkerItem registration(const char *id, const char *abilities);
void write_worker(struct writer *w, Chronos__Internal__V1__RegisterWorkerItem item);
/* Returns a command that submits @spec to QUEUE. */
struct bytes *submission(const struct writer *w, Chronos__V1__JobSpec spec);
uint64_t put_spec(struct writer *w, const char *name, Chronos__V1__JobSpec spec);
void write_attempt(struct writer *w, uint64_t seq, const char *result);
/* Writes an attempt that reports a skipped command with @message. */
void write_skip(struct writer *w, uint64_t seq, const char *message);
void write_due(struct writer *w, int64_t after_ms);
/* Creates a schedule in QUEUE, and returns its number. @params may be NULL. */
uint64_t write_schedule(struct writer *w, const char *name, const char *params, bool on_each);
/* Triggers the schedule @seq, and returns the audit record. @params may be NULL. */
Chronos__Internal__V1__AuditRecord *write_trigger(struct writer *w, uint64_t seq,
                                                  const char *params);
/* Lets @count ticks of the schedule @seq pass, one per second, and returns the host's report of
 * them. If @count is 0, the report takes the schedule over. */
Chronos__Internal__V1__RecordHostTicksItem
host_report(struct writer *w, uint64_t seq, uint32_t count, Chronos__V1__TickReason reason);
/* Writes @item, and returns the job of its run, or 0. */
uint64_t put_report(struct writer *w, const char *name,
                    Chronos__Internal__V1__RecordHostTicksItem item);
/* Fails the first job from @seq on that is pinned to the worker @id, and returns that job. */
uint64_t write_pinned_failure(struct writer *w, uint64_t seq, const char *id);
