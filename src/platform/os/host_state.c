#include "platform/os/host_state.h"

#include <fcntl.h>
#include <poll.h>
#include <spawn.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#define ANSWER_MS 1000

/* Returns true if `systemctl is-system-running` prints "stopping". */
static bool systemd_says_stopping(void) {
    static const char *const argv[] = {"systemctl", "is-system-running", NULL};
    extern char **environ;
    posix_spawn_file_actions_t actions;
    char word[32] = "";
    int fds[2], r;
    pid_t pid;

    if (pipe2(fds, O_CLOEXEC) < 0)
        return false;
    r = posix_spawn_file_actions_init(&actions);
    if (r == 0) {
        (void) posix_spawn_file_actions_adddup2(&actions, fds[1], STDOUT_FILENO);
        r = posix_spawnp(&pid, argv[0], &actions, NULL, (char *const *) (uintptr_t) argv, environ);
        (void) posix_spawn_file_actions_destroy(&actions);
    }
    (void) close(fds[1]);
    if (r == 0) {
        struct pollfd p = {.fd = fds[0], .events = POLLIN};

        if (poll(&p, 1, ANSWER_MS) > 0)
            (void) !read(fds[0], word, sizeof(word) - 1);
        (void) waitpid(pid, NULL, WNOHANG);
    }
    (void) close(fds[0]);
    return strncmp(word, "stopping", strlen("stopping")) == 0;
}

bool host_is_stopping(void) {
    struct stat first, own;

    if (getpid() == 1 || (stat("/proc/1/exe", &first) == 0 && stat("/proc/self/exe", &own) == 0 &&
                          first.st_dev == own.st_dev && first.st_ino == own.st_ino))
        return true;
    return access("/run/systemd/system", F_OK) == 0 && systemd_says_stopping();
}
