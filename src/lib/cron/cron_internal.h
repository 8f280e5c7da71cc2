/* Shared by the cron_*.c files only; the contract is cron.h. */
#pragma once

#include "lib/cron/cron.h"

struct cron_field_info {
    const char *name;
    uint16_t min, max;
    uint16_t hash_max; /* H picks from min to here */
};

extern const struct cron_field_info cron_field_info[CRON_FIELDS];

#define CRON_LAST_BIT 35U /* of cron_times.nth_weekdays */

/* Keep an item that names a day by its place. */
void cron_place_add(struct cron_times *t, const struct cron_item *it);
/* The days so named in a month of @length days whose first day is the weekday @first, as bits 1 to
 * 31: those of the field for days, and those of the field for weekdays. */
uint32_t cron_place_days(const struct cron_times *t, uint32_t first, uint32_t length);
uint32_t cron_place_weekdays(const struct cron_times *t, uint32_t first, uint32_t length);
