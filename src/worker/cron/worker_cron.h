/* Connects lib/host_cron/host_cron.h to the worker's clock, files, executors and session
 * (ADR-0088).
 *
 * A run that the worker starts itself is called local. It has no slot and no lease, and it is not
 * in the worker's journal or its hello message. cron_run_is_name() recognizes its id. All functions
 * accept NULL for @c, which is the case of a worker that does not run as root. Thread: the loop. */
#pragma once

#include "lib/host_cron/host_cron.h"
#include "worker/ref.h"

struct worker;
struct worker_cron;

/* Call this after @w has adopted the attempts of its predecessor. Returns 0 or -ENOMEM. */
int worker_cron_new(struct worker *w, struct worker_cron **ret) _must_check_;
/* Returns NULL. Handles close asynchronously, so run the loop once more. */
struct worker_cron *worker_cron_free(struct worker_cron *c);

/* Replaces the entries with the HostTable @packed. */
void worker_cron_set_table(struct worker_cron *c, struct slice packed);
/* Notes that the table has the cluster's current state. */
void worker_cron_confirm(struct worker_cron *c);
/* Returns true if an entry of the table has this value of the label crontab.entry. */
bool worker_cron_has_entry(const struct worker_cron *c, const char *label);
/* Notes the assignment of a mirrored entry that the host lacks. Returns true if the host does not
 * mirror its crontabs, and a cron daemon may have run the tick at @tick_ms. */
bool worker_cron_note_stray(struct worker_cron *c, int64_t tick_ms);
/* Sets crontab_problem, which borrows from @c, and cron_held. */
void worker_cron_describe(struct worker_cron *c, Chronos__V1__WorkerHeartbeat *io);

/* Takes the result of @ref if that is a local run. Otherwise returns false. */
bool worker_cron_finish(struct worker_cron *c, const struct ref *ref,
                        const Chronos__V1__AttemptReport *result);
/* These are like the functions of host_cron.h, for any attempt @ref. */
bool worker_cron_is_boot_run(const struct worker_cron *c, const struct ref *ref);
void worker_cron_end_boot_run(struct worker_cron *c, const struct ref *ref);
void worker_cron_interrupt(struct worker_cron *c, const struct ref *ref,
                           Chronos__V1__AttemptReport *io);
/* These take an assignment of the crontab entry @label. Call the second if it is started. */
enum host_cron_verdict worker_cron_arbitrate(struct worker_cron *c,
                                             const Chronos__V1__Assignment *a, const char *label,
                                             enum host_permit *ret_why);
void worker_cron_assigned(struct worker_cron *c, const Chronos__V1__Assignment *a);

/* Notes the start or the end of a session. */
void worker_cron_connect(struct worker_cron *c, bool is_connected);
/* Notes the log index in a NodeHeartbeatAck, which is the fencing token of later local runs. */
void worker_cron_note_index(struct worker_cron *c, uint64_t index);
/* Handles NodeCronChanged. */
void worker_cron_changed(struct worker_cron *c);
void worker_cron_acknowledge(struct worker_cron *c, const Chronos__V1__NodeCronAck *ack);
/* Sends the next report, if one is due. */
void worker_cron_flush(struct worker_cron *c);
/* Returns true while the ticks in cron/missed are unreported. The mirror must not learn of the
 * connection until then, because an ended schedule has no ticks left to record. */
bool worker_cron_owes_missed(const struct worker_cron *c);
bool worker_cron_is_reporting(const struct worker_cron *c);
