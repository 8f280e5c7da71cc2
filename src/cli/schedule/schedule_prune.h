/* Decides which schedules one `schedule apply` deletes, and reports those that it leaves behind
 * (ADR-0097). Thread: the caller's. */
#pragma once

#include "base/map.h"
#include "cli/schedule/schedule_claims.h"

struct prune {
    /* The caller sets these. */
    const struct claims *claims;
    struct arena *arena;
    struct schedule_list wanted; /* the definitions, by name */
    uint64_t new_pipe_id;        /* a random number */

    /* The survey sets these. */
    const char *pipe;        /* the source of the definitions from pipes without a name */
    struct bytesmap sources; /* by source */
    struct bytesmap extras;  /* the stored schedules without a definition, by name */
    struct prune_source *first_source;
    struct prune_extra *first_extra, **last_extra;
};

void prune_done(struct prune *p);

/* These are the callbacks of struct schedule_plan_options. @arg is a struct prune. */
int prune_survey(void *arg, struct client *client, bool knows_sources) _must_check_;
enum schedule_claim prune_claim(void *arg, const Chronos__V1__Schedule *stored, const char *source);
bool prune_deletes(void *arg, const Chronos__V1__Schedule *stored);
void prune_mark_left(void *arg, struct client *client);
bool prune_is_stray(void *arg, const Chronos__V1__Schedule *stored);

/* Prints the schedules that were kept. Returns how many of them this deployment has left behind. */
size_t prune_report(const struct prune *p);
