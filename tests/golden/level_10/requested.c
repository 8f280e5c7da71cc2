/* Writes the entries of level 10 for requested ticks, and for the values that dependents receive.
 */
#include "golden/level_8/level_8.h"

#define NAME "backfilled"
#define TRIGGERS 101 /* one more than a dependent schedule keeps */

static uint64_t write_dependent(struct writer *w) {
    Chronos__Internal__V1__PutSchedule m = CHRONOS__INTERNAL__V1__PUT_SCHEDULE__INIT;
    Chronos__V1__ScheduleSpec spec = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    char *after[] = {pb_text(NAME)};

    spec.name = pb_text("after-" NAME);
    spec.after = after;
    spec.n_after = 1;
    spec.finish_within_ms = 1000;
    m.overlap = P_(SKIP);
    return put_definition(w, m, spec, shell_spec());
}

/* One command names the dependent so often that its oldest entry is removed. */
static void write_values(struct writer *w, uint64_t dependent) {
    Chronos__Internal__V1__RunSchedule run = CHRONOS__INTERNAL__V1__RUN_SCHEDULE__INIT;
    Chronos__Internal__V1__DependentValues x = CHRONOS__INTERNAL__V1__DEPENDENT_VALUES__INIT;
    Chronos__Internal__V1__DependentValues *all[TRIGGERS];

    x.schedule_seq = dependent;
    x.params = pb_binary("\xa0\x0b\x01"); /* the field declared */
    for (size_t i = 0; i < TRIGGERS; i++)
        all[i] = &x;
    run.name = pb_text(NAME);
    run.reason = R_(TRIGGER);
    run.dependents = all;
    run.n_dependents = TRIGGERS;
    put_ok(w, "trigger_with_dependents", COMMAND(RUN_SCHEDULE, run, w->now_ms));
    assert_int_not_equal(schedule(w, dependent)->forgotten_trigger, 0);
}

/* A dependent of two schedules keeps more than 100 open ticks, and is paused during the backfill.
 */
static void write_fan_in(struct writer *w) {
    const struct put_args joined = {.name = "joined", .after = {"left", "right"}};
    Chronos__Internal__V1__RunSchedule run = CHRONOS__INTERNAL__V1__RUN_SCHEDULE__INIT;
    int64_t ticks_s[FSM_SCHEDULE_OPEN_TICKS_MAX + 1];
    uint64_t seq;

    (void) write_schedule(w, "left", NULL, /* on_each= */ false);
    (void) write_schedule(w, "right", NULL, /* on_each= */ false);
    put_ok(w, "put_fan_in", cmd_put_schedule(&joined, w->now_ms));
    seq = w->x.out->results[0].schedule_seq;
    for (size_t i = 0; i < ARRAY_LEN(ticks_s); i++)
        ticks_s[i] = (int64_t) i + 1;
    run.name = pb_text("left");
    run.reason = R_(BACKFILL);
    run.tick_s = ticks_s;
    run.n_tick_s = ARRAY_LEN(ticks_s);
    put_ok(w, "backfill_of_fan_in", COMMAND(RUN_SCHEDULE, run, w->now_ms));
    assert_int_equal(schedule(w, seq)->skipped, 0);
    put_ok(w, "pause_during_backfill", cmd_pause_schedule("joined", true, 0, "", w->now_ms));
    assert_int_not_equal(schedule(w, seq)->paused_at_ms, 0);
}

void write_level_10_requested(struct writer *w) {
    Chronos__Internal__V1__CancelBackfill cancel = CHRONOS__INTERNAL__V1__CANCEL_BACKFILL__INIT;
    Chronos__Internal__V1__RunSchedule run = CHRONOS__INTERNAL__V1__RUN_SCHEDULE__INIT;
    const uint64_t seq = write_schedule(w, NAME, NULL, /* on_each= */ false);
    const uint64_t dependent = write_dependent(w);
    const int64_t now_s = w->now_ms / 1000;
    int64_t ticks_s[] = {now_s - 30, now_s - 20, now_s - 10};

    cancel.name = run.name = pb_text(NAME);
    run.reason = R_(BACKFILL);
    run.tick_s = ticks_s;
    run.n_tick_s = ARRAY_LEN(ticks_s);
    put_ok(w, "backfill_in_turn", COMMAND(RUN_SCHEDULE, run, w->now_ms));
    assert_int_equal(schedule(w, seq)->n_buffered, 2);
    put_expecting(w, "backfill_twice", FSM_REFUSED, COMMAND(RUN_SCHEDULE, run, w->now_ms));
    write_attempt(w, schedule(w, seq)->open_runs[0], "");
    assert_true(job(w, schedule(w, dependent)->open_runs[0])->requested);
    assert_int_equal(schedule(w, dependent)->n_promised, 0);
    (void) put_audited(w, "cancel_backfill", "CancelBackfill", COMMAND(CANCEL_BACKFILL, cancel, 0));
    assert_int_equal(schedule(w, seq)->n_buffered, 0);

    put_ok(w, "pause_before_backfill", cmd_pause_schedule(NAME, true, 0, "", w->now_ms));
    put_ok(w, "pause_all_before_backfill", cmd_pause_schedule("", true, 0, "", w->now_ms));
    run.n_tick_s = 1;
    put_ok(w, "backfill_during_pauses", COMMAND(RUN_SCHEDULE, run, w->now_ms));
    assert_true(schedule(w, seq)->buffered[0]->despite_pause);
    put_ok(w, "resume_all_after_backfill", cmd_pause_schedule("", false, 0, "", w->now_ms));
    write_values(w, dependent);
    write_fan_in(w);
}
