#include "worker/container/leftovers.h"

#include "platform/os/clock.h"
#include "platform/os/files.h"
#include "worker/container/podman_env.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define RETRY_MS 5000
#define TIDY_MS 20000 /* how long a starting worker waits for removals */
#define TIDY_POLL_US 10000
#define RECORD_BYTES 512
#define USER_LOOKUP_BYTES ((size_t) 4 * 1024 * 1024)
/* The worker cannot read the exit status of its children, so the command prints it. */
#define SUCCESS "removed\n"

struct removal {
    struct removal *next;
    char key[REF_KEY_TEXT_BYTES_MAX];
    int fd;               /* owned; the output of the running command, or -1 */
    struct mono retry_at; /* if no command is running */
    char text[400];       /* the start of the output */
};

static void record_path(const char *key, char path[RECORD_BYTES]) {
    (void) snprintf(path, RECORD_BYTES, KEEPER_CONTAINERS "/%.100s", key);
}

static void fail(const struct leftovers *l, struct removal *m, const char *why) {
    log_warn(l->host->env->log, "cannot remove the container of a job", "attempt=%s error=\"%.*s\"",
             m->key, (int) strcspn(why, "\n"), why);
    m->retry_at = mono_add_ms(clock_mono(), RETRY_MS);
}

/* Starts the command for @record, "NAME USER", which is modified. */
static void start(const struct leftovers *l, struct removal *m, char *record) {
    static const char script[] = KEEPER_REMOVE_CONTAINER " 2>&1 >/dev/null && echo " SUCCESS;
    char *user = record + strcspn(record, " ");
    const char *argv[] = {"/bin/sh", "-c", script, "sh", record, NULL};
    struct spawn_request req = {
        .argv = argv, .cwd = "/", .shares_files = true, .outlives_parent = true};
    struct errtext why = {.s = ""};
    struct spawn_result res;
    enum spawn_step step;
    struct run_as as;
    struct arena arena = {.max_bytes = USER_LOOKUP_BYTES};
    int r;

    if (*user)
        *user++ = '\0';
    /* The user may have been removed from worker.users since the container was created. */
    r = run_as_find(&(struct run_as_rules){.users = "", .default_user = user}, "", &arena, &as,
                    &why);
    if (r == 0) {
        req.user = as.changes ? &as.ids : NULL;
        req.env = podman_env(&as, l->host->home, &arena);
        r = req.env ? spawn_start(&req, &res, &step) : -ENOMEM;
    }
    arena_done(&arena);
    m->text[0] = '\0';
    if (r == 0)
        m->fd = res.output_fd;
    else
        fail(l, m, r < 0 ? err_name(r) : why.s);
}

/* Reads the command's output. Returns true if the command has succeeded. */
static bool has_succeeded(const struct leftovers *l, struct removal *m) {
    char chunk[sizeof(m->text)];
    ssize_t n;

    while ((n = read(m->fd, chunk, sizeof(chunk) - 1)) > 0) {
        size_t len = strlen(m->text);

        chunk[n] = '\0';
        /* The final line is written at once, and nothing follows it. */
        if ((size_t) n >= strlen(SUCCESS) && strcmp(chunk + n - strlen(SUCCESS), SUCCESS) == 0)
            return true;
        (void) snprintf(m->text + len, sizeof(m->text) - len, "%s", chunk);
    }
    if (n == 0) {
        files_close(&m->fd);
        fail(l, m, m->text);
    }
    return false;
}

static void forget(struct removal **at) {
    struct removal *m = *at;

    if (!m)
        return;
    *at = m->next;
    files_close(&m->fd);
    free(m);
}

bool leftovers_clear(void *arg, const char *key) {
    struct leftovers *l = arg;
    const struct executor_env *env = l->host->env;
    char path[RECORD_BYTES], record[RECORD_BYTES] = "";
    struct removal **at = &l->first;

    while (*at && strcmp((*at)->key, key) != 0)
        at = &(*at)->next;
    record_path(key, path);
    if (readlinkat(env->data_fd, path, record, sizeof(record) - 1) < 0) {
        forget(at);
        return true;
    }
    if (!*at) {
        *at = calloc(1, sizeof(**at));
        if (!*at)
            return false;
        (*at)->fd = -1;
        (void) snprintf((*at)->key, sizeof((*at)->key), "%s", key);
    }
    if ((*at)->fd < 0 && mono_reached(clock_mono(), (*at)->retry_at))
        start(l, *at, record);
    if ((*at)->fd < 0 || !has_succeeded(l, *at))
        return false;
    log_warn(env->log, "removed a container whose keeper is gone", "attempt=%s", key);
    (void) unlinkat(env->data_fd, path, 0);
    forget(at);
    return true;
}

static bool any_running(const struct leftovers *l) {
    for (const struct removal *m = l->first; m; m = m->next)
        if (m->fd >= 0)
            return true;
    return false;
}

void leftovers_tidy(void *arg, bool (*is_alive)(void *alive_arg, const char *key),
                    void *alive_arg) {
    struct leftovers *l = arg;
    const struct mono deadline = mono_add_ms(clock_mono(), TIDY_MS);
    _cleanup_(closedirp) DIR *d = files_open_dir(l->host->env->data_fd, KEEPER_CONTAINERS, 0);
    const struct dirent *e;

    if (!d)
        return;
    do {
        rewinddir(d);
        while ((e = readdir(d)) != NULL)
            if (e->d_name[0] != '.' && strlen(e->d_name) < REF_KEY_TEXT_BYTES_MAX &&
                !is_alive(alive_arg, e->d_name))
                (void) leftovers_clear(l, e->d_name);
    } while (any_running(l) && !mono_reached(clock_mono(), deadline) && usleep(TIDY_POLL_US) == 0);
    leftovers_done(l);
}

void leftovers_done(struct leftovers *l) {
    while (l->first)
        forget(&l->first);
}
