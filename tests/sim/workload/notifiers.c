/* An actor that manages notifiers. sim_notices.c simulates their receivers. */
#include "sim/sim_internal.h"

#include "chronos/v1/notify_service.pb-c.h"

static const char *const names[SIM_NOTIFIERS] = {"ops", "team"};

static void set(struct sim_node *n, const char *name, enum fsm_notifier_action action) {
    Chronos__Internal__V1__LogCommand command = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__SetNotifier body = CHRONOS__INTERNAL__V1__SET_NOTIFIER__INIT;
    Chronos__Internal__V1__NotifierRecord rec = CHRONOS__INTERNAL__V1__NOTIFIER_RECORD__INIT;

    rec.format = CHRONOS__V1__NOTIFIER_FORMAT__NOTIFIER_FORMAT_WEBHOOK;
    rec.address = body.name = sim_text(name);
    body.action = action;
    body.notifier = sim_pack(n->world, &rec.base);
    command.body_case = SIM_BODY(SET_NOTIFIER);
    command.set_notifier = &body;
    sim_propose(n, &command, 0);
}

/* A test makes the leader resend the oldest message at once, instead of after hours. */
void sim_notifiers_wake(struct sim_node *n) {
    for (const struct fsm_notifier *x = fsm_notifier_first(replica_fsm(n->replica)); x;
         x = x->following)
        if (x->first < x->next && x->failing)
            set(n, x->name, FSM_NOTIFIER_TEST);
}

void sim_notifier_change(struct sim_node *n) {
    const char *name = SIM_PICK(&n->world->rng, names);

    if (fsm_notifier_find(replica_fsm(n->replica), name))
        sim_notifiers_wake(n);
    else
        set(n, name, FSM_NOTIFIER_CREATE);
}
