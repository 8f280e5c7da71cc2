/* The host of a simulated worker: its labels and abilities, and what happens to jobs on it. */
#include "sim/checkers/checker_model.h"
#include "sim/fakes/sim_cron.h"
#include "sim/models/schedule_model.h"
#include "sim/sim_internal.h"

#include <inttypes.h>
#include <string.h>

#define OUTCOME(x) CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_##x
#define FAILURE(x) CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_##x

static const struct host {
    const char *abilities;
    bool backup_user, other_users, memory, all_limits;
} hosts[] = {
    {"", false, false, false, false},
    {"user:backup memory http pam as:jobs", true, false, true, false},
    {"user:* memory cpus tasks container http pam as:root scope_users:none", true, true, true,
     true},
};

/* A worker of an older release has no abilities. */
static const struct host *host_of(const struct sim_worker *wk) {
    if (!sim_has(wk->world, SIM_ABILITIES) || !wk->tells_gone)
        return &hosts[0];
    return &hosts[(1 + wk->slot + wk->starts / 3) % ARRAY_LEN(hosts)];
}

void sim_worker_describe(const struct sim_worker *wk, struct sim_labels *x,
                         Chronos__V1__WorkerHello *h) {
    h->abilities = sim_text(host_of(wk)->abilities);
    /* The first worker always takes secrets, because a schedule's runs must not wait forever. */
    if (sim_has(wk->world, SIM_SECRETS) && (wk->slot == 0 || (wk->slot + wk->starts) % 3 != 0)) {
        h->level = 4;
        h->abilities =
            sim_format(wk->world, "secrets%s%s", h->abilities[0] ? " " : "", h->abilities);
    }
    if (sim_has(wk->world, SIM_ABILITIES) && wk->slot == 0 &&
        !strstr(h->abilities, "http")) /* likewise */
        h->abilities = sim_format(wk->world, "http%s%s", h->abilities[0] ? " " : "", h->abilities);
    if (sim_has(wk->world, SIM_WORKFLOWS) && (wk->slot == 0 || wk->tells_gone)) { /* likewise */
        h->level = 4;
        h->abilities =
            sim_format(wk->world, "workflows%s%s", h->abilities[0] ? " " : "", h->abilities);
    }
    if (sim_has(wk->world, SIM_FAN_OUT) && strstr(h->abilities, "workflows") && wk->slot != 2)
        h->abilities = sim_format(wk->world, "for_each %s", h->abilities);
    if (strstr(h->abilities, "workflows") && wk->slot != 2)
        h->abilities = sim_format(wk->world, "params %s", h->abilities);
    if (wk->tells_gone && wk->slot != 2)
        h->abilities =
            sim_format(wk->world, "last_tick%s%s", h->abilities[0] ? " " : "", h->abilities);
    if (sim_has(wk->world, SIM_REBOOTS) && wk->tells_gone)
        h->abilities =
            sim_format(wk->world, "%s%shost:h%u place:%" PRIu64 "-%" PRIu64, h->abilities,
                       h->abilities[0] ? " " : "", wk->slot, wk->directory, wk->boot_id);
    if (sim_cron_is_host(wk))
        h->abilities = sim_format(wk->world, "cron%s%s%s", wk->starts % 4 == 3 ? "" : " cron_waits",
                                  h->abilities[0] ? " " : "", h->abilities);
    if (strstr(h->abilities, "http"))
        h->level = 5;
    if (strstr(h->abilities, "http") && (wk->slot + wk->starts) % 3 != 2)
        h->abilities = sim_format(wk->world, "%s http_slots:%u", h->abilities,
                                  (unsigned) (wk->slots + wk->starts % 2));
    h->version = sim_text(wk->tells_gone ? "sim" : "");
    h->boot_id = wk->tells_gone ? wk->boot_id + 1 : 0;
    h->uptime_ms = (int64_t) ((wk->world->now_ns - wk->booted_ns) / NS_PER_MS);
    if (sim_has(wk->world, SIM_TASKS) && wk->slot == 1 && wk->tells_gone &&
        sim_level(&wk->world->nodes[wk->node]) >= FSM_TASKS_LEVEL) {
        x->queue =
            sim_text(sim_level(&wk->world->nodes[wk->node]) >= FSM_TEAMS_LEVEL ? JM_DEFAULT_PATTERN
                                                                               : "default");
        h->queues = &x->queue;
        h->n_queues = 1;
    }
    if (!sim_has(wk->world, SIM_LABELS))
        return;
    x->zone[0] = (char) ('a' + (wk->slot + wk->starts / 2) % 3);
    x->zone[1] = '\0';
    for (unsigned i = 0; i < ARRAY_LEN(x->entries); i++) {
        chronos__v1__worker_hello__labels_entry__init(&x->entries[i]);
        x->at[i] = &x->entries[i];
    }
    x->entries[0].key = sim_text("zone");
    x->entries[0].value = x->zone;
    x->entries[1].key = sim_text("gpu");
    x->entries[1].value = sim_text("true");
    h->labels = x->at;
    h->n_labels = wk->slot % 2 == 0 ? 2 : 1;
}

/* Some programs exist on only a few hosts, and some on none. */
static bool has_program(const struct sim_worker *wk, uint64_t seq) {
    uint64_t k = checker_worker_slot(wk->id);

    return !wk->world->unlike || seq % 3 == 0 || (seq % 11 != 0 && (seq * 7 + k * 5) % 4 == 0);
}

