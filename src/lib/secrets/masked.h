/* Masked values of variables and headers, and passwords in the other texts of a definition.
 *
 * A caller who may not see the values receives MASKED_VALUE instead. A definition that was read in
 * this way can come back later, from a file or a program, and must not replace the real values.
 * Pure. Thread: any. */
#pragma once

#include "base/arena.h"
#include "base/err.h"
#include "lib/secrets/passwords.h"

#include "chronos/v1/schedule.pb-c.h"

/* Returns true if the command of @job seems to contain a password. */
bool masked_hides_password(const Chronos__V1__JobSpec *job);
/* Returns a copy of @line with its passwords masked, or NULL if out of memory. @line is a shell
 * line, or arguments that are quoted as a shell needs them. */
char *masked_command_line(const char *line, struct arena *arena);
/* Like masked_command_line(), for word @i of a command. Returns the word if it has no password. */
char *masked_word(char *const *words, size_t i, struct arena *arena);
/* Returns @text with the passwords that credentials_find() recognizes masked, or NULL if out of
 * memory. If @text is JSON, so is the result. */
const char *masked_text(const char *text, struct arena *arena);
/* Returns the @value of the label or declared parameter @name with its passwords masked, or NULL if
 * out of memory. */
char *masked_label(const char *name, const char *value, struct arena *arena);
/* Returns true if masked_label() would mask a part of @value. */
bool masked_label_has_password(const char *name, const char *value);
/* Returns true if a password in @value has been masked. */
bool masked_label_is_placeholder(const char *name, const char *value);
/* Returns true if @value is the masked form of @real. */
bool masked_label_stands_for(const char *name, const char *value, const char *real);
/* Masks the values of @job, which may be NULL. Returns 0 or -ENOMEM. */
int masked_hide(Chronos__V1__JobSpec *job, struct arena *arena) _must_check_;
/* Returns true if @job has a masked value. @job may be NULL. */
bool masked_any(const Chronos__V1__JobSpec *job);

/* Replaces each masked value in @job with the value of the same variable in @stored. The values are
 * borrowed from @stored. Either argument may be NULL.
 * Returns 0, or 1 if @stored lacks such a variable; *reterr then starts with the field, such as
 * "env[NAME]: " or "command: ". */
int masked_restore(Chronos__V1__JobSpec *job, const Chronos__V1__JobSpec *stored,
                   struct errtext *reterr) _must_check_;

/* These do the same for the job, the steps, the labels and the parameters of a schedule. Steps are
 * matched by name. @stored may be NULL. *reterr starts with the field, such as "steps[N].job.". */
int masked_hide_schedule(Chronos__V1__ScheduleSpec *spec, struct arena *arena) _must_check_;
bool masked_any_in_schedule(const Chronos__V1__ScheduleSpec *spec);
int masked_restore_schedule(Chronos__V1__ScheduleSpec *spec,
                            const Chronos__V1__ScheduleSpec *stored,
                            struct errtext *reterr) _must_check_;
/* Restores only the schedule's own labels and the defaults of its parameters. */
int masked_restore_schedule_labels(Chronos__V1__ScheduleSpec *spec,
                                   const Chronos__V1__ScheduleSpec *stored,
                                   struct errtext *reterr) _must_check_;
