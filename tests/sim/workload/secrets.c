/* An actor that manages secrets and rotates their data key, as the API's handlers do. */
#include "sim/models/job_model.h"
#include "sim/sim_internal.h"

#include "core/controllers/secrets/sealing.h"

static void add_key(struct sim_node *n, uint32_t action) {
    Chronos__Internal__V1__LogCommand command = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__SetSecretKey body = CHRONOS__INTERNAL__V1__SET_SECRET_KEY__INIT;
    struct world *w = n->world;
    struct errtext why;

    if (sealing_new_key(n->replica, rng_chance(&w->rng, 500), &w->arena, &body, &why) != 0)
        return;
    body.action = action;
    command.caller = sim_caller(n, "RotateSecretKey", /* scoped= */ false);
    command.body_case = SIM_BODY(SET_SECRET_KEY);
    command.set_secret_key = &body;
    sim_propose(n, &command, REPLICA_RETRY_SAFE);
}

static char *draw_queues(struct sim_node *n) {
    struct world *w = n->world;
    const char *first = sim_queue_draw(&w->rng), *second = sim_queue_draw(&w->rng);

    if (strcmp(first, "default") == 0 && sim_level(n) >= FSM_TEAMS_LEVEL)
        first = JM_DEFAULT_PATTERN;
    return strcmp(first, second) == 0 ? sim_text(first) : sim_format(w, "%s %s", first, second);
}

/* Proposes what a leader would that read @s just before the change that was proposed last. */
static void reseal_late(struct sim_node *n, const struct fsm_secret *s) {
    Chronos__Internal__V1__LogCommand command = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__ResealItem item = CHRONOS__INTERNAL__V1__RESEAL_ITEM__INIT,
                                      *items = &item;
    Chronos__Internal__V1__Reseal body = CHRONOS__INTERNAL__V1__RESEAL__INIT;
    struct arena *arena = &n->world->arena;
    struct errtext why;
    struct slice value;

    if (sealing_open_secret(n->replica, s, arena, &value, &why) != 0 ||
        sealing_seal(n->replica, SEALING_SECRET, s->name, value, arena, &item.sealed, &why) != 0)
        return;
    item.name = sim_text(s->name);
    item.version = s->version;
    body.items = &items;
    body.n_items = 1;
    command.body_case = SIM_BODY(RESEAL);
    command.reseal = &body;
    sim_propose(n, &command, 0);
}

void sim_secret_change(struct sim_node *n) {
    Chronos__Internal__V1__LogCommand command = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__SetSecret body = CHRONOS__INTERNAL__V1__SET_SECRET__INIT;
    const bool has_key = fsm_secret_key_current(replica_fsm(n->replica));
    struct world *w = n->world;
    const struct fsm_secret *old;
    uint64_t dice = rng_below(&w->rng, 100);
    const uint64_t bits = dice < 88 ? UINT64_MAX : 0xfff; /* some values are too short to mask */
    struct errtext why;

    if (!has_key || dice < 15) {
        add_key(n, has_key ? FSM_SECRET_KEY_ROTATE : FSM_SECRET_KEY_FIRST);
        return;
    }
    body.name = SIM_PICK(&w->rng, jm_secret_names);
    body.remove = dice < 30;
    if (dice >= 40 &&
        sealing_seal(n->replica, SEALING_SECRET, body.name,
                     slice_of_text(sim_format(w, "%s=%llx", body.name,
                                              (unsigned long long) rng_next(&w->rng) & bits)),
                     &w->arena, &body.sealed, &why) != 0)
        return;
    if (!body.remove && rng_chance(&w->rng, 700))
        body.queues = rng_chance(&w->rng, 600) ? sim_text("*") : draw_queues(n);
    if (rng_chance(&w->rng, 150))
        body.caller_queues = draw_queues(n);
    command.caller =
        sim_caller(n, body.remove ? "DeleteSecret" : "SetSecret", body.caller_queues[0] != '\0');
    command.body_case = SIM_BODY(SET_SECRET);
    command.set_secret = &body;
    sim_propose(n, &command, 0);
    old = fsm_secret_find(replica_fsm(n->replica), slice_of_text(body.name));
    if (old && rng_chance(&w->rng, 150))
        reseal_late(n, old);
}
