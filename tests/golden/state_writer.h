/* The writer of a release's golden state (test_state_golden.c). */
#pragma once

#include "unit/core/fsm/schedule_fixture.h"

#include <stdio.h>

#define O(x) CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_##x

struct writer {
    struct fixture x;
    FILE *script;
    unsigned count;
    int64_t now_ms; /* the time of the next entry, from level 5 on */
};

/* Applies the entry @b, writes its file and its line of the script, and releases it. */
void put(struct writer *w, const char *name, bool is_config, struct bytes *b);
/* Writes a command that creates a job, and returns that job. */
uint64_t put_job(struct writer *w, const char *name, struct bytes *b);

/* Raises a state of level 4 to level 5. Afterwards, the files have every command, kind of record
 * and kind of job, as tests/lint/check_golden.py requires. */
void write_level_5(struct writer *w);
