/* The parts of the golden state at feature level 6. They depend on the order in level_6.c. */
#pragma once

#include "golden/state_steps.h"

/* workers.c */
void write_upgrade(struct writer *w);
void write_ephemeral(struct writer *w);
void write_task(struct writer *w);
void write_restarts(struct writer *w);

/* jobs.c */
void write_waiting(struct writer *w);
void write_ordered(struct writer *w);
void write_key_rate(struct writer *w);
void write_batch(struct writer *w);

/* schedules.c */
void write_runs(struct writer *w);
void write_skipped_day(struct writer *w);
void write_postponed(struct writer *w);
void write_on_each(struct writer *w);
void write_deleted_output(struct writer *w);
void write_own_values(struct writer *w);

/* crontabs.c */
void write_host_handover(struct writer *w);
void write_host_runs(struct writer *w);

/* access.c */
void write_notify_rules(struct writer *w);
void write_hosts(struct writer *w);
void write_calendar(struct writer *w);
void write_logins(struct writer *w);
