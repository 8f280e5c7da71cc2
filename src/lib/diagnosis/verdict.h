/* The verdict on health, and its causes (ADR-0101). A node derives the cluster status and the
 * metrics from it. Pure. Thread: any. */
#pragma once

#include "lib/diagnosis/alarm.h"

#define VERDICT_SOURCE(x) CHRONOS__V1__VERDICT_SOURCE__VERDICT_SOURCE_##x
#define VERDICT_CAUSES_MAX (ALARM_KINDS + 32)
/* The verdict and `chronos check` are critical if more schedules than this are unhealthy. */
#define VERDICT_UNHEALTHY_MAX 1000U

/* A Verdict message with its storage. It must not be copied. */
struct verdict {
    Chronos__V1__Verdict message;
    Chronos__V1__VerdictCause *list[VERDICT_CAUSES_MAX], causes[VERDICT_CAUSES_MAX];
    char names[VERDICT_CAUSES_MAX][40], paused_text[288], no_leader_text[288];
};

/* Returns true if @name is that of an alarm about a component that makes no progress. Such a stall
 * causes other problems, so people must see it before them, whatever its severity. */
bool verdict_is_stall(const char *name);
/* Returns true if the alarm @x of the status @s is a cause of its verdict. Without a leader, most
 * alarms may be outdated. */
bool verdict_counts_alarm(const Chronos__V1__GetClusterStatusResponse *s,
                          const Chronos__V1__Alarm *x);

/* Initializes @v with the causes of the source CLUSTER. @pause_reason is NULL unless all work is
 * paused. @has_workers is true if a worker is alive, or if workers start on demand. */
void verdict_init(struct verdict *v, bool has_leader, const char *pause_reason, bool has_workers);
/* Counts @count problems of the kind @name. */
void verdict_add(struct verdict *v, Chronos__V1__VerdictSource source, const char *name,
                 Chronos__V1__Severity severity, uint64_t count);
/* Sets s->verdict to @v, with all causes except schedules. */
void verdict_attach(struct verdict *v, Chronos__V1__GetClusterStatusResponse *s);
