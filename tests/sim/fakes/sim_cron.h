/* The part of a simulated worker that starts its host's crontab entries (ADR-0088).
 *
 * It sends WorkerCronReports to the node's real session code. The real module host_cron works in
 * minutes, which is too slow for a world, so this one decides each second. Single-threaded. */
#pragma once

#include "sim/fakes/sim_worker.h"

#define SIM_CRON_HOST "worker1"
#define SIM_CRON_LABEL "1-2-3"

/* Returns true if @wk advertises the ability "cron". Otherwise the functions below do nothing. */
bool sim_cron_is_host(const struct sim_worker *wk);
void sim_cron_free(struct sim_worker *wk);

/* Decides the due ticks, and finishes the runs whose time is over. */
void sim_cron_advance(struct sim_worker *wk);
/* Returns true if the host crashes now. It often does under an assigned run of an @reboot entry. */
bool sim_cron_crashes(struct sim_worker *wk);
/* Loses the running entries, and starts those with @reboot. */
void sim_cron_boot(struct sim_worker *wk);
/* Returns the next report, which is in the world's scratch arena, or NULL if none is due. */
Chronos__V1__WorkerCronReport *sim_cron_report(struct sim_worker *wk);
/* Returns false if @wk can report, and has a record that the cluster has not acknowledged. */
bool sim_cron_is_settled(const struct sim_worker *wk);
/* Handles the messages that concern the entries, and ignores the others. */
void sim_cron_receive(struct sim_worker *wk, const Chronos__V1__NodeMessage *m);
/* Returns false if the host has already decided the tick of the assignment @a of the job @seq. */
bool sim_cron_admits(struct sim_worker *wk, uint64_t seq, const Chronos__V1__Assignment *a);
