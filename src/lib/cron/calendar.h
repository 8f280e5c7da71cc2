/* Calendars, and their effect on the ticks of a timetable (ADR-0098).
 *
 * A calendar is a named set of days. A day is a date without a zone, counted from 1970-01-01. A
 * tick on a day of one of the timetable's calendars is skipped. If the timetable moves such ticks,
 * the first one is "postponed": the schedule owes one run until its next tick on an open day. If
 * the next open day has no tick, it gets a "moved" tick at the local time of the postponed one.
 * Pure. Thread: the owner's. */
#pragma once

#include "lib/cron/timetable.h"

#define CALENDARS_MAX 200
#define CALENDAR_NAME_BYTES_MAX 64
#define CALENDAR_DAYS_MAX 10000
#define CALENDAR_LABEL_BYTES_MAX 80
#define CALENDAR_DAY_MAX 84005                   /* 2199-12-31 */
#define CALENDAR_ONLY_RECURRING CALENDAR_DAY_MAX /* as complete_day: no date is listed */
#define CALENDAR_DATE_BYTES 11
#define CALENDAR_ALL_WEEKDAYS 0x7fU

struct calendar {
    char name[CALENDAR_NAME_BYTES_MAX + 1];
    uint32_t weekdays;    /* bit 0 is Sunday */
    int32_t complete_day; /* if nonzero, the later days come only from recurring events */
    int64_t updated_at_ms;
    uint64_t users; /* the sum of the versions of the schedules that use it; 0 if there are none */
    size_t days_count;
    int32_t days[]; /* ascending */
};

struct calendars {
    struct calendar *items[CALENDARS_MAX]; /* sorted by name */
    size_t count;
};

/* Returns true if @c has listed dates, and later ones that come only from recurring events. */
static inline bool calendar_has_recurring_tail(const struct calendar *c) {
    return c->complete_day != 0 && c->complete_day != CALENDAR_ONLY_RECURRING;
}

/* Returns the last day up to which @c has all its dates, or 0 if it has no date. */
static inline int32_t calendar_complete_day(const struct calendar *c) {
    if (calendar_has_recurring_tail(c))
        return c->complete_day;
    return c->days_count > 0 ? c->days[c->days_count - 1] : 0;
}

/* "sun" to "sat". */
extern const char *const calendar_weekday_names[7];

/* Returns the weekday of @day, where 0 is Sunday. */
static inline unsigned calendar_weekday(int64_t day) {
    return (unsigned) ((day % 7 + 11) % 7);
}

/* Converts a date to its day. Returns false if the date does not exist. */
bool calendar_day_of(int year, int month, int day, int32_t *ret);
/* Parses YYYY-MM-DD. Returns false unless @text is a date from 1970 to 2199. */
bool calendar_parse_date(const char *text, int32_t *ret_day);
/* Formats @day as YYYY-MM-DD and returns @out. */
char *calendar_print_date(int32_t day, char out[CALENDAR_DATE_BYTES]);

/* Returns the position of the first calendar whose name is not less than @name. */
size_t calendars_position(const struct calendars *set, struct slice name);
/* Returns the calendar @name, or NULL. @set may be NULL. */
struct calendar *calendars_find(const struct calendars *set, struct slice name);

/* ---- ticks ----------------------------------------------------------------------------------- */

/* A pass over the ticks of a timetable in ascending order. */
struct calendar_walk {
    const struct timetable *timetable; /* borrowed */
    const struct calendars *calendars; /* borrowed; may be NULL */
    int64_t postponed_s;               /* the tick whose run is owed, or 0 */
    bool ignores_edits; /* a moved tick may precede the last edit of a calendar, as in a backfill */
};

struct calendar_tick {
    struct timetable_instant instant;
    const struct calendar *skipped_by; /* NULL unless the tick is on a skipped day */
    bool postponed;                    /* it is skipped, and a later day can take its run */
    int64_t moved_from_s;              /* for a moved tick, the postponed one; otherwise 0 */
    /* The ticks up to this time are on the same local day. CRON_NEVER if there is no calendar. */
    int64_t day_end_s;
};

/* Returns true if @at_s is on a day that a calendar of the timetable skips. */
bool calendar_walk_skips(const struct calendar_walk *w, int64_t at_s);
/* Like timetable_next(), but includes the moved tick, and marks the ticks on skipped days. */
struct calendar_tick calendar_walk_peek(const struct calendar_walk *w, int64_t after_s,
                                        uint32_t *io_steps);
/* Like calendar_walk_peek(), and updates w->postponed_s as the state machine would. */
struct calendar_tick calendar_walk_next(struct calendar_walk *w, int64_t after_s,
                                        uint32_t *io_steps);
/* Like calendar_walk_next(), but a skipped day is returned as its last second, and as no tick. */
struct calendar_tick calendar_walk_next_run(struct calendar_walk *w, int64_t after_s,
                                            uint32_t *io_steps);
/* Updates w->postponed_s for the ticks after @after_s up to @until_s, or for the last 400 days of
 * that range. */
void calendar_walk_advance(struct calendar_walk *w, int64_t after_s, int64_t until_s);
