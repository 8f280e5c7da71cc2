/* The parts of the golden state at feature level 7, one for each file. */
#pragma once

#include "golden/state_steps.h"

void write_level_7_crontabs(struct writer *w);
void write_level_7_each(struct writer *w);
void write_level_7_jobs(struct writer *w);
void write_level_7_notifications(struct writer *w);
void write_level_7_task_pauses(struct writer *w);

/* Registers the polling worker @id, which runs the tasks "charge" and "send". */
void write_poller(struct writer *w, const char *id);
/* Returns the specification of a job of the task @name. It borrows @task. */
Chronos__V1__JobSpec task_spec(Chronos__V1__Task *task, const char *name);
/* Creates a schedule in QUEUE from @m, @spec and @job_spec, and returns its number. */
uint64_t put_definition(struct writer *w, Chronos__Internal__V1__PutSchedule m,
                        Chronos__V1__ScheduleSpec spec, Chronos__V1__JobSpec job_spec);
/* Lets the next tick of the schedule @seq fall due. Returns its job, or 0 if it has none. */
uint64_t write_tick(struct writer *w, uint64_t seq);
