/* Rewinds schedules after the clock was ahead. A schedule's watermark is the time up to which its
 * ticks have been processed. If the watermark lies in the future, it is moved back, because
 * otherwise the schedule would not fire until that time.
 *
 * The leader scans the schedules in batches and proposes RewindSchedules for a few at a time.
 * Applied rewinds are durable, so a new leader scans again and finds only the remainder. Thread:
 * the loop. */
#include "core/controllers/controllers.h"

#include "core/controllers/ticks_internal.h"
#include "core/fsm/command.h"

#include <errno.h>
#include <stdlib.h>

#define SLICE 4096   /* schedules examined per event-loop iteration */
#define ITEMS_MAX 16 /* schedules per command; a rewind may rewrite a whole history */
#define IN_FLIGHT_MAX 4

struct rewinds {
    bool looking;     /* some schedules may need a rewind */
    bool found;       /* this pass found schedules to rewind, so another pass follows */
    size_t at;        /* position in the current pass; 0 at its start */
    size_t in_flight; /* RewindSchedules proposals that have not completed */
};

static struct rewinds *rewinds_of(const struct replica *r) {
    return controller_state(r, &rewinds_controller);
}

/* Restarts the scan after a clock step or a leadership change. Only the leader scans. */
static void look(struct replica *r) {
    struct rewinds *w = rewinds_of(r);

    w->looking = replica_is_leader(r);
    w->found = false;
    w->at = 0;
    replica_want_iteration(r);
}

static void applied(struct replica *r, const struct fsm_output *out) {
    if (out->kind == CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_STEP_CLOCK)
        look(r);
}

struct rewind_arg {
    struct replica *replica;
    /* The handle from ticker_ahead(). Until it is passed to ticker_plan_done(), the ticker fires no
     * ticks of the schedules that are being rewound. */
    uint64_t plan;
};

static void done(void *arg, const struct replica_proposed *res) {
    struct rewind_arg *a = arg;
    struct replica *r = a->replica;

    (void) res; /* the next pass finds any schedule that was not rewound */
    ticker_plan_done(ticks_of(r)->ticker, a->plan, replica_wall(r), NULL, NULL);
    rewinds_of(r)->in_flight--;
    replica_want_iteration(r);
    free(a);
}

static int propose(struct replica *r, const uint64_t *seqs, size_t count, uint64_t plan) {
    Chronos__Internal__V1__RewindSchedules body = CHRONOS__INTERNAL__V1__REWIND_SCHEDULES__INIT;
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(REWIND_SCHEDULES, rewind_schedules, &body);
    Chronos__Internal__V1__RewindSchedulesItem items[ITEMS_MAX], *pointers[ITEMS_MAX];
    struct rewind_arg *a = malloc(sizeof(*a));
    int rc = a ? 0 : -ENOMEM;

    ASSERT(count <= ITEMS_MAX);
    if (a)
        *a = (struct rewind_arg){.replica = r, .plan = plan};
    for (size_t i = 0; i < count; i++) {
        chronos__internal__v1__rewind_schedules_item__init(&items[i]);
        items[i].schedule_seq = seqs[i];
        pointers[i] = &items[i];
    }
    body.n_items = count;
    body.items = pointers;
    if (rc == 0)
        rc = replica_propose_own(r, &cmd, REPLICA_OWN_TERM, done, a);
    rewinds_of(r)->in_flight += rc == 0;
    if (rc != 0) {
        ticker_plan_done(ticks_of(r)->ticker, plan, replica_wall(r), NULL, NULL);
        free(a);
    }
    return rc;
}

static void iterate(struct replica *r) {
    struct rewinds *w = rewinds_of(r);
    uint64_t seqs[ITEMS_MAX], plan = 0;
    size_t count = 0;

    if (!w->looking || !replica_leads(r) || replica_wall_steps(r) ||
        w->in_flight >= IN_FLIGHT_MAX ||
        ticks_of(r)->load_from != TICKS_LOADED) /* the ticker is still loading schedules */
        return;
    if (w->at == 0 && w->found && w->in_flight > 0)
        return; /* the next pass must see the results of these proposals */
    if (w->at == 0)
        w->found = false;
    if (ticker_ahead(ticks_of(r)->ticker, replica_wall(r).ms / 1000, &w->at, SLICE, seqs, ITEMS_MAX,
                     &count, &plan) < 0)
        return; /* out of memory; retry later */
    w->found = w->found || count > 0;
    w->looking = w->at > 0 || w->found;
    if ((count == 0 || propose(r, seqs, count, plan) == 0) && w->looking)
        replica_want_iteration(r); /* if the proposal failed, the next pass retries it */
}

const struct controller rewinds_controller = {
    .state_bytes = sizeof(struct rewinds), .iterate = iterate, .applied = applied, .led = look};
