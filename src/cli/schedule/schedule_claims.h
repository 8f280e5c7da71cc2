/* Decides which stored schedules one `schedule apply` may change (ADR-0097). Thread: the caller's.
 */
#pragma once

#include "cli/schedule/cli_schedule.h"
#include "cli/schedule/schedule_source.h"

/* The command line. */
struct claims {
    const struct source_path *paths;
    size_t count;
    const struct arg_list *labels;
    bool prune, check, all, take_over;
};

/* Returns the source of the file or pipe that owns @stored, or "". */
const char *claims_source_of(const Chronos__V1__Schedule *stored);
/* Returns true if the command's names or paths own @source. */
bool claims_own(const struct claims *c, const char *source);
/* Returns true if @test holds for @source and the location of any of the paths. */
bool claims_locate(const struct claims *c, const char *source,
                   bool (*test)(const char *source, const struct source_root *root));
/* Returns true if any path is a directory or has a name. */
bool claims_have_prefix(const struct claims *c);
/* Returns the claim to @stored by its owner alone, without regard to moves. */
enum schedule_claim claims_by_owner(const struct claims *c, const Chronos__V1__Schedule *stored);
/* Returns what a definition with the source @source may do to @stored. */
enum schedule_claim claims_decide(const struct claims *c, const Chronos__V1__Schedule *stored,
                                  const char *source);
