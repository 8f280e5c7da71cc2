/* Records the scope of a command's author in JobSpec.author_scope, and rejects the definitions that
 * no worker could run within that scope (ADR-0141). Thread: the event loop. */
#pragma once

#include "lib/job/author_scope.h"
#include "server/api/api_impl.h"
#include "server/api/validate/validate_schedule.h"

/* Writes the scope to record for the caller to @out. It is "" for an admin, if authentication is
 * off, and below the feature level of the field. Returns @out. */
const char *authors_caller(const struct api_call *call, char out[AUTHOR_SCOPE_BYTES]);
/* Returns false with the reason if the known workers of @job may not run it for @scope. @field is
 * the path of @job in the request. */
bool authors_have_worker(const struct api_call *call, const Chronos__V1__JobSpec *job,
                         const char *scope, const char *field, struct errtext *ret_why);

/* The following functions return false if the call has failed or will be restarted. */

/* Replaces @packed, the encoding of the validated @spec, with one that has the scope. @rec is the
 * definition that @spec replaces, or NULL. */
bool authors_sign_schedule(struct api_call *call, Chronos__V1__ScheduleSpec *spec,
                           const Chronos__Internal__V1__ScheduleRecord *rec,
                           struct schedule_packed *packed) _must_check_;
/* Sets the scope of @job, a copy of the job of @rec with the caller's arguments or variables. */
bool authors_sign_run(struct api_call *call, Chronos__V1__JobSpec *job,
                      const Chronos__Internal__V1__ScheduleRecord *rec) _must_check_;
/* Checks that the caller may pass undeclared variables to the steps of the workflow @rec. */
bool authors_allow_variables(struct api_call *call,
                             const Chronos__Internal__V1__ScheduleRecord *rec) _must_check_;
