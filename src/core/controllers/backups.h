/* The newest backup that the cluster knows of, and what is wrong with backups here.
 *
 * Nodes tell each other, so each can say when the last good one was written although the node that
 * has it is away. It is not in the log: a node that is started again hears it from the others, or
 * reads it from its own directory of backups. Thread: the loop's. */
#pragma once

#include "core/node/replica.h"

struct backup_known {
    uint64_t number; /* greater than those of all backups before it; never 0 */
    int64_t at_ms;
    uint64_t node_id; /* that wrote it */
    uint64_t bytes;
    char file[256]; /* its name in that node's directory */
};

/* A verified backup that this node wrote or found. The newest one is told to all nodes. */
void backups_note(struct replica *r, const struct backup_known *b);
/* The newest that any node told of; NULL when none did. Borrowed until the next turn. */
const struct backup_known *backups_last(const struct replica *r);
/* What is wrong with backups here, in words, until the next call; "" = nothing. */
void backups_set_alarm(struct replica *r, const char *text);
