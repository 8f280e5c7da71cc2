/* Checks of what concerns queues: their settings, and what a job says of its place in one.
 * Results as validate_job.h has them. Pure. Thread: any. */
#pragma once

#include "server/api/validate/validate_job.h"

#include "chronos/v1/queue_service.pb-c.h"

/* The text names "spec.FIELD". */
int validate_job_line(Chronos__V1__JobSpec *s, struct errtext *reterr) _must_check_;
/* The text names "name". */
int validate_queue_name(const char *name, struct errtext *reterr) _must_check_;
/* The text names "settings.FIELD". */
int validate_queue_settings(const Chronos__V1__QueueSettings *s,
                            struct errtext *reterr) _must_check_;
