#include "worker/process/orphans.h"

#include "worker/keeper/wire.h"
#include "platform/process/procstat.h"
#include "worker/process/launch.h"
#include "base/array.h"
#include "platform/os/files.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include <uv.h>

#define ROUNDS_MAX 200
#define ROUND_MS 10
#define SPARE_WAIT_MS 2000
#define ENVIRON_BYTES_MAX (2U << 20)

/* --- what a process says of itself --- */

enum mark { MARK_NONE, MARK_BLANK, MARK_ATTEMPT };

/* The attempt that stands behind @prefix in an entry of the process's environment. */
static enum mark read_mark(pid_t pid, const char *prefix, struct ref *ret) {
    size_t len = strlen(prefix);
    _cleanup_(freep) char *env = malloc(ENVIRON_BYTES_MAX + 1);
    char path[48];
    ssize_t used;

    (void) snprintf(path, sizeof(path), "/proc/%d/environ", (int) pid);
    used = env ? files_read_text(path, env, ENVIRON_BYTES_MAX + 1) : -ENOMEM;
    for (size_t at = 0; (ssize_t) at < used; at += strlen(env + at) + 1)
        if (strncmp(env + at, prefix, len) == 0)
            return ref_from_key_text(env + at + len, ret) == 0 ? MARK_ATTEMPT : MARK_BLANK;
    return MARK_NONE;
}

/* Each living process of the machine but this one. @each returns non-zero to end the walk; that is
 * the result, else 0, or -errno. */
static int each_process(int (*each)(void *arg, const struct procstat_ids *ids), void *arg) {
    _cleanup_(closedirp) DIR *d = opendir("/proc");
    const struct dirent *e;
    int r = 0;

    if (!d)
        return -errno;
    while (r == 0 && (e = readdir(d)) != NULL) {
        pid_t pid = (pid_t) strtol(e->d_name, NULL, 10);
        struct procstat_ids ids;

        if (pid > 1 && pid != getpid() && procstat_read_ids(pid, &ids) == 0 && ids.state != 'Z' &&
            ids.state != 'X')
            r = each(arg, &ids);
    }
    return r;
}

/* --- keepers --- */

struct keeper_search {
    char prefix[LAUNCH_MARK_BYTES_MAX];
    struct orphan_keeper *found; /* owned */
    size_t count, cap;
    bool met_spare, kills_spares;
};

static int look_for_keeper(void *arg, const struct procstat_ids *ids) {
    struct keeper_search *s = arg;
    struct ref ref, parents;
    enum mark mark = read_mark(ids->pid, s->prefix, &ref);

    s->met_spare |= mark == MARK_BLANK;
    if (mark == MARK_BLANK && s->kills_spares)
        (void) kill(ids->pid, SIGKILL);
    /* A job's process shows its keeper's environment until it has executed the program. */
    if (mark != MARK_ATTEMPT || read_mark(ids->ppid, s->prefix, &parents) != MARK_NONE)
        return 0;
    if (ARRAY_RESERVE(s->found, s->cap, s->count + 1) < 0)
        return -ENOMEM;
    s->found[s->count++] =
        (struct orphan_keeper){.pid = ids->pid, .start_ticks = ids->start_ticks, .ref = ref};
    return 0;
}

int orphans_find_keepers(const char *instance, struct orphan_keeper **ret) {
    const struct timespec wait = {.tv_nsec = ROUND_MS * 1000000L};
    const uint64_t deadline_ns = uv_hrtime() + SPARE_WAIT_MS * 1000000ULL;
    struct keeper_search s = {.found = NULL};
    int r;

    (void) snprintf(s.prefix, sizeof(s.prefix), "%s=%s/", KEEPER_ENV, instance);
    r = each_process(look_for_keeper, &s);
    /* The limit is a time, not a number of rounds: a round reads every process of the host. */
    while (r == 0 && s.met_spare && !s.kills_spares) {
        (void) nanosleep(&wait, NULL);
        s.count = 0;
        s.met_spare = false;
        s.kills_spares = uv_hrtime() >= deadline_ns;
        r = each_process(look_for_keeper, &s);
    }
    if (r < 0) {
        free(s.found);
        return r;
    }
    *ret = s.found;
    return (int) s.count;
}

bool orphans_keeper_lives(const struct orphan_keeper *k) {
    struct procstat_ids ids;

    return procstat_read_ids(k->pid, &ids) == 0 && ids.start_ticks == k->start_ticks &&
           ids.state != 'Z' && ids.state != 'X';
}

/* --- processes of attempts without a keeper --- */

struct kill_search {
    char prefix[LAUNCH_MARK_BYTES_MAX];
    const struct orphan_session *sessions;
    size_t count;
    const struct ref *only; /* NULL: every attempt that is not kept */
    bool (*is_kept)(void *arg, const struct ref *ref);
    void *arg;
    int found;
};

/* Does the session still mean the attempt's processes? */
static bool session_valid(const struct orphan_session *s) {
    struct procstat_ids ids;

    if (s->start_time == 0 || s->pid <= 1)
        return false;
    if (procstat_read_ids(s->pid, &ids) < 0)
        return true; /* the leader is gone; the number is taken as long as a member lives */
    return ids.start_ticks == s->start_time;
}

static bool in_session(const struct kill_search *s, const struct procstat_ids *ids) {
    for (size_t i = 0; i < s->count; i++)
        if (ids->session == s->sessions[i].pid && ids->start_ticks >= s->sessions[i].start_time &&
            session_valid(&s->sessions[i]))
            return true;
    return false;
}

static bool is_marked(const struct kill_search *s, pid_t pid) {
    struct ref ref;

    if (read_mark(pid, s->prefix, &ref) != MARK_ATTEMPT)
        return false;
    return s->only ? memcmp(&ref, s->only, sizeof(ref)) == 0 : !s->is_kept(s->arg, &ref);
}

static int kill_orphan(void *arg, const struct procstat_ids *ids) {
    struct kill_search *s = arg;

    if (in_session(s, ids) || is_marked(s, ids->pid)) {
        (void) kill(ids->pid, SIGKILL);
        s->found++;
    }
    return 0;
}

/* One look at all processes. Returns how many were found, or -errno. */
static int kill_round(struct kill_search *s) {
    int r;

    s->found = 0;
    r = each_process(kill_orphan, s);
    return r < 0 ? r : s->found;
}

int orphans_kill(const char *instance, const struct orphan_session *sessions, size_t count,
                 bool (*is_kept)(void *arg, const struct ref *ref), void *arg, size_t *ret_left) {
    struct kill_search s = {.sessions = sessions, .count = count, .is_kept = is_kept, .arg = arg};
    const struct timespec wait = {.tv_nsec = ROUND_MS * 1000000L};
    int first, r;

    (void) snprintf(s.prefix, sizeof(s.prefix), "%s=%s/", LAUNCH_ENV_MARK, instance);
    first = r = kill_round(&s);
    for (int i = 0; i < ROUNDS_MAX && r > 0; i++) {
        (void) nanosleep(&wait, NULL);
        r = kill_round(&s);
    }
    if (r < 0)
        return r;
    *ret_left = (size_t) r;
    return first;
}

int orphans_kill_attempt(const char *instance, const struct ref *ref,
                         const struct orphan_session *session) {
    struct kill_search s = {.sessions = session, .count = 1, .only = ref};

    (void) snprintf(s.prefix, sizeof(s.prefix), "%s=%s/", LAUNCH_ENV_MARK, instance);
    return kill_round(&s);
}
