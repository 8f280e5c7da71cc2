/* Finds options that are valid but have no effect. They are not rejected, because released programs
 * may set them. Pure. */
#pragma once

#include "chronos/v1/schedule.pb-c.h"

#define UNUSED_OPTION_JOB_TEXTS 5 /* the number of sentences that a job can get */

/* These return a static sentence about the first such option, or NULL. */
const char *unused_option_of_job(const Chronos__V1__JobSpec *s);
const char *unused_option_of_schedule(const Chronos__V1__ScheduleSpec *s);
