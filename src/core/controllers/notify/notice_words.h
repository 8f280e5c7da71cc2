/* The parts of a notification that all formats share. Pure. */
#pragma once

#include "base/buf.h"
#include "core/controllers/notify/notice_text.h"
#include "lib/codec/buf_writer.h"

typedef Chronos__Internal__V1__NoticeRecord notice;

/* The description of one event. Each string is a single line, and is "" if it does not apply. */
struct notice_words {
    const char *id;
    const char *headline; /* such as "schedule nightly is failing" */
    const char *why;      /* such as "exit code 7" or "step verify: exit code 7" */
    const char *run_id;   /* of the workflow run to which the job belongs */
    const char *rerun;    /* the command that reruns it, if it did not complete */
    const char *host;
    const char *command; /* without its passwords; it may have several lines */
    const char *params;  /* such as "ORDER=7, DAY=2026-07-01" */
    const char *url;     /* of the page in the dashboard */
};

/* Describes @x, allocating in @a. Returns 0 or -ENOMEM. */
int notice_words(const struct notice_origin *origin, const notice *x, struct arena *a,
                 struct notice_words *ret) _must_check_;
/* Returns true if @x stands for several events of one task, of which it describes the first. */
bool notice_is_rollup(const notice *x);
/* Returns true if @x ends a failure, but runs with their own values keep the schedule failing. */
bool notice_is_still_failing(const notice *x);
/* Returns the value of parameter @i of @x without its passwords, or NULL if out of memory. */
const char *notice_param(const notice *x, size_t i, struct arena *a);
/* Returns a copy of @text in which control characters are spaces, or NULL if out of memory. */
char *notice_one_line(const char *text, struct arena *a);
/* Returns a copy of @text in @a, without terminal escape sequences and followed by a NUL. Its data
 * is NULL if out of memory. */
struct slice notice_without_escapes(struct slice text, struct arena *a);

static inline size_t notice_members_count(const notice *x) {
    return x->members ? x->members->n_events : 0;
}

/* ---- notice_webhook.c -------------------- */

/* Appends the JSON body of a webhook to @b. Its errors are -ENOMEM and ERR_LIMIT. */
void notice_webhook_write(const struct notice_origin *origin, const notice *x,
                          const struct notice_words *w, struct arena *a, struct buf_writer *b);
