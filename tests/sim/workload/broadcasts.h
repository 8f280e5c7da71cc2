/* An actor that sends and reads the broadcasts of queues, and checks what it receives.
 * Single-threaded. */
#pragma once

#include "core/controllers/queues/broadcasts.h"

#define SIM_CHANNELS 2

struct sim_node;

/* The broadcasts of one queue, and their only reader. */
struct sim_channel {
    uint64_t sent; /* the number of broadcasts that nodes have accepted */
    struct broadcast_cursor cursor;
    unsigned slot;     /* the node of the last read */
    uint64_t life;     /* that node's process */
    struct mono until; /* the reader counts until then, by that node's clock */
    uint64_t owed;     /* the broadcasts that this node has accepted since the last read */
};

void sim_broadcasts_exchange(struct sim_node *n);
