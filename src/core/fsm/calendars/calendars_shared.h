/* The functions of calendars/ that the rest of the state machine may call. Thread: the loop. */
#pragma once

#include "core/fsm/calendars/calendars.h"
#include "core/fsm/fsm_state.h"

#define CALENDARS_KEY 'C'

/* Sets a refusal in @res if the encoded ScheduleSpec @spec names a calendar that does not exist.
 * Returns 0 or -ENOMEM. */
int calendars_check_spec(struct fsm *f, struct slice spec, struct fsm_result *res) _must_check_;
/* Adds the schedule @rec to the users of its calendars, or removes it. */
void calendars_count_user(struct fsm *f, const struct record_schedule *rec, bool add);
/* Sets the time of each edit that is later than @now_ms to @now_ms. Such a time would delay moved
 * runs after a clock is set back. Returns 0 or a negative error. */
int calendars_step_clock(struct fsm *f, int64_t now_ms) _must_check_;

/* Adds a stored calendar to memory. Returns 0, ERR_CORRUPT or -ENOMEM. */
int calendars_load(struct fsm *f, struct slice key, struct slice value) _must_check_;
/* Returns true if memory agrees with the stored calendar. */
bool calendars_match(const struct fsm *f, struct slice key, struct slice value);
void calendars_free_all(struct fsm *f);
