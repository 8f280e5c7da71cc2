/* Finds out afterwards what became of a tick of an upstream schedule.
 *
 * A dependent schedule forgets a tick once it has skipped it. If a manual retry then completes the
 * failed run, the tick is judged again from the records of all upstream schedules. That is a rerun.
 * It reaches as far back as their histories do. Thread: the loop. */
#include "core/fsm/schedules/schedule_internal.h"

#include "core/fsm/jobs/jobs_shared.h"
#include "core/fsm/store.h"
#include "core/fsm/workflows/workflows_shared.h"

#include <errno.h>

/* Reads the record of the schedule @seq. Of its slices, only the ones about runs stay valid. */
static int read_upstream(struct fsm *f, uint64_t seq, struct record_schedule *ret) {
    struct slice *kept[] = {&ret->runs, &ret->each_open};
    uint8_t key[RECORD_SCHEDULE_KEY_BYTES];
    int r = store_read_existing(f, record_schedule_key(seq, key), &record_shape_schedule, ret);

    if (r < 0)
        return r;
    for (size_t i = 0; i < ARRAY_LEN(kept); i++)
        if (kept[i]->len > 0 &&
            !(kept[i]->data = arena_memdup(&f->arena, kept[i]->data, kept[i]->len)))
            return -ENOMEM;
    return 0;
}

/* Reads the state of the finished workflow run @first. Returns 0, STORE_NOT_FOUND or an error. */
static int read_run_state(struct fsm *f, struct apply *a, uint64_t first,
                          Chronos__V1__JobState *ret) {
    struct record_run_summary summary;
    struct record_job rec;
    int r = jobs_read_ended(f, a, first, &rec);

    if (r == 0 && steps_summary(&rec, &summary))
        *ret = (Chronos__V1__JobState) summary.state;
    return r;
}

int rerun_outcome(struct fsm *f, struct apply *a, uint64_t seq, int64_t tick_s, uint64_t trigger,
                  struct tick_outcome *ret) {
    Chronos__V1__JobState state;
    struct record_schedule s;
    struct record_tick line;
    uint64_t ordinal;
    int r = read_upstream(f, seq, &s);

    if (r == 0)
        r = history_find(f, a, &s, tick_s, trigger, &line, &ordinal);
    if (r != 0)
        return r;
    *ret = (struct tick_outcome){.over = !line.fired, .rerun = line.rerun};
    if (!line.fired || line.waiting || seqmap_get(&f->jobs, line.job_seq) ||
        each_is_open(&s, line.job_seq))
        return 0;
    state = health_run_state(&s, line.job_seq);
    if (state == S_NONE && line.workflow)
        r = read_run_state(f, a, line.job_seq, &state);
    else if (state == S_NONE && !s.on_each && !line.on_each)
        r = jobs_latest_retry(f, a, &line.job_seq, &state);
    if (r != 0 || state == S_NONE)
        return r < 0 ? r : STORE_NOT_FOUND;
    ret->over = ret->ran = true;
    ret->completed = state == S_COMPLETED;
    return 0;
}
