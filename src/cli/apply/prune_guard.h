/* Finds the effects of a prune that are usually accidents. If the command permits an effect, the
 * guard prints a warning. Otherwise, it rejects the plan. Thread: the caller's. */
#pragma once

#include "base/arena.h"
#include "base/buf.h"
#include "cli/apply/schedule_files.h"

#include "chronos/v1/schedule.pb-c.h"

enum prune_risk {
    /* A paused schedule is deleted. After a rollback, the next deployment would start it again. */
    PRUNE_RISK_PAUSED,
    /* A schedule is deleted, and the files define none of its source's existing schedules. This
     * happens if a team copies another team's file without changing its source. */
    PRUNE_RISK_WHOLE_SOURCE,
    /* A schedule is deleted, its file was not passed, and the files define none of that file's
     * schedules. The file may have been deleted, or only omitted from the command line. */
    PRUNE_RISK_WHOLE_FILE,
    /* A schedule is kept although it may have belonged to this deployment. */
    PRUNE_RISK_LEFT_BEHIND,
};
#define PRUNE_RISK_COUNT (PRUNE_RISK_LEFT_BEHIND + 1)

struct prune_guard {
    /* The caller sets these, and zeroes the rest. */
    struct arena *arena;
    const struct schedule_files *files;
    bool permits[PRUNE_RISK_COUNT];

    struct defined_source *first_source;
    struct prune_finding *first_finding, *last_finding;
    bool has_deletions;
};

/* Notes that the files define the existing schedule @stored. Call it before any deletion. */
void prune_guard_note_defined(struct prune_guard *g, const Chronos__V1__Schedule *stored);
/* Returns true if prune_guard_note_defined() has received a schedule with the name of @source. */
bool prune_guard_is_defined(const struct prune_guard *g, const char *source);
/* Notes that the plan deletes @stored. */
void prune_guard_note_deleted(struct prune_guard *g, const Chronos__V1__Schedule *stored);
/* Notes that the plan leaves @stored behind. If that is permitted, the caller reports it. */
void prune_guard_note_left(struct prune_guard *g, const Chronos__V1__Schedule *stored);

/* Returns true if the plan has an effect that is not permitted. */
bool prune_guard_rejects(const struct prune_guard *g);
/* Prints the errors if the plan is rejected, and otherwise the warnings, on standard error. */
void prune_guard_print(const struct prune_guard *g);
/* Appends an object for each finding to the JSON list @out. */
void prune_guard_as_json(const struct prune_guard *g, struct buf *out);
