/* The @reboot entries of the current boot. See host_cron.h.
 *
 * The list is fixed by the first table of a boot, as cron fixes it when it starts. Each item is
 * stored with the claim before its run starts:
 *
 *     OWED ------ permitted -----> STARTED --- stopped by the worker ---> OWED
 *      ^                              | a retry
 *      | left to the host             v
 *     AWAITED --- assignment ----> ASSIGNED -- stopped by the worker ---> AWAITED
 *
 * A manual run makes an item ASSIGNED unless its run is in progress, and adds one for a line that
 * is newer than the boot. An item becomes DROPPED if its line is removed while it waits, or if a
 * restarted worker kills its run. */
#include "lib/host_cron/host_cron_internal.h"

#include "base/array.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define REPORT(x) CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_##x
#define AWAITED_WAKES_MAX 2 /* a snoozed assignment returns within a minute */

static void set_state(struct host_boot_item *b, enum host_boot_state to) {
    static const unsigned next[] = {
        [BOOT_OWED] = 1U << BOOT_STARTED | 1U << BOOT_ASSIGNED | 1U << BOOT_DROPPED,
        [BOOT_AWAITED] = 1U << BOOT_OWED | 1U << BOOT_ASSIGNED | 1U << BOOT_DROPPED,
        [BOOT_STARTED] = 1U << BOOT_OWED | 1U << BOOT_ASSIGNED | 1U << BOOT_DROPPED,
        [BOOT_ASSIGNED] = 1U << BOOT_AWAITED | 1U << BOOT_ASSIGNED | 1U << BOOT_DROPPED,
        [BOOT_DROPPED] = 0,
    };

    ASSERT(next[b->state] & 1U << to);
    b->state = to;
}

static void set_phase(struct host_cron *h, enum host_boot_phase to) {
    ASSERT(to >= h->claim.boot && to != HOST_BOOT_UNLISTED);
    h->claim.boot = to;
}

bool host_boot_is_waiting(const struct host_boot_item *b) {
    return b->state == BOOT_OWED || b->state == BOOT_AWAITED;
}

struct host_boot_item *host_boot_find(const struct host_cron *h, const struct host_entry *e) {
    for (size_t i = 0; i < h->claim.items_count; i++)
        if (h->claim.items[i].key == e->key && h->claim.items[i].state != BOOT_DROPPED)
            return &h->claim.items[i];
    return NULL;
}

int host_boot_add(struct host_cron *h, struct host_boot_item item) {
    struct host_claim *c = &h->claim;
    struct host_entry *e = host_entry_get(h, item.key);

    if (!e || ARRAY_RESERVE(c->items, h->items_capacity, c->items_count + 1) < 0)
        return -ENOMEM;
    if (!e->schedule[0])
        memcpy(e->schedule, item.schedule, sizeof(e->schedule) - 1);
    c->items[c->items_count++] = item;
    return 0;
}

/* Moves @b to the edited line that has taken over the schedule of its line, if there is one. */
static void follow_edit(struct host_cron *h, struct host_boot_item *b) {
    const struct host_entry *old = u64map_get(&h->by_key, b->key);

    if (old)
        memcpy(b->schedule, old->schedule, sizeof(b->schedule));
    for (const struct host_entry *e = old && old->line ? NULL : h->first; e; e = e->next)
        if (e->line && e->at_boot && b->schedule[0] && strcmp(e->schedule, b->schedule) == 0 &&
            !host_boot_find(h, e))
            b->key = e->key;
}

/* Takes over the first start of @b if the cluster believes that the host starts the entry. The
 * cluster then creates no job, as after a restore that has removed the setting which needed it. If
 * it has one nevertheless, host_boot_admits() rejects that job. */
static void follow_cluster(struct host_cron *h, struct host_boot_item *b) {
    const struct host_entry *e = u64map_get(&h->by_key, b->key);

    if (b->state == BOOT_AWAITED && b->tick_s == 0 && e && e->times && e->line->start->by_host)
        set_state(b, BOOT_OWED);
}

int host_boot_review(struct host_cron *h) {
    const bool lists = h->claim.boot == HOST_BOOT_UNLISTED;
    /* A daemon that has come and gone before this worker has started the entries. */
    const bool is_done = h->o.cron_has_run && h->cron_ran_ms >= h->watched_ms;

    for (const struct host_entry *e = lists && !is_done ? h->first : NULL; e; e = e->next) {
        const struct host_boot_item item = {
            .key = e->key, .state = host_entry_starts_here(e) ? BOOT_OWED : BOOT_AWAITED};

        if (e->line && e->at_boot && !host_boot_find(h, e) && host_boot_add(h, item) < 0)
            return -ENOMEM;
    }
    if (lists)
        set_phase(h, h->claim.items_count > 0 ? HOST_BOOT_LISTED : HOST_BOOT_BEGUN);
    for (size_t i = 0; i < h->claim.items_count; i++) {
        follow_edit(h, &h->claim.items[i]);
        follow_cluster(h, &h->claim.items[i]);
    }
    return 0;
}

void host_boot_drop(struct host_cron *h, const struct host_entry *e) {
    struct host_boot_item *b = host_boot_find(h, e);

    if (b && host_boot_is_waiting(b)) {
        set_state(b, BOOT_DROPPED);
        host_cron_save(h, /* sync= */ false);
    }
}

