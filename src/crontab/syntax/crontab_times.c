#include "crontab/syntax/crontab_times.h"

#include "cli/must.h"

#include <stdio.h>
#include <string.h>

enum { MINUTE, HOUR, DAY, MONTH, WEEKDAY };

static const unsigned lowest[] = {0, 0, 1, 1, 0}, highest[] = {59, 23, 31, 12, 6};

/* Converts cronie's random ranges ("0~30", "~30", "10~", "~") to H(lo-hi), which picks a stable
 * value. Returns NULL or an error message. */
static const char *add_chosen(const char *item, size_t field, struct buf *out) {
    const char *wave = strchr(item, '~');
    unsigned lo = lowest[field], hi = highest[field];
    int first = 0, last = 0;

    if (wave > item && (sscanf(item, "%u%n", &lo, &first) != 1 || item + first != wave))
        hi = UINT32_MAX;
    if (wave[1] && (sscanf(wave + 1, "%u%n", &hi, &last) != 1 || wave[1 + last]))
        hi = UINT32_MAX;
    if (hi == UINT32_MAX) {
        must_print(out, "%s", item);
        return "a random range must have the form 0~30";
    }
    must_print(out, "H(%u-%u)", lo, hi);
    return NULL;
}

/* Returns true if the step exceeds the range. Cron then fires only at the start of the range: every
 * 60th minute is minute 0. */
static bool leaves_range(const char *item, const char *slash, size_t field) {
    unsigned lo = lowest[field], hi = highest[field], step = 0;
    int used = 0;

    if (item[0] != '*' && sscanf(item, "%u-%u/", &lo, &hi) != 2)
        return false; /* the range uses names, such as mon-fri */
    return sscanf(slash, "/%u%n", &step, &used) == 1 && !slash[used] && hi >= lo && step > hi - lo;
}

/* Appends one comma-separated item of a time field. Returns NULL or an error message. */
static const char *add_item(const char *item, size_t field, struct buf *out) {
    const char *slash = strchr(item, '/');
    unsigned lo = lowest[field];

    if (strchr(item, '~'))
        return add_chosen(item, field, out);
    if (slash && leaves_range(item, slash, field)) {
        (void) !sscanf(item, "%u", &lo);
        must_print(out, "%u", lo);
        return NULL;
    }
    must_print(out, "%s", item);
    /* Cron implementations disagree on "?": some pick one value, and others match all values. */
    if (item[0] == '?' && field <= HOUR)
        return "cron does not support ?; use * for all values";
    if (!slash || item[0] == '*' || memchr(item, '-', (size_t) (slash - item)))
        return NULL;
    if (slash == item)
        return "an entry must start with five fields: minute, hour, day, month and weekday";
    return "cron allows a step only after * or a range, such as 5-59/15";
}

const char *crontab_times(const char *const fields[5], struct arena *arena, struct buf *out) {
    const char *why = NULL;

    for (size_t f = MINUTE; !why && f <= WEEKDAY; f++) {
        char *copy = must_have(arena_strdup(arena, fields[f])), *rest = copy, *item;

        if (f > MINUTE)
            must_print(out, " ");
        while (!why && (item = strsep(&rest, ",")) != NULL) {
            if (item != copy)
                must_print(out, ",");
            why = add_item(item, f, out);
        }
    }
    return why;
}
