/* The alarms of calendars that are in use and about to end. Thread: the loop. */
#pragma once

#include "lib/domain/alarm.h"

struct replica;

/* Stores the next alarm in @ret, or returns false after the last one. *io_pos starts at 0. */
bool calendar_expiry_next(struct replica *r, size_t *io_pos, struct alarm *ret);
