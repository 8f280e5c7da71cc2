/* Decides which stored schedules one `schedule apply` may change (ADR-0097). Thread: the caller's.
 *
 * Frozen with edition 1; see by_path.h. */
#pragma once

#include "cli/apply/apply_round.h"
#include "cli/apply/edition1/schedule_source.h"

/* The command line. */
struct claims {
    const struct source_path *paths;
    size_t count;
    const struct arg_list *labels;
    bool prune, check, all, take_over;
    bool prunes; /* the plan is that of a prune, also with --check */
};

/* Returns true if the command's names or paths own @source. */
bool claims_own(const struct claims *c, const char *source);
/* Returns the argument that the definitions with @source come from. */
const struct source_path *claims_path_of(const struct claims *c, const char *source);
/* Returns the closest relation of @source to the location of any argument. */
enum source_relation claims_relation(const struct claims *c, const char *source);
/* Returns true if @source is a file of a name from the key `source` that is beside the given files,
 * but is not among them. */
bool claims_omit(const struct claims *c, const char *source);
/* Returns true if any path is a directory or has a name. */
bool claims_have_prefix(const struct claims *c);
/* Returns the claim to @stored by its owner alone, without regard to moves. */
enum schedule_claim claims_by_owner(const struct claims *c, const Chronos__V1__Schedule *stored);
/* Returns what a definition with the source @source may do to @stored. For a source with a name,
 * SCHEDULE_CLAIM_MOVED holds only if the name is new, and takes over most of the deployment. */
enum schedule_claim claims_decide(const struct claims *c, const Chronos__V1__Schedule *stored,
                                  const char *source);
