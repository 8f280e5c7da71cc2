#include "server/api/jobs/placement_warning.h"

#include "base/patterns.h"
#include "base/url.h"
#include "base/words.h"
#include "core/fsm/jobs/jobs_shared.h"
#include "lib/args/args.h"
#include "lib/codec/pack.h"
#include "lib/job/require.h"
#include "net/outbound/sender_guard.h"
#include "server/api/access/access.h"

#include <stdio.h>
#include <string.h>

#define NAMES_MAX 2000
#define DEFAULT_PREFIX "worker-"

/* Spellings that the user may have meant. */
struct names {
    const char *items[NAMES_MAX];
    size_t count;
};

static void add(struct names *n, const char *name) {
    if (name && n->count < NAMES_MAX)
        n->items[n->count++] = name;
}

static char *with_nearest(const char *problem, const char *word, const struct names *n,
                          struct arena *arena) {
    const char *nearest = word ? args_suggest(word, n->items, n->count) : NULL;

    return problem
               ? arena_printf(arena, "%s%s%s%s", problem,
                              nearest ? "; did you mean " : "; it waits until such a worker joins",
                              nearest ? nearest : "", nearest ? "?" : "")
               : NULL;
}

static char *unknown_host(const struct fsm *f, const char *host, bool suggests,
                          struct arena *arena) {
    struct names n = {0};

    for (const struct fsm_worker *w = fsm_worker_first(f); w; w = w->next) {
        char name[128];

        if (w->tasks || w->apart || w->ephemeral)
            continue;
        add(&n, w->id);
        if (strncmp(w->id, DEFAULT_PREFIX, strlen(DEFAULT_PREFIX)) == 0)
            add(&n, w->id + strlen(DEFAULT_PREFIX));
        if (words_value(w->abilities, "host:", name, sizeof(name)))
            add(&n, arena_printf(arena, "%.*s", (int) strcspn(name, "."), name));
    }
    return with_nearest(arena_printf(arena, "no known worker is named %s", host),
                        suggests ? host : NULL, &n, arena);
}

static bool somebody_has(const struct fsm *f, const struct require_term *term) {
    for (const struct fsm_worker *w = fsm_worker_first(f); w; w = w->next)
        if (require_holds(term, &(struct require_labels){.worker = w->id, .labels = w->labels}))
            return true;
    return false;
}

static char *unknown_labels(const struct fsm *f, const char *selector, bool suggests,
                            struct arena *arena) {
    struct require_reader r = {.s = selector};
    struct require_term term;
    const char *missing = NULL;
    struct names n = {0};

    while (!missing && require_next(&r, &term, NULL) == 0)
        if (!somebody_has(f, &term))
            missing =
                arena_printf(arena, "%.*s", (int) term.text.len, (const char *) term.text.data);
    for (const struct fsm_worker *w = fsm_worker_first(f); missing && w; w = w->next) {
        for (const char *key = w->labels, *value; key && key[0]; key = value + strlen(value) + 1) {
            value = key + strlen(key) + 1;
            add(&n, strchr(missing, '=') ? arena_printf(arena, "%s=%s", key, value) : key);
        }
    }
    return with_nearest(
        arena_printf(arena, "no known worker matches %s", missing ? missing : selector),
        suggests ? missing : NULL, &n, arena);
}

/* Workers before feature level 2 advertise nothing. */
static bool allows(const struct fsm_worker *w, const char *user) {
    char word[128];

    (void) snprintf(word, sizeof(word), "user:%s", user);
    return !w->abilities || words_have(w->abilities, ' ', word, strlen(word)) ||
           (strcmp(user, "root") != 0 && words_have(w->abilities, ' ', "user:*", 6));
}

/* Returns a warning if every known worker would reject the address in @url, or else NULL. */
static char *private_address(const struct fsm *f, const char *url, struct arena *arena) {
    const char *kind = sender_guard_predict(NULL, url);
    char list[SENDER_GUARD_RANGES_MAX * 64], site[128];
    bool any = false;

    for (const struct fsm_worker *w = fsm_worker_first(f); kind && w; w = w->next) {
        if (!w->abilities || !words_have(w->abilities, ' ', "http", strlen("http")))
            continue;
        /* A worker need not advertise its ranges. */
        if (!words_value(w->abilities, "http_allow:", list, sizeof(list)) ||
            (strcmp(list, "none") != 0 && !sender_guard_predict(list, url)))
            return NULL;
        any = true;
    }
    return any ? arena_printf(arena,
                              "%s is %s, which no known worker may call; to permit it, add it to "
                              "the worker's setting worker.http_allow (--http-allow)",
                              url_site(url, site, sizeof(site)), kind)
               : NULL;
}

