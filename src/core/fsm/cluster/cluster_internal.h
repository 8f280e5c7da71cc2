/* Declarations that are private to cluster/. See fsm_state.h. Thread: the loop. */
#pragma once

#include "core/fsm/cluster/cluster_shared.h"

/* ---- nodes.c -------------------- */

/* Adds a node to the sorted list without writing a record. Returns NULL if out of memory. */
struct fsm_node *nodes_new(struct fsm *f, uint64_t id) _must_check_;
void nodes_free_all(struct fsm *f);
/* These setters copy @address. It must pass nodes_address_ok(): at most FSM_ADDRESS_BYTES_MAX
 * bytes, none of them zero. */
void nodes_set_peer_address(struct fsm_node *n, struct slice address);
void nodes_set_client_address(struct fsm_node *n, struct slice address);
bool nodes_address_ok(struct slice address);

/* ---- fsm_config.c -------------------- */

/* Unpacks a RaftConfig into @arena. Returns 0, -ENOMEM, or ERR_PROTO or ERR_VERSION with a message
 * in @reterr. */
int config_unpack(struct slice bytes, struct arena *arena, Chronos__Internal__V1__RaftConfig **ret,
                  struct errtext *reterr) _must_check_;
