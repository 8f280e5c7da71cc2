/* See doubts.h. */
#include "lib/cron/doubts.h"

#include "lib/cron/civil.h"
#include "lib/cron/cron.h"

#include <ctype.h>
#include <string.h>

#define HOUR_S 3600
#define SEARCH_S (5 * 366LL * CIVIL_SECONDS_PER_DAY) /* includes a leap day */
#define STEPS_MAX 20000 /* for all exclusions of a definition together */
#define BLANKS " \t"

/* Returns the field @n of the expression @text, which continues after the field. */
static const char *field_at(const char *text, unsigned n) {
    for (text += strspn(text, BLANKS); n > 0; n--) {
        text += strcspn(text, BLANKS);
        text += strspn(text, BLANKS);
    }
    return text;
}

static bool has_numeric_weekday(const char *field) {
    for (const char *p = field; *p && !strchr(BLANKS, *p); p++)
        if (isdigit((unsigned char) *p) && (p == field || p[-1] == ',' || p[-1] == '-'))
            return true;
    return false;
}

static bool is_from_eventbridge(const char *text) {
    return *field_at(text, 5) && !*field_at(text, 6) &&
           (*field_at(text, 2) == '?' || *field_at(text, 4) == '?');
}

const char *doubts_hint(const char *text) {
    return is_from_eventbridge(text)
               ? "; for an expression of Amazon EventBridge, use only its first five fields"
               : "";
}

/* Both dialects require a question mark for either the day or the weekday. EventBridge has no field
 * for the second, so the question mark is one field earlier. */
bool doubts_of_syntax(const char *text, bool and_days, struct errtext *ret) {
    const char *advice;
    char words[200];
    struct cron c;

    if (!strchr(text, '?') || cron_parse(text, "", and_days, &c, NULL) != 0 ||
        c.times.kind != CRON_CALENDAR || c.fields < 6)
        return false;
    if (is_from_eventbridge(text))
        advice =
            "Amazon EventBridge, but the first of six fields is the second; if so, omit the "
            "year and write weekdays as names";
    else if (has_numeric_weekday(field_at(text, CRON_WEEKDAY)))
        advice = "Quartz, where weekday 1 is Sunday instead of Monday; write weekdays as names";
    else
        return false;
    cron_describe(&c, words, sizeof(words));
    errtext_set(ret, "\"%.100s\" means \"%s\". It looks like an expression of %s", text, words,
                advice);
    return true;
}

/* An interval that divides an hour has the same local times in nearly every zone. */
static bool ignores_zone(const char *text, const char *zone, struct errtext *ret) {
    struct cron c;

    if (cron_parse(text, "", false, &c, NULL) != 0 || c.times.kind != CRON_EVERY ||
        HOUR_S % c.times.every_s == 0)
        return false;
    errtext_set(ret,
                "the time zone %.64s has no effect on \"%.64s\", because intervals are counted in "
                "UTC; to run at a local time, use a cron expression such as \"0 0 * * *\"",
                zone, text);
    return true;
}

/* Returns false if the exclusion @x matches no tick of @c in the years after @at_s. */
static bool may_match(const struct cron_times *c, const struct cron *x, const struct tz *tz,
                      int64_t at_s, uint32_t *io_steps) {
    const bool whole_minute = x->times.kind != CRON_CALENDAR || x->fields == 5;
    const int64_t end_s = at_s + SEARCH_S;

    if (c->kind == CRON_CALENDAR && x->times.kind == CRON_CALENDAR &&
        (!(c->minutes & x->times.minutes) || (!whole_minute && !(c->seconds & x->times.seconds))))
        return false;
    for (unsigned i = 0; *io_steps < STEPS_MAX; i++) {
        int64_t excluded_s;

        at_s = cron_next_counted(c, tz, CRON_DST_ONCE, at_s, NULL, io_steps);
        if (at_s == CRON_NEVER || cron_matches(&x->times, tz, at_s, whole_minute))
            return at_s != CRON_NEVER;
        excluded_s = cron_next_counted(&x->times, tz, CRON_DST_LITERAL, at_s, NULL, io_steps);
        if (excluded_s == CRON_NEVER || (at_s > end_s && i > 2)) /* a single date may be far away */
            return false;
        at_s = MAX(at_s, excluded_s - 61);
    }
    return true;
}

static bool excludes_nothing(const Chronos__V1__ScheduleSpec *spec, const char *text,
                             const struct tz *tz, int64_t now_s, uint32_t *io_steps,
                             struct errtext *ret) {
    const bool and_days = spec->day_match == CHRONOS__V1__DAY_MATCH__DAY_MATCH_AND;
    char words[200];
    struct cron c, x;

    if (spec->n_cron == 0 || cron_parse(text, spec->name, and_days, &x, NULL) != 0)
        return false;
    for (size_t i = 0; i < spec->n_cron; i++)
        if (cron_parse(spec->cron[i], spec->name, and_days, &c, NULL) != 0 ||
            c.times.kind == CRON_MANUAL || may_match(&c.times, &x, tz, now_s, io_steps))
            return false;
    cron_describe(&x, words, sizeof(words));
    errtext_set(ret,
                "the exclusion \"%.100s\" (%s) matches no tick of the next five years; to exclude "
                "whole days, use * for the minute and the hour",
                text, words);
    return true;
}

size_t doubts_of_schedule(const Chronos__V1__ScheduleSpec *spec, const struct tz *tz, int64_t now_s,
                          struct errtext ret[DOUBTS_MAX]) {
    const bool and_days = spec->day_match == CHRONOS__V1__DAY_MATCH__DAY_MATCH_AND;
    uint32_t steps = 0;
    size_t n = 0, before = 0;

    for (size_t i = 0; n == before && i < spec->n_cron + spec->n_exclude; i++)
        n += doubts_of_syntax(i < spec->n_cron ? spec->cron[i] : spec->exclude[i - spec->n_cron],
                              and_days, &ret[n]);
    before = n;
    for (size_t i = 0; tz && n == before && i < spec->n_cron; i++)
        n += ignores_zone(spec->cron[i], spec->time_zone, &ret[n]);
    before = n;
    for (size_t i = 0; n == before && i < spec->n_exclude; i++)
        n += excludes_nothing(spec, spec->exclude[i], tz, now_s, &steps, &ret[n]);
    return n;
}
