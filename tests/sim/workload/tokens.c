/* An actor that creates and revokes tokens, and turns authentication on and off. The simulated
 * clients do not authenticate; the point is that all nodes agree on the tokens. */
#include "sim/sim_internal.h"

#define IDS 12  /* few enough that some are used twice */
#define NAMES 6 /* likewise */

static Chronos__Internal__V1__TokenRecord *draw_token(struct world *w) {
    Chronos__Internal__V1__TokenRecord *token =
        sim_new(w, &chronos__internal__v1__token_record__descriptor);
    struct rng *rng = &w->rng;

    token->id = sim_format(w, "t%u", (unsigned) rng_below(rng, IDS));
    token->name = sim_format(w, "n%u", (unsigned) rng_below(rng, NAMES));
    token->role =
        rng_chance(rng, 500) ? FSM_ROLE_ADMIN : (uint32_t) rng_range(rng, FSM_ROLE_VIEWER, 5);
    token->queues = sim_text(rng_chance(rng, 200) ? "q1 q2" : "");
    token->schedules = sim_text(rng_chance(rng, 150) ? "s1" : "");
    token->secret.len = FSM_TOKEN_SECRET_BYTES;
    token->secret.data = sim_alloc(w, token->secret.len);
    return token;
}

void sim_token_change(struct sim_node *n) {
    Chronos__Internal__V1__LogCommand command = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__SetAccess body = CHRONOS__INTERNAL__V1__SET_ACCESS__INIT;
    Chronos__Internal__V1__TokenRecord *token = draw_token(n->world);
    struct rng *rng = &n->world->rng;

    if (rng_chance(rng, 300)) {
        body.revoke = token->id;
    } else {
        body.access = rng_chance(rng, 400) ? (uint32_t) rng_range(rng, 1, 2) : 0;
        body.token = body.access == 0 || rng_chance(rng, 400) ? token : NULL;
        body.ttl_ms = rng_chance(rng, 500) ? 0 : (int64_t) rng_range(rng, 1, 5000);
    }
    command.body_case = SIM_BODY(SET_ACCESS);
    command.set_access = &body;
    sim_propose(n, &command, 0);
}
