#include "crontab/cron_daemon.h"

#include "common/client/worker_dir.h"
#include "platform/os/files.h"

#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define WAIT_MS 5000
#define LOOK_MS 20

/* All are masked, so that a cron package that is installed later does not start either. */
static const char *const units[] = {"cron.service", "crond.service", "cronie.service"};

pid_t cron_daemon_pid(void) {
    static const char *const pid_files[] = {"/run/crond.pid", "/run/cron.pid"};

    for (size_t i = 0; i < ARRAY_LEN(pid_files); i++) {
        char text[256], path[64];
        const long pid =
            files_read_text(pid_files[i], text, sizeof(text)) > 0 ? strtol(text, NULL, 10) : 0;

        (void) snprintf(path, sizeof(path), "/proc/%ld/stat", pid);
        if (pid > 0 && files_read_text(path, text, sizeof(text)) > 0 &&
            (strstr(text, " (cron) ") || strstr(text, " (crond) ")) && !strstr(text, ") Z "))
            return (pid_t) pid;
    }
    return 0;
}

bool cron_daemon_is_managed(void) {
    return access("/run/systemd/system", F_OK) == 0;
}

bool cron_daemon_is_systemds(void) {
    return cron_daemon_is_managed() &&
           access("/lib/systemd/system-generators/systemd-crontab-generator", X_OK) == 0;
}

/* Runs a program without output, and returns true if it succeeds. */
static bool run(const char *program, const char *first, const char *second) {
    const char *const argv[] = {program, first, second, NULL};
    char *const env[] = {(char *) (uintptr_t) "PATH=/usr/sbin:/usr/bin:/sbin:/bin", NULL};
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attributes;
    sigset_t none, all;
    int status = -1;
    pid_t pid;

    (void) sigemptyset(&none);
    (void) sigfillset(&all);
    (void) posix_spawnattr_init(&attributes);
    (void) posix_spawnattr_setsigmask(&attributes, &none);
    (void) posix_spawnattr_setsigdefault(&attributes, &all);
    (void) posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF);
    (void) posix_spawn_file_actions_init(&actions);
    for (int fd = 0; fd <= STDERR_FILENO; fd++)
        (void) posix_spawn_file_actions_addopen(&actions, fd, "/dev/null", O_RDWR, 0);
    if (posix_spawn(&pid, program, &actions, &attributes, (char *const *) (uintptr_t) argv, env) ==
        0)
        (void) waitpid(pid, &status, 0);
    (void) posix_spawn_file_actions_destroy(&actions);
    (void) posix_spawnattr_destroy(&attributes);
    return status == 0;
}

/* Most hosts have only one of the units, so the callers check the outcome instead. */
static void tell_systemd(const char *verb) {
    for (size_t i = 0; i < ARRAY_LEN(units); i++)
        (void) run("/bin/systemctl", verb, units[i]);
}

static bool await(bool running) {
    for (int ms = 0; ms < WAIT_MS && (cron_daemon_pid() != 0) != running; ms += LOOK_MS)
        (void) usleep(LOOK_MS * 1000);
    return (cron_daemon_pid() != 0) == running;
}

int cron_daemon_stop(const char *dir, struct errtext *reterr) {
    char path[PATH_MAX];
    pid_t pid;

    if (cron_daemon_is_managed()) {
        (void) !files_replace(CRON_STOPPED_FILE,
                              realpath(dir, path) ? path : dir); /* there may be no /etc/chronos */
        tell_systemd("stop");
        tell_systemd("mask");
    }
    for (size_t i = 0; cron_daemon_is_managed() && i < ARRAY_LEN(units); i++) {
        if (run("/bin/systemctl", "is-enabled", units[i])) {
            errtext_set(reterr, "cannot mask %s; run \"systemctl mask %s\" to see why", units[i],
                        units[i]);
            return 1;
        }
    }
    pid = cron_daemon_pid();
    if (pid != 0)
        (void) kill(pid, SIGTERM);
    if (await(/* running= */ false))
        return 0;
    errtext_set(reterr, "cannot stop the cron daemon, process %d", (int) cron_daemon_pid());
    return 1;
}

void cron_daemon_mark_booted(void) {
    static const char *const marks[] = {"/run/crond.reboot",
                                        "/run/cron.reboot"}; /* Debian, cronie */

    for (size_t i = 0; i < ARRAY_LEN(marks); i++) {
        const int fd = open(marks[i], O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

        if (fd >= 0)
            (void) close(fd);
    }
}

int cron_daemon_start(struct errtext *reterr) {
    const char *program =
        access("/usr/sbin/cron", X_OK) == 0 ? "/usr/sbin/cron" : "/usr/sbin/crond";

    if (cron_daemon_is_managed()) {
        tell_systemd("unmask");
        (void) unlink(CRON_STOPPED_FILE);
        tell_systemd("start");
    } else if (cron_daemon_pid() == 0) {
        (void) run(program, NULL, NULL);
    }
    if (access(program, X_OK) == 0 && await(/* running= */ true))
        return 0;
    errtext_set(reterr, access(program, X_OK) == 0
                            ? "the cron daemon does not start; see its log"
                            : "no cron daemon is installed; install the package cron or cronie");
    return 1;
}
