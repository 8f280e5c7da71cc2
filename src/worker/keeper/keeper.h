/* A keeper: a small process that holds one attempt from its start to its end.
 *
 * It starts the program, keeps its output, enforces its time limit, ends what has to end, and tells
 * the worker how it went. The worker may stop, crash or be replaced meanwhile: the keeper then
 * waits for the next one at a socket in the data directory. While the cluster has no contact to the
 * worker, the keeper ends the attempt by its own clock before another worker may have the job.
 *
 * It is a subreaper, so everything that the job ever started descends from it, and "no child is
 * left" means that nothing of the job runs. It dies with nothing: only its own death (SIGKILL)
 * takes the main process along. One thread, one attempt at a time, no log: what is to be known is
 * in struct keeper_state. */
#pragma once

#include "worker/keeper/plan.h"
#include "worker/keeper/wire.h"

/* The whole life. The descriptors are those of wire.h. Returns the exit status of the process. */
int keeper_run(int argc, char **argv);
