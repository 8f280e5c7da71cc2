/* Starts @reboot schedules when their worker registers after a boot of its host.
 *
 * The tick is the time of the boot. It is decided in the entry that registers the worker, so a
 * failover can neither lose nor repeat it. A boot before the watermark, which starts at the
 * schedule's creation, has no tick. The boot's id prevents a second tick if a later registration
 * computes a slightly different time.
 *
 * A boot during a pause is skipped. The job of a crontab entry is created nevertheless if its host
 * lets it wait for the end of the pause (ADR-0088). Thread: the loop. */
#include "core/fsm/schedules/schedule_internal.h"

#include "base/words.h"
#include "core/fsm/store.h"
#include "core/fsm/workers/workers_shared.h"
#include "lib/schedule/cron_entry.h"

#include <errno.h>
#include <string.h>

uint32_t fsm_host_hash(struct slice id) {
    return id.len > 0 ? (uint32_t) store_digest(id) | 1U : 0;
}

static bool may_be_of_worker(const struct fsm_schedule *s, const void *arg) {
    return s->boot_worker == fsm_host_hash(((const struct item_register *) arg)->worker_id);
}

int schedule_boot_waits_on_host(struct fsm *f) {
    const struct record_schedule *rec = &f->work->rec;
    const struct fsm_worker *w = workers_find(f, rec->boot_worker);
    const Chronos__V1__ScheduleSpec *spec;

    if (f->feature_level < FSM_STOPS_LEVEL || !w || !w->abilities ||
        !words_have(w->abilities, ' ', "cron_waits", strlen("cron_waits")))
        return 0;
    spec = chronos__v1__schedule_spec__unpack(arena_pb(&f->arena), rec->spec.len, rec->spec.data);
    return spec ? cron_entry_is_mirrored(spec) && !rec->retired : -ENOMEM;
}

static int decide(struct fsm *f, struct apply *a, const void *arg) {
    const struct item_register *x = arg;
    struct record_schedule *rec = &f->work->rec;
    const int64_t tick_s = (a->now_ms - x->uptime_ms) / 1000;
    int r;

    if (!slice_equal(rec->boot_worker, x->worker_id) || rec->boot_id == x->boot_id ||
        rec->host.len > 0 || tick_s <= rec->watermark_s)
        return 0;
    r = schedule_decide(f, a, tick_s, /* trigger= */ 0, REASON(BOOT), /* ignore_overlap= */ false);
    rec->watermark_s = tick_s;
    rec->boot_id = x->boot_id;
    return r < 0 ? r : schedule_store(f, a, FSM_SCHEDULE_STATE);
}

int schedules_worker_registered(struct fsm *f, struct apply *a, const struct item_register *x) {
    const struct schedules_walk w = {
        .wanted = may_be_of_worker, .each = decide, .arg = x, .max = SIZE_MAX};

    if (x->boot_id == 0 || x->uptime_ms < 0)
        return 0;
    return schedules_walk(f, a, &f->schedule_set->at_boot, &w);
}
