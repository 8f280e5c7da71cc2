/* Writes the entries of the golden state at feature level 8, and asserts their effects.
 *
 * Each stored field of level 8 is set in at least one record when the level's last entry is
 * applied. The state machine knows no edition. It only stores the edition of a worker among its
 * capabilities, and receives keep_longer from the nodes of edition 2. */
#include "golden/level_8/level_8.h"

#include "core/fsm/calendars/calendars.h"

/* A timed pause leaves the indefinite pause of a queue in force. */
static void write_longer_pause(struct writer *w) {
    Chronos__Internal__V1__SetQueue queue = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;

    queue.name = pb_text("frozen");
    queue.fields = 1U << FIELD_SET_QUEUE_PAUSED;
    queue.paused = true;
    put_ok(w, "pause_queue", COMMAND(SET_QUEUE, queue, w->now_ms));
    queue.paused_until_ms = w->now_ms + 1000;
    queue.keep_longer = true;
    (void) put_audited(w, "pause_queue_briefly", "SetQueue", COMMAND(SET_QUEUE, queue, 0));
    assert_true(fsm_queue_paused(fsm_queue_find(w->x.f, "frozen"), w->now_ms + 2000));
}

/* An edit of the calendar of level 6 succeeds only once, because it names the content it replaces.
 */
static void write_calendar_edit(struct writer *w) {
    Chronos__Internal__V1__SetCalendar set = CHRONOS__INTERNAL__V1__SET_CALENDAR__INIT;

    set.name = pb_text("team-days");
    set.weekdays = 7;
    set.replaces = fsm_calendar_digest(3, (struct slice){0}, (struct slice){0});
    put_ok(w, "edit_calendar", COMMAND(SET_CALENDAR, set, w->now_ms));
    put_expecting(w, "edit_changed_calendar", FSM_VERSION_MISMATCH,
                  COMMAND(SET_CALENDAR, set, w->now_ms));
}

static void write_own_retention(struct writer *w) {
    Chronos__V1__JobSpec spec = shell_spec();

    spec.keep_ms = 60000;
    write_attempt(w, put_spec(w, "submit_kept_briefly", spec), "");
    assert_true(w->x.out->retention_changed);
}

static void write_queue_alarm(struct writer *w) {
    Chronos__Internal__V1__SetAlarmsItem alarm = CHRONOS__INTERNAL__V1__SET_ALARMS_ITEM__INIT;
    const uint64_t waiting = fsm_notifier_find(w->x.f, NOTIFIER)->waiting;

    alarm.name = pb_text("no_worker");
    alarm.subject = pb_text("queue " QUEUE);
    alarm.text = pb_text("no worker has the task send");
    alarm.queue = pb_text(QUEUE);
    alarm.task = pb_text("send");
    alarm.raised = alarm.queue_only = true;
    put_ok(w, "set_queue_alarm", COMMAND_OF(SET_ALARMS, SetAlarms, alarm, w->now_ms));
    assert_int_equal(fsm_notifier_find(w->x.f, NOTIFIER)->waiting, waiting + 1);
}

/* The record of a limit key's starts from level 6 has expired, so a start creates another. */
static void write_limited_start(struct writer *w) {
    Chronos__V1__JobSpec spec = shell_spec();

    spec.limit_key = pb_text("tenant-1");
    write_attempt(w, put_spec(w, "submit_limited", spec), "");
}

void write_level_8(struct writer *w) {
    write_longer_pause(w);
    write_calendar_edit(w);
    write_own_retention(w);
    write_level_8_schedules(w);
    write_level_8_approvals(w);
    write_level_8_tasks(w);
    write_queue_alarm(w);
    write_limited_start(w);
}
