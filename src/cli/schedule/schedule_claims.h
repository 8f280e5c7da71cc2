/* Decides which stored schedules one `schedule apply` may change and delete (ADR-0097).
 * Thread: the caller's. */
#pragma once

#include "cli/schedule/cli_schedule.h"
#include "cli/schedule/schedule_source.h"

struct claims {
    /* The command line. */
    struct arena *arena;
    const struct source_root *roots; /* one for each path */
    size_t count;
    bool prune, all, has_labels, take_over;
    bool has_source; /* --source names the deployment */
    bool only_files; /* all paths are files after -f, as in release 0.4.0 */

    /* The evidence from the stored schedules that the files define. */
    struct claims_note *moves;    /* the earlier sources of the files */
    struct claims_note *shared;   /* the other sources that own one of them */
    struct claims_note *creators; /* the callers that created them */
    bool owns;                    /* the paths already own a schedule */
    bool adopts;                  /* one of them has no owner */

    /* The schedules that --prune keeps. */
    struct claims_note *kept;
};

/* These are the callbacks of struct schedule_plan_options. @arg is a struct claims. */
enum schedule_claim claims_claim(void *arg, const Chronos__V1__Schedule *stored,
                                 const char *source);
int claims_before_prune(void *arg, struct client *client) _must_check_;
bool claims_may_prune(void *arg, const Chronos__V1__Schedule *stored, bool knows_sources);
int claims_after_prune(void *arg) _must_check_;

/* Reports the schedules that --prune has kept. */
void claims_print_kept(const struct claims *c);
