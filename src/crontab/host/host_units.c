#include "crontab/host/host_units.h"

#include <fcntl.h>
#include <glob.h>
#include <limits.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

static const char *const services[] = {"chronos.service", "chronos-worker.service"};

bool host_units_exist(void) {
    return access("/run/systemd/system", F_OK) == 0;
}

bool host_units_starts_at_boot(const char *unit) {
    char path[PATH_MAX];
    bool is_wanted = false;
    struct stat st;
    glob_t links;

    (void) snprintf(path, sizeof(path), HOST_UNITS_DIR "/%s", unit);
    if (stat(path, &st) == 0 && S_ISCHR(st.st_mode)) /* a mask is a link to /dev/null */
        return false;
    (void) snprintf(path, sizeof(path), "{/etc,/usr/lib}/systemd/system/*.{wants,requires}/%s",
                    unit);
    if (glob(path, GLOB_BRACE, NULL, &links) != 0)
        return false;
    for (size_t i = 0; i < links.gl_pathc; i++)
        is_wanted = is_wanted || access(links.gl_pathv[i], F_OK) == 0;
    globfree(&links);
    return is_wanted;
}

static bool runs_only_until_reboot(const char *service) {
    char path[PATH_MAX];
    struct stat st;

    /* Systemd keeps this link while the service runs. */
    (void) snprintf(path, sizeof(path), "/run/systemd/units/invocation:%s", service);
    return lstat(path, &st) == 0 && !host_units_starts_at_boot(service);
}

const char *host_units_not_enabled(void) {
    for (size_t i = ARRAY_LEN(services); i-- > 0;)
        if (runs_only_until_reboot(services[i]))
            return services[i];
    return NULL;
}

bool host_units_run(const char *program, const char *first, const char *second) {
    return host_units_spawn((const char *[]){program, first, second, NULL},
                            (const char *[]){HOST_UNITS_PATH, NULL}, /* waits= */ true);
}

bool host_units_spawn(const char *const *argv, const char *const *env, bool waits) {
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attributes;
    sigset_t none, all;
    int status;
    pid_t pid;

    (void) sigemptyset(&none);
    (void) sigfillset(&all);
    (void) posix_spawnattr_init(&attributes);
    (void) posix_spawnattr_setsigmask(&attributes, &none);
    (void) posix_spawnattr_setsigdefault(&attributes, &all);
    (void) posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF |
                                                     (waits ? 0 : POSIX_SPAWN_SETSID));
    (void) posix_spawn_file_actions_init(&actions);
    for (int fd = 0; fd <= STDERR_FILENO; fd++)
        (void) posix_spawn_file_actions_addopen(&actions, fd, "/dev/null", O_RDWR, 0);
    status = posix_spawn(&pid, argv[0], &actions, &attributes, (char *const *) (uintptr_t) argv,
                         (char *const *) (uintptr_t) env);
    if (status == 0 && waits && waitpid(pid, &status, 0) < 0)
        status = -1;
    (void) posix_spawn_file_actions_destroy(&actions);
    (void) posix_spawnattr_destroy(&attributes);
    return status == 0;
}

int host_units_apply(const char *verb, bool to_all, struct errtext *reterr) {
    for (size_t i = 0; i < ARRAY_LEN(services); i++) {
        if ((to_all || runs_only_until_reboot(services[i])) &&
            !host_units_run("/bin/systemctl", verb, services[i]))
            return errtext_fail(reterr, 1, "cannot %s %s; see \"systemctl status %s\"", verb,
                                services[i], services[i]);
    }
    return 0;
}
