/* A keeper is a small process that supervises one attempt from start to finish.
 *
 * It starts the program, stores its output, enforces its timeout, terminates its processes, and
 * reports the result to the worker. If the worker stops, crashes or is replaced, the keeper waits
 * for the next worker on a socket in the data directory. If the worker loses contact with the
 * cluster, the keeper terminates the attempt by its own clock, before the job can be assigned to
 * another worker.
 *
 * The keeper is a subreaper, so every process of the job descends from it, and having no children
 * means that the job has finished. The keeper outlives its parent. If it is killed with SIGKILL,
 * the job's main process dies too. It has one thread and no log, and reports everything in struct
 * keeper_state. */
#pragma once

#include "platform/pam/pam_session.h"
#include "worker/keeper/plan.h"
#include "worker/keeper/wire.h"

/* Runs the keeper process with the descriptors described in wire.h. Returns its exit status.
 * @pam is NULL in the statically linked keeper, which cannot load PAM modules. */
int keeper_run(int argc, char **argv, const struct pam_session_ops *pam);
