/* Validates a schedule definition from a client, and converts it to its canonical form.
 *
 * The limits of single fields are declared in proto/chronos/v1/schedule.proto and enforced by
 * field_rules.h. This file adds the rules that involve syntax or several fields. The canonical form
 * is that of validate_job.h. In addition, a label of the job is dropped if the schedule has the
 * same one, because every run gets the schedule's labels. The same applies to the job of each step.
 * The job of a workflow is a placeholder: a noop job in the queue of the first step.
 * Pure, except that it looks up time zones. Thread: the loop's. */
#pragma once

#include "server/api/validate/validate_job.h"
#include "lib/cron/timetable.h"

#include "chronos/internal/v1/schedule.pb-c.h"

struct validate_schedule {
    struct zones *zones;
    int64_t now_s;  /* where the smallest interval between ticks is looked for from */
    bool with_job;  /* if false, spec.job and spec.steps are ignored */
    bool with_name; /* else the name may be missing */
    bool must_tick; /* refuse what can never fire after now_s (a new schedule) */
};

/* @spec     unpacked after message_check; changed in place; NULL is refused as missing
 * @arena    for what is sorted or completed; must live as long as @spec
 * @ret      the timetable, owned by the caller
 * 0; VALIDATE_BAD with "spec.field: limit"; -ENOMEM. */
int validate_schedule(Chronos__V1__ScheduleSpec *spec, const struct validate_schedule *o,
                      struct arena *arena, struct timetable **ret,
                      struct errtext *reterr) _must_check_;

/* Returns true if @s has expressions for times, and its timetable @t has no tick after @now_s. */
bool validate_schedule_never_fires(const Chronos__V1__ScheduleSpec *s, const struct timetable *t,
                                   int64_t now_s);

struct schedule_packed {
    struct slice spec; /* without its job; the jobs of its steps have the schedule's labels */
    struct slice job;  /* as every run gets it: its own labels and those of the schedule */
    ProtobufCBinaryData params; /* PutSchedule.params */
};

/* Returns VALIDATE_BAD if @spec or its job needs a feature level above @level, and 0 otherwise. */
int validate_schedule_level(const Chronos__V1__ScheduleSpec *spec, uint32_t level,
                            struct errtext *reterr) _must_check_;

/* Pack an accepted definition into @arena. 0; VALIDATE_BAD: too large; -ENOMEM. */
int validate_schedule_pack(Chronos__V1__ScheduleSpec *spec, struct arena *arena,
                           struct schedule_packed *ret, struct errtext *reterr) _must_check_;

/* Replaces the two parts of a packed definition with those from which the hash of a keyed request
 * is computed; see command_defaults_revert(). Returns 0 or -ENOMEM. */
int validate_schedule_hashed_form(struct slice *io_spec, struct slice *io_job,
                                  struct arena *arena) _must_check_;

/* The other way, for showing a record: the definition with its job, in the one form, in @arena.
 * Its jobs have no author_scope. NULL: the bytes do not decode, or memory is out. */
Chronos__V1__ScheduleSpec *validate_schedule_unpack(struct slice spec, struct slice job,
                                                    struct arena *arena) _must_check_;
/* Does the same for the record of a schedule. */
Chronos__V1__ScheduleSpec *
validate_schedule_stored(const Chronos__Internal__V1__ScheduleRecord *rec,
                         struct arena *arena) _must_check_;

/* Returns the value of PutSchedule.boot_worker for the validated @spec, which has a job. */
const char *validate_schedule_boot_worker(const Chronos__V1__ScheduleSpec *spec);