void host_boot_begin(struct host_cron *h, struct host_boot_item *b, enum host_boot_state to,
                     int64_t tick_s, const char *job_id, uint64_t token) {
    set_state(b, to);
    set_phase(h, HOST_BOOT_BEGUN);
    b->tick_s = tick_s;
    b->token = token;
    (void) snprintf(b->job_id, sizeof(b->job_id), "%s", job_id);
    host_cron_save(h, /* sync= */ true);
}

/* The cluster computes its own time for a boot, and may still have a job of an earlier one. The
 * first job that starts therefore counts as the job of this boot. */
bool host_boot_admits(const struct host_boot_item *b, int64_t tick_s, bool is_retry) {
    switch (b->state) {
    case BOOT_AWAITED:
        return true;
    case BOOT_STARTED:
        return is_retry && tick_s == b->tick_s;
    case BOOT_ASSIGNED:
        return tick_s == b->tick_s;
    case BOOT_OWED:
    case BOOT_DROPPED:
        break;
    }
    return false;
}

bool host_boot_is_awaited(const struct host_cron *h, const struct host_entry *e, struct wall now) {
    const struct host_boot_item *b = e->line && e->line->start ? host_boot_find(h, e) : NULL;

    return b && b->state == BOOT_AWAITED &&
           host_entry_permit(h, e, /* tick_s= */ 0, now) == HOST_PERMITTED;
}

const char *host_cron_deferred(const struct host_cron *h, struct wall now,
                               enum host_permit *ret_why) {
    for (size_t i = 0; h->table_state != TABLE_STORED && i < h->claim.items_count; i++) {
        const struct host_entry *e = u64map_get(&h->by_key, h->claim.items[i].key);

        if (!host_boot_is_waiting(&h->claim.items[i]) || !e || !e->line)
            continue;
        *ret_why = host_entry_permit(h, e, /* tick_s= */ 0, now);
        if (*ret_why == HOST_PAUSED && schedule_spec_label(e->line->spec, HOST_OWN_PAUSE_LABEL)[0])
            continue;
        if (*ret_why != HOST_PERMITTED || e->awaited_wakes > AWAITED_WAKES_MAX)
            return e->line->spec->name;
    }
    return NULL;
}

const char *host_cron_stopped_boot(const struct host_cron *h) {
    const struct host_boot_item *end = h->claim.items + h->claim.items_count;

    for (const struct host_boot_item *b = h->claim.items; b < end; b++) {
        bool is_stopped = b->tick_s != 0 && (host_boot_is_waiting(b) || b->state == BOOT_DROPPED);

        /* A manual run adds another item for an entry that was dropped. */
        for (const struct host_boot_item *later = b + 1; later < end; later++)
            is_stopped = is_stopped && later->key != b->key;
        if (is_stopped)
            return b->schedule[0] ? b->schedule : "without a schedule";
    }
    return NULL;
}

static struct host_boot_item *find_run(const struct host_cron *h, const char *job_id,
                                       uint64_t token) {
    for (size_t i = 0; i < h->claim.items_count; i++) {
        struct host_boot_item *b = &h->claim.items[i];

        if ((b->state == BOOT_STARTED || b->state == BOOT_ASSIGNED) && b->token == token &&
            strcmp(b->job_id, job_id) == 0)
            return b;
    }
    return NULL;
}

bool host_cron_is_boot_run(const struct host_cron *h, const char *job_id, uint64_t token) {
    return find_run(h, job_id, token);
}

void host_cron_end_boot_run(struct host_cron *h, const char *job_id, uint64_t token) {
    struct host_boot_item *b = find_run(h, job_id, token);

    if (!b)
        return;
    b->job_id[0] = '\0';
    host_cron_save(h, /* sync= */ false);
}

bool host_cron_drop_boot_run(struct host_cron *h, const char *job_id, uint64_t token) {
    struct host_boot_item *b = find_run(h, job_id, token);

    if (!b)
        return false;
    set_state(b, BOOT_DROPPED);
    host_cron_save(h, /* sync= */ false);
    return true;
}

void host_boot_cancel(Chronos__V1__AttemptReport *io) {
    io->outcome = REPORT(CANCELLED);
    io->reason = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_START;
    io->started = false;
    io->stopped = true;
}

/* A failure would be permanent for a daemon, which never exits by itself. A success would be false
 * for a command that is half done. */
void host_cron_interrupt(struct host_cron *h, const char *job_id, uint64_t token, bool host_stops,
                         Chronos__V1__AttemptReport *io) {
    struct host_boot_item *b = find_run(h, job_id, token);

    ASSERT(io->outcome == REPORT(RELEASED));
    if (!b)
        return;
    if (b->state == BOOT_ASSIGNED && !host_stops) {
        io->outcome = REPORT(SNOOZED);
        io->reason = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_UNSPECIFIED;
    } else {
        host_boot_cancel(io);
    }
    set_state(b, b->state == BOOT_STARTED ? BOOT_OWED : BOOT_AWAITED);
    host_cron_save(h, /* sync= */ false);
}
