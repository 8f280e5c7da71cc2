/* Finds valid settings of a schedule's times that probably do not mean what their author intended.
 * They cause warnings, and never change the ticks. Pure. Thread: any. */
#pragma once

#include "base/err.h"
#include "lib/cron/tz.h"

#include "chronos/v1/schedule.pb-c.h"

#define DOUBTS_MAX 3

/* Returns true, with a sentence in *ret, if the expression @text looks like one of Amazon
 * EventBridge or Quartz, and has another meaning there. */
bool doubts_of_syntax(const char *text, bool and_days, struct errtext *ret);
/* Returns a hint to append to the error about the invalid expression @text, or "". */
const char *doubts_hint(const char *text);
/* Stores one sentence for each kind of doubt about @spec in @ret, and returns their number. @tz is
 * its zone, or NULL for UTC. */
size_t doubts_of_schedule(const Chronos__V1__ScheduleSpec *spec, const struct tz *tz, int64_t now_s,
                          struct errtext ret[DOUBTS_MAX]);
