/* Passes the assignments and the ends of attempts that concern crontab entries to host_cron.h. */
#include "worker/cron/cron_internal.h"

#include "lib/schedule/cron_entry.h"

#include <string.h>

/* Returns the entry that has this schedule or this label. The other argument is "". */
static const Chronos__Internal__V1__HostEntry *find(const struct worker_cron *c,
                                                    const char *schedule, const char *label) {
    for (size_t i = 0; c && c->table && i < c->table->n_entries; i++) {
        const Chronos__Internal__V1__HostEntry *e = c->table->entries[i];

        if (e->spec && (label[0] ? strcmp(schedule_spec_label(e->spec, CRONTAB_ENTRY_LABEL), label)
                                 : strcmp(e->schedule, schedule)) == 0)
            return e;
    }
    return NULL;
}

bool worker_cron_has_entry(const struct worker_cron *c, const char *label) {
    return label[0] && find(c, "", label);
}

bool worker_cron_is_local(const struct ref *ref) {
    return cron_run_is_name(ref->job_id);
}

bool worker_cron_finish(struct worker_cron *c, const struct ref *ref,
                        const Chronos__V1__AttemptReport *result) {
    uint64_t entry;
    int64_t id;

    if (!cron_run_parse(ref->job_id, &entry, &id))
        return false;
    if (c)
        host_cron_finish(c->host, entry, id, result);
    return true;
}

bool worker_cron_is_boot_run(const struct worker_cron *c, const struct ref *ref) {
    return c && host_cron_is_boot_run(c->host, ref->job_id, ref->token);
}

void worker_cron_interrupt(struct worker_cron *c, const struct ref *ref,
                           Chronos__V1__AttemptReport *io) {
    if (c)
        host_cron_interrupt(c->host, ref->job_id, ref->token, c->w->host_stops, io);
}

enum host_cron_verdict worker_cron_arbitrate(struct worker_cron *c,
                                             const Chronos__V1__Assignment *a, const char *label,
                                             enum host_permit *ret_why) {
    if (!c)
        return HOST_CRON_START;
    cron_mirror_await_look(c->w->mirror);
    if (a->is_entry && host_cron_identify(c->host, a->schedule_id, label))
        c->table_hash = 0;
    return host_cron_arbitrate(c->host, a, clock_wall(), ret_why);
}

void worker_cron_assigned(struct worker_cron *c, const Chronos__V1__Assignment *a) {
    const Chronos__Internal__V1__HostEntry *e;

    if (!c || !a->schedule_id[0])
        return;
    e = find(c, a->schedule_id, "");
    if (e)
        cron_effects_log_start(e);
    c->store.index = MAX(c->store.index, a->attempt->fencing_token);
    cron_store_keep_index(&c->store);
    host_cron_assigned(c->host, a);
    host_cron_save(c->host, /* sync= */ false); /* an older copy of the directory now differs */
}
