/* The notification rule options of `queue set` and `notify rule`. The equivalent options of a
 * schedule are rows of schedule_fields. Thread: the caller's. */
#pragma once

#include "base/arena.h"
#include "cli/specfile/schedule_text.h"
#include "lib/args/args.h"

#include "chronos/v1/notify.pb-c.h"

struct notify_options {
    struct arg_list to, when, output_to;
    const char *after, *remind; /* NULL = not given */
};

/* Expands to the rows of an option table for the notification options. Their names start with
 * @prefix. @at is the offset of the struct notify_options in the command's option struct. */
/* clang-format off */
#define NOTIFY_OPTIONS(prefix, at)                                                                 \
    {prefix "to", 0, ARG_LIST, "NOTIFIER", "notifier to send to, none, or inherit", NULL, NULL,    \
     (at) + offsetof(struct notify_options, to), 0, 0},                                            \
    {prefix "when", 0, ARG_LIST, "EVENT", "event to report, or inherit", NULL,                     \
     schedule_event_names, (at) + offsetof(struct notify_options, when), 0, 0},                    \
    {prefix "after", 0, ARG_STRING, "N",                                                           \
     "report a failure only after this many consecutive failed runs, or inherit", NULL, NULL,      \
     (at) + offsetof(struct notify_options, after), 0, 0},                                         \
    {prefix "remind", 0, ARG_STRING, "TIME",                                                       \
     "repeat the notification at this interval while failing, none, or inherit", NULL, NULL,       \
     (at) + offsetof(struct notify_options, remind), 0, 0},                                        \
    {prefix "output-to", 0, ARG_LIST, "NOTIFIER",                                                  \
     "notifier for the output of every job that prints something, none, or inherit", NULL, NULL,   \
     (at) + offsetof(struct notify_options, output_to), 0, 0}
/* clang-format on */

bool notify_options_given(const struct notify_options *o);
/* Replaces *@rule, which may be NULL, with a copy in @arena that has the given options applied.
 * @prefix must be the one passed to NOTIFY_OPTIONS, and is used in error messages. Returns 0, or
 * the exit code after printing the error. */
int notify_options_take(const struct notify_options *o, const char *prefix, struct arena *arena,
                        Chronos__V1__NotifyRule **rule) _must_check_;
/* Prints the fields of @rule, one per line, and omits inherited fields. */
void notify_options_print(int columns, const Chronos__V1__NotifyRule *rule);