static bool has_user(const struct host *h, const char *user) {
    if (strcmp(user, "backup") == 0)
        return h->backup_user;
    return !user[0] || (h->other_users && strcmp(user, "root") != 0);
}

bool sim_worker_can_start(const struct sim_worker *wk, uint64_t seq,
                          const Chronos__V1__JobSpec *spec) {
    const struct host *h = host_of(wk);
    bool has_limits = (spec->memory_bytes == 0 || h->memory) &&
                      ((spec->cpu_milli == 0 && spec->tasks == 0) || h->all_limits);

    /* The worker may have restarted with other settings since the assignment. */
    if (spec->container && !strstr(h->abilities, "container"))
        return false;
    return has_program(wk, seq) && has_user(h, spec->user) && (has_limits || spec->limits_optional);
}

uint64_t sim_worker_draw_duration_ns(struct world *w) {
    bool may_be_slow = !w->healing && !w->restored;

    if (w->now_ns < w->hang_until_ns && rng_chance(&w->rng, 300))
        return w->hang_until_ns - w->now_ns;
    if (may_be_slow && rng_chance(&w->rng, w->long_permille))
        return rng_range(&w->rng, NS_PER_MS, 2 * w->lease_ns);
    /* Retries meet open runs and unique keys only if jobs take a while. */
    if (may_be_slow && sim_has(w, SIM_MANUAL_RETRIES) && rng_chance(&w->rng, 250))
        return rng_range(&w->rng, NS_PER_MS, 1200 * NS_PER_MS);
    return rng_range(&w->rng, 10 * NS_PER_US, 30 * NS_PER_MS);
}

uint32_t sim_worker_exit_code(struct rng *rng) {
    static const uint32_t codes[] = {3, 75, 200};

    return codes[rng_below(rng, ARRAY_LEN(codes))];
}

/* While the world heals, no failure may start another wait for an automatic retry. */
static bool fails(struct world *w, const struct sim_attempt *a) {
    bool timing = sim_has(w, SIM_TIMING);

    if (timing && w->healing)
        return false;
    return a->seq % 7 == 0 || (timing && a->seq % 3 == 0 && a->attempt == 1) ||
           (sim_has(w, SIM_MANUAL_RETRIES) && rng_chance(&w->rng, 150));
}

/* Returns true if @a is the first worker's part of a run on each worker. */
static bool patches_host(const struct sim_worker *wk, const struct sim_attempt *a) {
    const struct model_job *j = u64map_get(&wk->world->checker.schedules->jobs, a->seq);

    return wk->slot == 0 && j && j->on_each && j->many;
}

/* Returns true if the job of @a reboots its host. Some jobs do so in most of their attempts. */
static bool reboots(const struct sim_worker *wk, const struct sim_attempt *a) {
    struct world *w = wk->world;

    return sim_has(w, SIM_REBOOTS) && wk->tells_gone && !w->healing &&
           (a->seq % 8 == 5 || patches_host(wk, a)) && rng_chance(&w->rng, 900);
}

void sim_worker_draw_outcome(struct sim_worker *wk, struct sim_attempt *a) {
    static const int reasons[] = {FAILURE(EXIT_CODE), FAILURE(EXIT_CODE), FAILURE(EXIT_CODE),
                                  FAILURE(SIGNAL),    FAILURE(TIMEOUT),   FAILURE(OUT_OF_MEMORY)};
    struct world *w = wk->world;

    a->outcome = OUTCOME(COMPLETED);
    a->refused = !a->startable;
    if (a->refused) {
        /* A worker cancels the run of a stale @reboot entry. Histories omit refusals, and cannot
         * explain such a cancellation. */
        const bool cancels = a->seq % 4 == 0 && !w->records_history &&
                             w->checker.model->jobs->level >= JM_HOSTS_LEVEL;

        a->outcome = cancels ? OUTCOME(CANCELLED) : OUTCOME(FAILED);
        a->reason = FAILURE(START);
        sim_count(w, SIM_STAT_STARTS_REFUSED);
    } else if (reboots(wk, a)) {
        a->outcome = OUTCOME(RELEASED);
        a->reason = FAILURE(INTERRUPTED);
        a->started = rng_chance(&w->rng, 900);
        /* The host usually stays up, because a world is too short for five reboots. */
        if (rng_chance(&w->rng, patches_host(wk, a) ? 800 : 60))
            sim_worker_stop(wk);
    } else if (!w->healing && rng_chance(&w->rng, 20)) {
        a->outcome = OUTCOME(RELEASED);
        a->started = rng_chance(&w->rng, 500); /* a drain stopped it */
    } else if (a->polls && !w->healing && a->attempt < 6 && rng_chance(&w->rng, 600)) {
        a->outcome = OUTCOME(SNOOZED);
    } else if (w->outage_code != 0) {
        a->outcome = OUTCOME(FAILED);
        a->reason = FAILURE(EXIT_CODE);
        a->exit_code = (int) w->outage_code;
    } else if (fails(w, a)) {
        a->outcome = OUTCOME(FAILED);
        a->reason = reasons[rng_below(&w->rng, ARRAY_LEN(reasons))];
        a->exit_code = a->reason == FAILURE(EXIT_CODE) ? (int) sim_worker_exit_code(&w->rng) : 0;
        /* Histories cannot explain the cancellation that follows a skip. */
        a->skipped = a->exit_code != 0 && a->seq % 3 == 0 && !w->records_history;
    } else {
        a->exit_code = (int) a->ok_exit_code;
    }
}
