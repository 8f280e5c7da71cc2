/* The checks of access_scope.c from which scope_methods.c builds the check of each method. Thread:
 * the event loop. */
#pragma once

#include "server/api/access/access.h"

#include "chronos/v1/schedule_service.pb-c.h"

#define LOOK_BYTES_MAX (16UL * 1024 * 1024) /* enough for one record */

/* Returns 0 if @t may see the job, FSM_READ_NOT_FOUND if the job does not exist or is out of scope,
 * or a negative error. */
int access_look_job(struct api *a, const struct fsm_token *t, uint64_t seq);
/* Returns true if the object may be missing only because the local state is stale. */
bool access_is_too_early(const struct api_call *call, int r);
enum access_verdict access_job_verdict(struct api_call *call, uint64_t seq);
enum access_verdict access_schedule_verdict(struct api_call *call, const char *name,
                                            const char *field);
bool access_is_limited_to_kinds(const struct fsm_token *t);
enum access_verdict access_check_queue(struct api_call *call, const char *queue, const char *field);
/* Returns the verdict for the result @r of reading the run of the job @seq. */
enum access_verdict access_run_verdict(struct api_call *call, uint64_t seq, int r);
enum access_verdict access_check_job(struct api_call *call, const Chronos__V1__JobSpec *spec);
bool access_is_viewer(const struct fsm_token *t);
enum access_verdict access_check_scheduled_jobs(struct api_call *call,
                                                const Chronos__V1__ScheduleSpec *spec);
enum access_verdict access_check_schedule(struct api_call *call,
                                          const Chronos__V1__ScheduleSpec *spec);
/* Calls check_run() for the job, or for each step, of the stored schedule @name. */
enum access_verdict access_check_stored_job(struct api_call *call, const char *name,
                                            bool redefines);
