/* Rejects a job whose secrets would make every attempt fail, when the job or the secret is defined.
 *
 * The state machine checks only that a secret exists, because it cannot decrypt values. These
 * checks are advisory: a value can change later, and a node without the key file sees only sizes.
 * The worker therefore checks again. No message contains a value. Thread: the event loop. */
#pragma once

#include "server/api/api_call.h"

#include "chronos/v1/schedule.pb-c.h"

enum { SECRET_CHECK_MISSING = 1, SECRET_CHECK_UNUSABLE };

/* Checks the secrets of the validated @job. Returns 0, a negative error, or one of the values above
 * with the reason in *ret_why. */
int secret_check_job(struct api_call *call, const Chronos__V1__JobSpec *job,
                     struct errtext *ret_why) _must_check_;
/* Checks the job or the steps of the validated @spec. Returns true if they pass. Otherwise the call
 * has failed or will be restarted. */
bool secret_check_schedule(struct api_call *call, const Chronos__V1__ScheduleSpec *spec);
/* Returns true unless replacing the secret @name with @value would break a schedule. Otherwise the
 * call has failed. */
bool secret_check_change(struct api_call *call, const char *name, struct slice value);
