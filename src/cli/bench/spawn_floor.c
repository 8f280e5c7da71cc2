#include "cli/bench/spawn_floor.h"

#include <errno.h>
#include <spawn.h>
#include <string.h>
#include <sys/wait.h>

/* Waits for the child *@pid and then sets it to 0. It must not wait for any other child, because
 * the cluster's nodes are also children of this process. */
static void reap(pid_t *pid) {
    while (*pid > 0 && waitpid(*pid, NULL, 0) < 0 && errno == EINTR)
        continue;
    *pid = 0;
}

int spawn_floor_measure(uint64_t ms, double *ret_per_s) {
    char program[] = "/bin/true";
    char *const argv[] = {program, NULL}, *const env[] = {NULL};
    pid_t open[SPAWN_FLOOR_OPEN] = {0};
    uint64_t begin = uv_hrtime(), count = 0;
    int error = 0;

    while (error == 0 && uv_hrtime() - begin < ms * NS_PER_MS) {
        pid_t *pid = &open[count++ % SPAWN_FLOOR_OPEN];

        reap(pid);
        error = posix_spawn(pid, program, NULL, NULL, argv, env);
    }
    for (size_t i = 0; i < SPAWN_FLOOR_OPEN; i++)
        reap(&open[i]);
    if (error != 0)
        return bench_fail("could not start %s: %s", program, strerror(error));
    *ret_per_s = (double) count * 1e9 / (double) (uv_hrtime() - begin);
    return BENCH_OK;
}