const char *placement_nearest_task(struct api_call *call, const char *task) {
    struct names n = {0};

    if (access_is_scoped(access_token(call)))
        return NULL;
    for (const struct fsm_worker *w = fsm_worker_first(replica_fsm(call->api->replica)); w;
         w = w->next) {
        char *rest =
            w->tasks && n.count < NAMES_MAX ? arena_strdup(&call->api->scratch, w->tasks) : NULL;

        if (w->tasks && words_have(w->tasks, ' ', task, strlen(task)))
            return NULL;
        while (rest && rest[0])
            add(&n, strsep(&rest, " "));
    }
    return args_suggest(task, n.items, n.count);
}

/* Returns a warning if there are ephemeral workers, but RUN_ON_EACH finds none for @job. */
static char *only_ephemeral(const struct fsm *f, const Chronos__V1__JobSpec *job,
                            struct arena *arena) {
    const struct fsm_worker *w = fsm_worker_first(f);
    struct each_survey s;
    struct slice spec;

    while (w && !w->ephemeral)
        w = w->next;
    if (!w)
        return NULL;
    spec = pack_slice(&job->base, arena);
    if (!spec.data || each_survey(f, spec, NULL, &s) < 0 || s.able > 0)
        return NULL;
    return arena_strdup(arena,
                        "--on each omits ephemeral workers, and no known permanent worker "
                        "can run the job; start one, or omit --on each");
}

char *placement_warning(struct api_call *call, const Chronos__V1__JobSpec *job) {
    const struct fsm *f = replica_fsm(call->api->replica);
    struct arena *arena = &call->api->scratch;
    const struct fsm_worker *host = job->host[0] ? fsm_worker_find(f, job->host) : NULL;
    const struct fsm_queue *queue = fsm_queue_find(f, job->queue);
    /* A scoped token may not list the workers, so it gets no suggestion. */
    const bool suggests =
        (job->host[0] || job->require[0]) && !access_is_scoped(access_token(call));
    char *rejected = job->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_HTTP
                         ? private_address(f, job->http->url, arena)
                         : NULL;

    if (!rejected && job->run_on == CHRONOS__V1__RUN_ON__RUN_ON_EACH)
        rejected = only_ephemeral(f, job, arena);
    if (rejected)
        return rejected;
    if (job->host[0] && !host)
        return unknown_host(f, job->host, suggests, arena);
    if (host && host->ephemeral)
        return arena_printf(arena, PLACEMENT_EPHEMERAL, host->id);
    if (host && host->queues && !patterns_within(job->queue, host->queues))
        return arena_printf(arena, "worker %s does not take the queue %s, only: %.200s", host->id,
                            job->queue, host->queues);
    if (host && job->user[0] && !allows(host, job->user))
        return arena_printf(arena,
                            "worker %s may not run jobs as %s; add that user to worker.users",
                            host->id, job->user);
    /* Application workers, and workers that start on demand, are known only while they run. */
    if (!job->require[0] || job->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK ||
        (!host && queue && queue->limits.scale_up_within_ms > 0))
        return NULL;
    for (const struct fsm_worker *w = fsm_worker_first(f); w; w = w->next)
        if ((!host || w == host) &&
            require_all(job->require,
                        &(struct require_labels){.worker = w->id, .labels = w->labels}))
            return NULL;
    return unknown_labels(f, job->require, suggests, arena);
}

/* Returns a warning about the workers @list, which are in the @state, or NULL if it is empty. */
static char *omitted_text(struct api_call *call, struct each_workers *list, const char *state) {
    if (list->count == 0)
        return NULL;
    list->ids[strlen(list->ids) - 1] = '\0'; /* the final space */
    return arena_printf(&call->api->scratch, "%u %s worker%s no job: %s%s", list->count, state,
                        list->count == 1 ? " gets" : "s get", list->ids,
                        list->count > EACH_SKIPPED_IDS_MAX ? " ..." : "");
}

char *placement_omitted_workers(struct api_call *call, const Chronos__V1__JobSpec *job) {
    struct arena *arena = &call->api->scratch;
    const struct slice spec = pack_slice(&job->base, arena);
    struct each_survey s;
    char *lost, *drained;

    if (!spec.data || each_survey(replica_fsm(call->api->replica), spec, NULL, &s) < 0)
        return NULL;
    lost = omitted_text(call, &s.lost, "lost or stopped");
    drained = omitted_text(call, &s.drained, "drained");
    if (lost && drained)
        return arena_printf(arena, "%s; %s", lost, drained);
    return lost ? lost : drained;
}
