#include "worker/process/process.h"

#include "worker/process/process_attempt.h"

#include <errno.h>
#include <pwd.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* --- opening and closing --- */

static void set_home(struct process_host *h) {
    char buf[4096];
    struct passwd pw, *found = NULL;

    if (getpwuid_r(getuid(), &pw, buf, sizeof(buf), &found) != 0 || !found || !found->pw_dir)
        (void) snprintf(h->home, sizeof(h->home), "/");
    else
        (void) snprintf(h->home, sizeof(h->home), "%s", found->pw_dir);
}

static void on_closed(uv_handle_t *handle) {
    free(handle->data);
}

static void close_host(void *state) {
    struct process_host *h = state;

    keepers_close(&h->keepers);
    spares_close(&h->spares, on_closed, h);
}

static int open_host(const struct executor_env *env, void **ret_state, struct errtext *reterr) {
    struct process_host *h;
    char data_path[PATH_MAX];
    /* The processes of a killed keeper are reparented to the worker, where they can be found. */
    int r = spawn_init_reaper();

    if (r < 0)
        return r;
    (void) signal(SIGCHLD, SIG_IGN); /* keepers report results, so the kernel may reap children */
    h = calloc(1, sizeof(*h));
    if (!h)
        return -ENOMEM;
    h->env = env;
    h->base = (struct launch_base){.users = env->options->users,
                                   .cgroups = &h->cgroups,
                                   .no_cron_guards = env->options->no_cron_guards,
                                   .home = h->home,
                                   .work_path = env->work_path,
                                   .instance = env->instance};
    set_home(h);
    scope_users_init(&h->base.scopes, env->options, env->data_fd, env->work_path);
    spares_init(&h->spares, env->loop);
    cgroups_init(&h->cgroups, env->options->cgroup, env->options->keep_jobs, env->instance);
    (void) snprintf(data_path, sizeof(data_path), "%.*s",
                    (int) (strlen(env->work_path) - strlen("/work")), env->work_path);
    r = keepers_open(&h->keepers, env->data_fd, data_path, env->instance);
    if (r < 0) {
        errtext_set(reterr, "cannot install the keeper program: %s", err_name(r));
        close_host(h);
        return r;
    }
    *ret_state = h;
    return 0;
}

/* --- the attempts of the previous worker --- */

struct previous {
    const struct journal_entry *entries;
    size_t entries_count;
    const struct orphan_keeper *keepers;
    size_t keepers_count;
};

static bool has_keeper(void *arg, const struct ref *ref) {
    const struct previous *p = arg;

    for (size_t i = 0; i < p->keepers_count; i++)
        if (memcmp(&p->keepers[i].ref, ref, sizeof(*ref)) == 0)
            return true;
    return false;
}

static bool is_alive(void *arg, const char *key) {
    struct ref ref;

    return ref_from_key_text(key, &ref) == 0 && has_keeper(arg, &ref);
}

static bool has_ended(const struct previous *p, const struct ref *ref) {
    for (size_t i = 0; i < p->entries_count; i++)
        if (memcmp(&p->entries[i].ref, ref, sizeof(*ref)) == 0)
            return p->entries[i].state == JOURNAL_ENDED;
    return false;
}

/* Kills the processes whose keeper has died. */
static int kill_orphans(const struct process_host *h, struct previous *p, struct errtext *reterr) {
    _cleanup_(freep) struct orphan_session *sessions =
        calloc(p->entries_count + 1, sizeof(*sessions));
    size_t left = 0, n = 0;
    int killed;

    if (!sessions)
        return -ENOMEM;
    for (size_t i = 0; i < p->entries_count; i++) {
        const struct journal_entry *e = &p->entries[i];

        if (e->state == JOURNAL_STARTED && !has_keeper(p, &e->ref))
            sessions[n++] = (struct orphan_session){.pid = e->pid, .start_time = e->start_time};
    }
    killed = orphans_kill(h->env->instance, sessions, n, has_keeper, p, &left);
    if (killed < 0 || left > 0) {
        errtext_set(reterr, "cannot kill %zu processes of a previous worker: %s", left,
                    killed < 0 ? err_name(killed) : "they did not exit");
        return killed < 0 ? killed : -EBUSY;
    }
    if (killed > 0)
        log_warn(h->env->log, "killed orphaned job processes of a previous worker", "processes=%d",
                 killed);
    return 0;
}

static int recover(void *state, const struct journal_entry *entries, size_t count,
                   struct errtext *reterr) {
    struct process_host *h = state;
    _cleanup_(freep) struct orphan_keeper *keepers = NULL;
    struct previous p = {.entries = entries, .entries_count = count};
    int r = orphans_find_keepers(h->env->instance, &keepers);

    if (r < 0)
        return r;
    p.keepers = keepers;
    p.keepers_count = (size_t) r;
    r = kill_orphans(h, &p, reterr);
    for (size_t i = 0; r == 0 && i < p.keepers_count; i++) {
        struct attempt *a;

        if (has_ended(&p, &keepers[i].ref)) { /* the journal has its report */
            (void) kill(keepers[i].pid, SIGKILL);
            continue;
        }
        r = process_attempt_adopt(h, &keepers[i], &a);
        if (r == 0)
            r = h->env->on_adopted(h->env->arg, a);
    }
    if (r < 0)
        return r;
    keepers_tidy(&h->keepers, is_alive, &p);
    cgroups_tidy(&h->cgroups, is_alive, &p);
    h->cleaner.tidy(h->cleaner.arg, is_alive, &p);
    return 0;
}

/* --- jobs --- */

static bool accepts(const Chronos__V1__JobSpec *spec) {
    return !spec->container && (spec->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_COMMAND ||
                                spec->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL);
}

/* Advertises the allowed users, the supported resource limits, and support for PAM sessions. */
static int advertise(void *state, struct buf *words) {
    const struct process_host *h = state;
    int r = run_as_tell(&h->base.users, words);

    if (r == 0)
        r = scope_users_advertise(&h->base.scopes, words);
    if (r == 0)
        r = cgroups_tell(&h->cgroups, words);
    return r == 0 && geteuid() == 0 ? buf_printf(words, "pam ") : r;
}

int process_launch(struct process_host *h, const struct ref *ref, const Chronos__V1__Assignment *a,
                   struct launch **ret, struct errtext *reterr) {
    h->base.lease_ms = h->env->lease_ms;
    return launch_new(&h->base, ref, a, ret, reterr);
}

static int create(void *state, const struct ref *ref, const Chronos__V1__Assignment *a,
                  struct attempt **ret, struct errtext *reterr) {
    struct launch *l;
    int r = process_launch(state, ref, a, &l, reterr);

    return r != 0 ? r : process_attempt_new(state, ref, l, ret);
}

const struct executor process_executor = {
    .accepts = accepts,
    .survives_restart = true,
    .open = open_host,
    .close = close_host,
    .recover = recover,
    .advertise = advertise,
    .create = create,
    .start = process_attempt_start,
    .stop = process_attempt_stop,
    .kill = process_attempt_kill,
    .contact = process_attempt_contact,
    .report = process_attempt_report,
    .free = process_attempt_free,
};
