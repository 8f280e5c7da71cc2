/* Decides which workers may run a job with a JobSpec.author_scope, and predicts its Unix user
 * (ADR-0141). Both follow from the worker's capabilities. Pure. */
#pragma once

#include "core/fsm/workers/worker_view.h"

/* The node adds this word to the abilities of a worker whose default user is the node's own. */
#define FSM_NODE_USER_WORD "node_user"
/* It adds this one, followed by a scope, if the worker's credentials are limited to some queues. */
#define FSM_REACH_PREFIX "reach:"

/* The properties of a command or container job that select its user. */
struct job_author {
    struct slice scope;
    enum job_author_kind {
        JOB_AUTHOR_COMMAND,   /* it can access the files of its user */
        JOB_AUTHOR_NAMED,     /* it sets JobSpec.user */
        JOB_AUTHOR_CONTAINED, /* it is a container without mounts and without an env_file */
    } kind;
};

static inline enum job_author_kind job_users_kind(bool names_user, bool is_contained) {
    return names_user ? JOB_AUTHOR_NAMED : is_contained ? JOB_AUTHOR_CONTAINED : JOB_AUTHOR_COMMAND;
}

/* Returns true if a job of @author can read no more on @w than its token may. */
bool job_users_admit(const struct fsm_worker *w, struct job_author author);
/* Returns true if @w runs the jobs of @a and @b, which have the same kind, as the same user. */
bool job_users_are_equal(const struct fsm_worker *w, struct job_author a, struct job_author b);
