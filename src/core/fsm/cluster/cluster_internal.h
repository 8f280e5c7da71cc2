/* Declarations that are private to cluster/. See fsm_state.h. Thread: the loop. */
#pragma once

#include "core/fsm/cluster/cluster_shared.h"

/* ---- nodes.c -------------------- */

/* A node without record, sorted in. NULL: -ENOMEM. */
struct fsm_node *nodes_new(struct fsm *f, uint64_t id) _must_check_;
void nodes_free_all(struct fsm *f);
/* Copies; at most FSM_ADDRESS_BYTES_MAX bytes, none of them zero (nodes_address_ok). */
void nodes_set_peer_address(struct fsm_node *n, struct slice address);
void nodes_set_client_address(struct fsm_node *n, struct slice address);
bool nodes_address_ok(struct slice address);

/* ---- fsm_config.c -------------------- */

/* Unpack a RaftConfig into @arena. 0, ERR_PROTO, ERR_VERSION with a text, -ENOMEM. */
int config_unpack(struct slice bytes, struct arena *arena, Chronos__Internal__V1__RaftConfig **ret,
                  struct errtext *reterr) _must_check_;
