/* The parts of the golden state at feature level 8, one for each file. */
#pragma once

#include "golden/level_7/level_7.h"

void write_level_8_approvals(struct writer *w);
void write_level_8_schedules(struct writer *w);
void write_level_8_tasks(struct writer *w);
