/* What an earlier worker process of the same data directory left running: keepers, which the next
 * one takes over, and processes of attempts whose keeper is dead, which it kills.
 *
 * A keeper is known by the one variable of its environment, a job's process by the mark in its own;
 * both name the data directory. Processes that cleared their environment are found by the session
 * of their main process, if that is known; a session number is believed only while no younger
 * process owns it. What is not found: a process that cleared its environment and left its session,
 * after its keeper was killed. Thread: any; no state. */
#pragma once

#include "worker/ref.h"

#include <sys/types.h>

struct orphan_keeper {
    pid_t pid;
    uint64_t start_ticks; /* since boot: with the pid it names the process for good */
    struct ref ref;
};

/* All keepers of the data directory @instance. *ret (free it) has as many as are returned. -errno,
 * -ENOMEM. A keeper without an attempt may have an unread plan. This waits until each has ended or
 * shows its attempt, and kills those that do neither within two seconds. */
int orphans_find_keepers(const char *instance, struct orphan_keeper **ret) _must_check_;
/* Whether it still is the process that was found. */
bool orphans_keeper_lives(const struct orphan_keeper *k);

struct orphan_session {
    pid_t pid;           /* of the main process */
    uint64_t start_time; /* clock ticks since boot; 0 = unknown, then not used */
};

/* SIGKILL for each process that bears the mark of an attempt of @instance, unless @is_kept says
 * that its attempt has a keeper, and for each in one of @sessions. It waits up to two seconds for
 * the dead to be gone: to be called before the loop runs. Returns how many were killed, or -errno.
 * *ret_left: still there after the wait. */
int orphans_kill(const char *instance, const struct orphan_session *sessions, size_t count,
                 bool (*is_kept)(void *arg, const struct ref *ref), void *arg,
                 size_t *ret_left) _must_check_;
/* One look for the attempt @ref alone, without waiting. Returns how many were found, or -errno. */
int orphans_kill_attempt(const char *instance, const struct ref *ref,
                         const struct orphan_session *session) _must_check_;
