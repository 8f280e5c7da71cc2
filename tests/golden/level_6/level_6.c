/* Writes the entries of the golden state at feature level 6, and asserts their effects.
 *
 * Each stored field of level 6 is set in at least one record when the level's last entry is
 * applied. */
#include "golden/level_6/level_6.h"

void write_level_6(struct writer *w) {
    write_upgrade(w);
    write_notify_rules(w);
    write_ephemeral(w);
    write_task(w);
    write_restarts(w);
    write_waiting(w);
    write_ordered(w);
    write_batch(w);
    write_runs(w);
    write_postponed(w);
    write_deleted_output(w);
    write_on_each(w);
    write_host_handover(w);
    write_host_runs(w);
    /* The next call advances the time by a year, so the earlier audit records and idempotency keys
     * expire. No DueJobs may follow, because it would clear the stored deadlines. */
    write_logins(w);
    write_skipped_day(w);
    write_own_values(w);
    write_key_rate(w);
    write_hosts(w);
    write_calendar(w);
    (void) put_job(w, "submit_keyed", cmd_submit("\x12\x04true", "key-7", "eeee", 1, w->now_ms));
}
