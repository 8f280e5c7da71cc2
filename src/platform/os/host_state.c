#include "platform/os/host_state.h"

#include "base/words.h"

#include <fcntl.h>
#include <poll.h>
#include <spawn.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>
#include <utmp.h>

#define ANSWER_MS 1000

/* Runs `systemctl is-system-running`, which can fail during a shutdown. */
static enum host_state ask_systemd(void) {
    static const char *const argv[] = {"systemctl", "is-system-running", NULL};
    extern char **environ;
    posix_spawn_file_actions_t actions;
    char word[32] = "";
    int fds[2], r;
    pid_t pid;

    if (pipe2(fds, O_CLOEXEC) < 0)
        return HOST_UNKNOWN;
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
    word[strcspn(word, "\n")] = '\0';
    if (strcmp(word, "stopping") == 0)
        return HOST_STOPPING;
    return words_have("initializing starting running degraded maintenance", ' ', word, strlen(word))
               ? HOST_RUNNING
               : HOST_UNKNOWN;
}

/* Reads the run level that other init systems record. Levels 0 and 6 are a halt and a reboot. */
static enum host_state read_run_level(void) {
    const int fd = open(UTMP_FILE, O_RDONLY | O_CLOEXEC);
    struct utmp entry;
    int level = 0;

    if (fd < 0)
        return HOST_RUNNING;
    while (read(fd, &entry, sizeof(entry)) == (ssize_t) sizeof(entry))
        if (entry.ut_type == RUN_LVL)
            level = entry.ut_pid % 256;
    (void) close(fd);
    return level == '0' || level == '6' ? HOST_STOPPING : HOST_RUNNING;
}

enum host_state host_state_read(void) {
    struct stat first, own;

    if (getpid() == 1 || (stat("/proc/1/exe", &first) == 0 && stat("/proc/self/exe", &own) == 0 &&
                          first.st_dev == own.st_dev && first.st_ino == own.st_ino))
        return HOST_CONTAINER;
    return access("/run/systemd/system", F_OK) == 0 ? ask_systemd() : read_run_level();
}
