/* Decides which schedules one `schedule apply` deletes, and reports those that it leaves behind
 * (ADR-0097). Thread: the caller's.
 *
 * Frozen with edition 1; see by_path.h. */
#pragma once

#include "cli/apply/edition1/schedule_claims.h"

struct prune {
    /* The caller sets these. */
    const struct claims *claims;
    struct arena *arena;
    struct prune_guard *guard;
    struct schedule_list wanted; /* the definitions, by name */
    const char *pipe;            /* a new source for pipes, unless the survey finds their old one */

    bool knows_sources;
    size_t left; /* the schedules that are drift, because this deployment has left them behind */
    struct prune_deployment *first_deployment;
    struct prune_extra *first_extra, **last_extra;
};

/* These are the callbacks of struct schedule_plan_options. @arg is a struct prune. */
int prune_survey(void *arg, struct client *client, bool knows_sources) _must_check_;
enum schedule_claim prune_claim(void *arg, const Chronos__V1__Schedule *stored, const char *source);
bool prune_judge(void *arg, const Chronos__V1__Schedule *stored);
void prune_show_left(void *arg, struct buf *json);
void prune_mark_left(void *arg, struct client *client);

/* Prints the schedules that were kept, and the reason for deleting those of another source. */
void prune_report(const struct prune *p);
