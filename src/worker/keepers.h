/* Starting keepers and finding them again.
 *
 * Each attempt has a keeper, a process of its own that outlives this one (worker/keeper/keeper.h).
 * Here is what the worker does to have one, and to get back those of the worker before it. Thread:
 * the loop. */
#pragma once

#include "worker/keeper/plan.h"
#include "worker/keeper/wire.h"
#include "worker/ref.h"
#include "worker/spares.h"

#include <limits.h>
#include <sys/types.h>

struct keepers {
    int data_fd;            /* owned: a high number, to be handed on */
    int image_fd;           /* owned; -1 when the program lies in the data directory */
    char program[PATH_MAX]; /* its path */
    const char *instance;   /* borrowed: names the data directory */
};

/* Write the program where it can be executed: into the data directory (@path), or into memory when
 * that has no room or forbids execution. 0 or -errno. */
int keepers_open(struct keepers *k, int data_fd, const char *path,
                 const char *instance) _must_check_;
void keepers_close(struct keepers *k); /* the keepers themselves go on */

/* Give @plan to one of @spares, or to a new keeper. *ret_channel (close it) is non-blocking. 0 or
 * -errno. */
int keepers_start(const struct keepers *k, struct spares *spares, const struct keeper_plan *plan,
                  pid_t *ret_pid, int *ret_channel) _must_check_;
/* Connect to one that has lost its worker. 0; -errno: it does not listen (yet). */
int keepers_connect(const struct keepers *k, const char *key, int *ret_channel) _must_check_;
/* Remove the sockets of those that are gone: all but @keys. */
void keepers_tidy(const struct keepers *k, bool (*is_alive)(void *arg, const char *key), void *arg);
