#include "cli/call/job_host.h"

#include "cli/call/common.h"
#include "cli/must.h"

#include <string.h>
#include <strings.h>

#define ID_PREFIX "worker-" /* a worker's default id is this and its host name */

void job_hosts_done(struct job_hosts *h) {
    cli_reply_freep((void *) &h->status);
    *h = (struct job_hosts){0};
}

int job_hosts_fetch(struct job_hosts *h, struct client *c) {
    const Chronos__V1__GetClusterStatusRequest req = CHRONOS__V1__GET_CLUSTER_STATUS_REQUEST__INIT;
    struct client_error e;
    int r = h->fetched ? 0 : cli_try(c, &req.base, &h->status, &e);

    h->fetched = true;
    return r == 0 || r == RPC_PERMISSION_DENIED ? 0 : cli_fail("list workers", &e);
}

const Chronos__V1__WorkerStatus *job_hosts_by_id(const struct job_hosts *h, const char *id) {
    for (size_t i = 0; h->status && i < h->status->n_workers; i++)
        if (strcmp(h->status->workers[i]->id, id) == 0)
            return h->status->workers[i];
    return NULL;
}

/* Host names match if they are equal, or if one is the first component of the other. */
static bool same_host(const char *a, const char *b) {
    const size_t len = MIN(strlen(a), strlen(b));
    const char *shorter = a[len] ? b : a, *longer = a[len] ? a : b;

    return len > 0 && strncasecmp(a, b, len) == 0 &&
           (longer[len] == '\0' || (longer[len] == '.' && !strchr(shorter, '.')));
}

/* Returns how closely @w matches the host @name, or 0 if it does not. Several workers can share a
 * host name, for example in containers, so a name that the operator chose counts more. */
static int rank(const Chronos__V1__WorkerStatus *w, const char *name) {
    const bool has_prefix = strncmp(w->id, ID_PREFIX, strlen(ID_PREFIX)) == 0;

    if (strchr(w->id, '~')) /* superseded */
        return 0;
    for (size_t i = 0; i < w->n_labels; i++)
        if (strcmp(w->labels[i]->key, "host") == 0)
            return strcmp(w->labels[i]->value, name) == 0 ? 3 : 0;
    if (strcmp(w->id, name) == 0 || (has_prefix && strcmp(w->id + strlen(ID_PREFIX), name) == 0))
        return 3;
    return strcasecmp(w->host, name) == 0 ? 2 : same_host(w->host, name);
}

const Chronos__V1__WorkerStatus *job_hosts_on(const struct job_hosts *h, const char *name) {
    const Chronos__V1__WorkerStatus *best = NULL;
    int best_score = 0;

    for (size_t i = 0; h->status && i < h->status->n_workers; i++) {
        const Chronos__V1__WorkerStatus *w = h->status->workers[i];
        const int closeness = rank(w, name);
        const int score = closeness > 0 ? 2 * closeness + w->is_alive : 0;

        if (score > best_score) {
            best = w;
            best_score = score;
        }
    }
    return best;
}

int job_hosts_resolve(struct job_hosts *h, struct client *c, struct arena *arena, char **io_host) {
    const Chronos__V1__WorkerStatus *w;
    int r;

    if ((*io_host)[0] == '\0')
        return 0;
    r = job_hosts_fetch(h, c);
    w = job_hosts_by_id(h, *io_host) ? NULL : job_hosts_on(h, *io_host);
    if (w)
        *io_host = must_have(arena_strdup(arena, w->id));
    return r;
}

int job_host_resolve(struct client *c, struct arena *arena, char **io_host) {
    _cleanup_(job_hosts_done) struct job_hosts h = {0};

    return job_hosts_resolve(&h, c, arena, io_host);
}
