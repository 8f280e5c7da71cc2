/* The job commands, and the functions that fetch and follow one job. Thread: the caller's. */
#pragma once

#include "cli/view/job_view.h"

#include "chronos/v1/schedule_service.pb-c.h"

extern const struct arg_command cmd_job_submit;
extern const struct arg_command cmd_job_get;
extern const struct arg_command cmd_job_list;
extern const struct arg_command cmd_job_cancel;
extern const struct arg_command cmd_job_retry;
extern const struct arg_command cmd_job_dismiss;
extern const struct arg_command cmd_job_run_now;
extern const struct arg_command cmd_job_logs;
extern const struct arg_command cmd_job_wait;
extern const struct arg_command cmd_job_watch;
extern const struct arg_command cmd_job_close;
extern const struct arg_command cmd_job_members;
extern const struct arg_command cmd_job_reopen;

/* As cli_fail, for a call that named the job @id: text that cannot be an id names nothing, which
 * is "not found" for whoever asked. */
int cli_job_fail(const char *id, const struct client_error *e) _must_check_;

/* Fetch one job. Returns 0 and an owned reply, or the exit code after printing why. */
int cli_job_fetch(struct client *c, const char *id, Chronos__V1__GetJobResponse **ret) _must_check_;

/* Like cli_job_fetch(), but if the job was replaced, returns its newest replacement and reports
 * that on standard error. */
int cli_job_fetch_newest(struct client *c, const char *id,
                         Chronos__V1__GetJobResponse **ret) _must_check_;
/* Like workflow_fetch() if the job @id has the id of a run with several steps. Otherwise, leaves
 * *ret NULL. */
int cli_job_fetch_if_run(struct client *c, const char *id,
                         Chronos__V1__RunResponse **ret) _must_check_;
/* Prints up to @limit groups for @req, which has group_by_error set. Returns the exit code. */
int cli_job_list_groups(struct client *c, Chronos__V1__ListJobsRequest *req, uint64_t limit,
                        uint32_t output) _must_check_;

/* Returns the escaped headline of `why` for a pending job, or else "". The caller frees it. */
char *cli_job_why_pending(struct client *c, const Chronos__V1__Job *j);

/* Wait until @id has ended, or has begun an attempt after @after_attempt (UINT32_MAX: only its
 * end counts). With @progress a line on standard error is redrawn meanwhile.
 * If the job is replaced, waits for its replacement instead.
 * Returns 0 and the owned reply, or the exit code after printing why. */
int cli_job_wait(struct client *c, const char *id, uint32_t after_attempt, bool progress,
                 Chronos__V1__GetJobResponse **ret) _must_check_;

/* Copy the output of an attempt to standard output. @attempt 0 = the latest; @follow = until its
 * end. Returns the exit code, which is not 0 if the output is incomplete. */
int cli_job_copy_logs(struct client *c, const char *id, uint32_t attempt, bool follow) _must_check_;
/* Prints the output of each attempt until the job has finished. Returns 0 if the job completed
 * and the output of its last attempt is complete, or else the exit code. */
int cli_job_follow(struct client *c, const char *id) _must_check_;
/* Waits until the job has finished, and prints it. Returns 0 if it completed, or else the exit
 * code. */
int cli_job_wait_end(struct client *c, const char *id, uint32_t output) _must_check_;
/* Retries @j and its cancelled dependents. Returns the exit code. */
int cli_job_retry(struct client *c, const struct cli_common *common, const Chronos__V1__Job *j,
                  bool from_start) _must_check_;
