/* What the files of Explain share: the line that they write. Private to api/.
 *
 * explain.c           the call, and the line
 * explain_job.c       about a job
 * explain_queue.c     what of its queue keeps a job waiting
 * explain_schedule.c  about a schedule
 * Thread: the loop's. */
#pragma once

#include "server/api/api_impl.h"
#include "base/buf.h"

#define EXPLAIN_LINE_BYTES_MAX 4096

/* What does not fit, or finds no memory, is seen by line_reply(). */
struct explain_line {
    struct buf text;
    int failed;
};

void line_init(struct explain_line *l);
void line_put(struct explain_line *l, const char *fmt, ...) _printf_(2, 3);
/* A client's text inside the line: what would break it is replaced. */
void line_put_quoted(struct explain_line *l, const char *text);
void line_put_time(struct explain_line *l, int64_t ms);
void line_put_job(struct explain_line *l, uint64_t seq);
/* Why the job of @rec has failed. */
void line_put_failure(struct explain_line *l, const Chronos__Internal__V1__JobRecord *rec);
/* Hides the ids in the line so far of jobs that the caller may not see. */
void line_hide_jobs(struct explain_line *l, struct api_call *call);
/* Answer @call, and free the line. */
void line_reply(struct explain_line *l, struct api_call *call);

void explain_job(struct api_call *call, uint64_t seq);
void explain_schedule(struct api_call *call, const char *name);
