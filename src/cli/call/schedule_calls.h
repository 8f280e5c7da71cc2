/* The calls that read and change schedules. Thread: the caller's. */
#pragma once

#include "cli/call/common.h"
#include "cli/specfile/schedule_yaml.h"

#include "chronos/v1/schedule_service.pb-c.h"

/* Memory of one command: the largest file with what becomes of it. */
#define SCHEDULE_ARENA_BYTES ((size_t) 1024 * 1024 * 1024)

/* Prints the @count @warnings of a response about the schedule @name. */
void schedule_print_warnings(const char *name, char *const *warnings, size_t count);

/* Calls whose repetition needs thought: one that took effect although its answer was lost is no
 * failure. As cli_try; *ret_reply may be NULL on success when the answer was lost. */
int schedule_try_get(struct client *c, const char *name, Chronos__V1__ScheduleResponse **ret,
                     struct client_error *reterr) _must_check_;
int schedule_try_create(struct client *c, Chronos__V1__ScheduleSpec *spec, bool paused,
                        const char *key, Chronos__V1__ScheduleResponse **ret,
                        struct client_error *reterr) _must_check_;
int schedule_try_update(struct client *c, Chronos__V1__ScheduleSpec *spec, uint64_t version,
                        Chronos__V1__ScheduleResponse **ret,
                        struct client_error *reterr) _must_check_;
int schedule_try_delete(struct client *c, const char *name, uint64_t version, bool cancel_open_runs,
                        struct client_error *reterr) _must_check_;

/* Pause it until it is resumed, or resume it. As cli_try. */
int schedule_try_pause(struct client *c, const char *name, bool paused, const char *reason,
                       struct client_error *reterr) _must_check_;
/* Returns true if @s has a pause of its own, whether or not the cluster is paused. */
bool schedule_has_own_pause(const Chronos__V1__Schedule *s);
/* Returns true if the reason and the end in @s are those of a pause of the whole cluster. */
bool schedule_hides_own_pause(const Chronos__V1__Schedule *s);

/* Which schedules a command is about. */
struct schedule_filter {
    const struct arg_list *labels; /* KEY=VALUE texts; NULL = all */
    const char *prefix;            /* of the name; NULL = all */
    const char *search;            /* text in the name, host or command; NULL = all */
    bool only_paused, only_alarmed, only_unwell, only_by_host;
    int64_t next_before_ms; /* 0 = no bound */
    bool stale;
};

/* Call @each with all schedules that pass, by name, until it returns other than 0.
 * 0; what @each returned; an exit code after printing why. */
int schedule_each(struct client *c, const struct schedule_filter *f,
                  int (*each)(void *arg, const Chronos__V1__Schedule *s), void *arg) _must_check_;

/* A whole file, "-" = standard input, with a NUL behind it. Returns 0 with *ret owned by the
 * caller (free), or the exit code after printing why. */
int schedule_read_file(const char *path, size_t bytes_max, char **ret,
                       size_t *ret_len) _must_check_;

/* Returns true if @spec has no time zone, and UTC selects other times than this host's zone. */
bool schedule_lacks_zone(const Chronos__V1__ScheduleSpec *spec);
/* Returns true if the schedule @name can be read, and its definition was changed after @revision.
 * If the revision is unknown (0), it compares the time of the change with @ms instead. */
bool schedule_changed_since(struct client *c, const char *name, uint64_t revision, int64_t ms);
/* Returns the last completed tick of the schedule @name, or 0 if it has none or cannot be read. */
int64_t schedule_last_completed_ms(struct client *c, const char *name);
/* Prints a warning and returns true if that tick, @last_ms, is after @from_ms, at which the period
 * of a run starts. */
bool schedule_warn_of_repeat(const char *name, int64_t last_ms, int64_t from_ms);
