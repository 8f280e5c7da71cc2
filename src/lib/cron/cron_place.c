/* Days that are specified by their position in the month, such as the last day, the workday nearest
 * to the 15th, or the second Tuesday. They depend on the month's length and first weekday. */
#include "lib/cron/cron_internal.h"

enum { SUNDAY, SATURDAY = 6 };

void cron_place_add(struct cron_times *t, const struct cron_item *it) {
    uint32_t weekday = it->lo % 7;

    switch ((enum cron_place) it->place) {
    case CRON_PLACE_FROM_LAST:
        t->from_last |= 1U << it->lo;
        break;
    case CRON_PLACE_WORKDAY:
        t->workdays |= 1U << it->lo;
        break;
    case CRON_PLACE_NTH:
        t->nth_weekdays |= 1ULL << (weekday + 7 * (it->hi - 1U));
        break;
    case CRON_PLACE_LAST:
        t->nth_weekdays |= 1ULL << (CRON_LAST_BIT + weekday);
        break;
    case CRON_PLACE_NONE:
        break;
    }
}

static uint32_t weekday_of(uint32_t first, uint32_t day) {
    return (first + day - 1) % 7;
}

/* Returns the workday nearest to @day within the same month. For example, Saturday the 1st yields
 * Monday the 3rd. */
static uint32_t nearest_workday(uint32_t first, uint32_t length, uint32_t day) {
    switch (weekday_of(first, day)) {
    case SATURDAY:
        return day > 1 ? day - 1 : day + 2;
    case SUNDAY:
        return day < length ? day + 1 : day - 2;
    default:
        return day;
    }
}

static uint32_t last_workday(uint32_t first, uint32_t length) {
    uint32_t weekday = weekday_of(first, length);

    return length - (weekday == SATURDAY ? 1 : weekday == SUNDAY ? 2 : 0);
}

uint32_t cron_place_days(const struct cron_times *t, uint32_t first, uint32_t length) {
    uint32_t days = 0;

    ASSERT(length >= 28 && length <= 31);
    for (uint32_t n = 0; t->from_last >> n > 0 && n < length; n++)
        if (t->from_last >> n & 1)
            days |= 1U << (length - n);
    if (t->workdays & 1)
        days |= 1U << last_workday(first, length);
    for (uint32_t day = 1; t->workdays >> 1 > 0 && day <= length; day++)
        if (t->workdays >> day & 1)
            days |= 1U << nearest_workday(first, length, day);
    return days;
}

uint32_t cron_place_weekdays(const struct cron_times *t, uint32_t first, uint32_t length) {
    uint32_t days = 0;

    for (uint32_t day = 1; t->nth_weekdays > 0 && day <= length; day++) {
        uint32_t weekday = weekday_of(first, day), nth = (day - 1) / 7;

        if ((t->nth_weekdays >> (weekday + 7 * nth) & 1) ||
            (day + 7 > length && (t->nth_weekdays >> (CRON_LAST_BIT + weekday) & 1)))
            days |= 1U << day;
    }
    return days;
}
