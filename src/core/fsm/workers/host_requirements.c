/* Matches a job's host requirements (a user, resource limits) against workers' capabilities.
 *
 * Both are lists of space-separated words, such as "user:backup memory". They are derived from the
 * job spec and the worker's registration, and have no record of their own. A job is assigned to a
 * capable worker, and waits while all such workers are busy or unreachable. After one of them has
 * failed to start the job (for example, because a program is missing), only workers that are
 * currently available are considered. If no known worker is capable, the job goes to any worker,
 * which refuses it, and the job fails with that reason.
 *
 * A job may also require worker labels (require.h). If no worker has them, the job waits until a
 * matching worker joins. The same applies to its needs (eligibility.c). Thread: the loop. */
#include "base/words.h"
#include "core/fsm/workers/workers_shared.h"
#include "lib/job/require.h"

#include <errno.h>
#include <stdio.h>

#define USER "user:"
#define ANY_HOST "*"      /* any permanent worker */
#define USER_BYTES_MAX 64 /* the same limit as in the API */
#define WORDS_BYTES_MAX (USER_BYTES_MAX + 64)

/* fsm_job.requirements is one string of up to six lines: the host requirements, the required
 * labels, the preferred labels, the id of the only allowed worker or ANY_HOST, the needs, and
 * QUIET. That mark gives quiet tasks a requirement of their own, so that they hide no other job
 * from the alarms. */
enum { LINE_WORDS, LINE_REQUIRE, LINE_PREFER, LINE_HOST, LINE_ELIGIBILITY, LINE_QUIET };
#define QUIET "\nquiet"

/* Formats the requirements as words, each followed by a space, such as "user:backup memory ".
 * Returns the length. */
static size_t put_words(const struct record_job_spec *w, char *out, size_t room) {
    size_t n = 0;

    out[0] = '\0';
    if (w->user.len > 0)
        n += (size_t) snprintf(out, room, USER "%.*s ",
                               (int) MIN(w->user.len, (size_t) USER_BYTES_MAX),
                               (const char *) w->user.data);
    if (!w->limits_optional && (w->memory_bytes || w->cpu_milli || w->tasks))
        n += (size_t) snprintf(out + n, room - n, "%s%s%s", w->memory_bytes ? "memory " : "",
                               w->cpu_milli ? "cpus " : "", w->tasks ? "tasks " : "");
    ASSERT(n < room);
    return n;
}

/* If the job spec @w allows only one worker, returns that worker's id, which points into the spec.
 * Otherwise returns an empty slice. */
static struct slice only_worker(const struct record_job_spec *w) {
    char text[FSM_REQUIRE_BYTES_MAX];
    struct require_reader r = {.s = text};
    struct require_term t;

    if (w->host.len > 0 || w->require.len == 0 || w->require.len >= sizeof(text))
        return w->host;
    memcpy(text, w->require.data, w->require.len);
    text[w->require.len] = '\0';
    /* Parsing all terms of a batch of long selectors would stall the event loop. */
    for (const char *p = text; (p = strstr(p, "worker")); p++) {
        const char *before = p;

        while (before > text && (before[-1] == ' ' || before[-1] == '\t'))
            before--;
        r.at = (size_t) (p - text);
        if ((before == text || before[-1] == ',') && require_next(&r, &t, NULL) == 0 &&
            t.kind == REQUIRE_IN && slice_is(t.key, "worker") &&
            !memchr(t.values.data, ',', t.values.len))
            return slice_of(w->require.data + ((const char *) t.values.data - text), t.values.len);
    }
    return w->host;
}

int host_requirements_load(struct fsm_job *j, struct slice spec, enum job_role role,
                           struct buf *text) {
    struct record_job_spec w;
    char needs[ELIGIBILITY_BYTES_MAX];
    size_t n, room, needs_len;
    struct slice host;
    char *out;

    ASSERT(!j->requirements);
    /* Specs come from validated requests. Treat an undecodable one as having no requirements. */
    if (record_decode(&record_shape_job_spec, spec, &w, NULL) < 0)
        return 0;
    needs_len = eligibility_of(&w, spec, role, needs);
    host = only_worker(&w);
    if (host.len == 0 && w.run_on == CHRONOS__V1__RUN_ON__RUN_ON_EACH)
        host = slice_of_text(ANY_HOST);
    if (needs_len + w.user.len + w.require.len + w.prefer.len + host.len == 0 &&
        w.memory_bytes == 0 && w.cpu_milli == 0 && w.tasks == 0)
        return 0; /* the common case */
    room = WORDS_BYTES_MAX + needs_len + w.require.len + w.prefer.len + w.host.len + host.len;
    room += sizeof(QUIET);
    buf_clear(text);
    if (buf_reserve(text, room) < 0)
        return -ENOMEM;
    out = (char *) text->data;
    n = put_words(&w, out, room);
    if (w.require.len + w.prefer.len + host.len > 0) {
        out[n] = '\0';
        n += (size_t) snprintf(
            out + n, room - n, "\n%.*s%s%s%.*s\n%.*s\n%.*s", (int) w.require.len,
            (const char *) w.require.data, w.require.len > 0 && w.host.len > 0 ? ", " : "",
            w.host.len > 0 ? "worker=" : "", (int) w.host.len, (const char *) w.host.data,
            (int) w.prefer.len, (const char *) w.prefer.data, (int) host.len,
            (const char *) host.data);
        ASSERT(n < room);
    } else if (n > 0) {
        out[--n] = '\0';
    }
    if (needs_len > 0) {
        size_t breaks = w.require.len + w.prefer.len + host.len > 0 ? 1 : LINE_ELIGIBILITY;

        memset(out + n, '\n', breaks);
        memcpy(out + n + breaks, needs, needs_len + 1);
        n += breaks + needs_len;
        if (w.quiet)
            memcpy(out + n, QUIET, sizeof(QUIET));
    }
    j->requirements = n > 0 ? out : NULL;
    return 0;
}

/* Returns line @number of j->requirements without its newline. A missing line is empty. */
static inline struct slice line_of(const struct fsm_job *j, unsigned number) {
    const char *p = j->requirements ? j->requirements : "";

    for (;; p++, number--) {
        const char *end = *p == '\n' ? p : strchrnul(p, '\n'); /* most lines are empty */

        if (number == 0)
            return slice_of(p, (size_t) (end - p));
        if (*end == '\0')
            return slice_of(end, 0);
        p = end;
    }
}

bool fsm_is_picky(const struct fsm_job *j) {
    return line_of(j, LINE_REQUIRE).len > 0;
}

/* Copies a line of j->requirements into @out. Returns NULL if it is empty or too long. */
static const char *copy_line(const struct fsm_job *j, unsigned number, char *out, size_t room) {
    struct slice s = line_of(j, number);

    if (s.len == 0 || s.len >= room)
        return NULL;
    memcpy(out, s.data, s.len);
    out[s.len] = '\0';
    return out;
}

const char *fsm_requires(const struct fsm_job *j, char out[FSM_REQUIRE_BYTES_MAX]) {
    return copy_line(j, LINE_REQUIRE, out, FSM_REQUIRE_BYTES_MAX);
}

struct slice fsm_job_host(const struct fsm_job *j) {
    const struct slice host = line_of(j, LINE_HOST);

    return slice_is(host, ANY_HOST) ? slice_of("", 0) : host;
}

bool fsm_job_is_pinned(const struct fsm_job *j) {
    return j->requirements && line_of(j, LINE_HOST).len > 0;
}

bool fsm_job_is_quiet(const struct fsm_job *j) {
    return j->requirements && line_of(j, LINE_QUIET).len > 0;
}

bool fsm_job_has_requirements(const struct fsm_job *j) {
    return j->requirements && strcmp(j->requirements, "\n\n\n" ANY_HOST) != 0;
}

struct slice fsm_job_eligibility(const struct fsm_job *j) {
    return j->requirements ? line_of(j, LINE_ELIGIBILITY) : slice_of("", 0);
}

static struct require_labels labels_of(const struct fsm_worker *w) {
    return (struct require_labels){.worker = w->id, .labels = w->labels};
}

bool fsm_fits(const struct fsm_worker *w, const struct fsm_job *j) {
    struct require_labels labels = labels_of(w);
    char text[FSM_REQUIRE_BYTES_MAX];

    return fsm_admits(w, j) &&
           (!fsm_is_picky(j) || (fsm_requires(j, text) && require_all(text, &labels)));
}

bool fsm_is_preferred(const struct fsm_worker *w, const struct fsm_job *j) {
    struct require_labels labels = labels_of(w);
    char text[FSM_REQUIRE_BYTES_MAX];

    return line_of(j, LINE_PREFER).len == 0 ||
           (copy_line(j, LINE_PREFER, text, sizeof(text)) && require_all(text, &labels));
}

static bool can_one(const char *abilities, const char *word, size_t len) {
    static const char root[] = USER "root", all[] = USER "*";

    return words_have(abilities, ' ', word, len) ||
           (strncmp(word, USER, strlen(USER)) == 0 && !words_have(root, ' ', word, len) &&
            words_have(abilities, ' ', all, sizeof(all) - 1));
}

bool fsm_can(const struct fsm_worker *w, const struct fsm_job *j) {
    const char *word = j->requirements;

    if (!word)
        return fsm_admits(w, j);
    while (*word && *word != '\n') {
        size_t n = strcspn(word, " \n");

        if (!w->abilities || !can_one(w->abilities, word, n))
            return false;
        word += n + (word[n] == ' ');
    }
    return fsm_fits(w, j);
}

static bool may_try(const struct fsm_worker *w, const struct fsm_job *j) {
    return !w->apart && fsm_can(w, j) && !fsm_refused_by(j, w) &&
           (!j->refusals || !(w->lost || w->draining));
}

bool fsm_somebody_can(const struct fsm *f, const struct fsm_job *j) {
    struct slice host = fsm_job_host(j);
    const struct fsm_worker *only = host.len > 0 ? workers_find(f, host) : NULL;

    if (only && may_try(only, j))
        return true; /* the usual result for a job that names its worker */
    for (const struct fsm_worker *w = f->workers_first; w; w = w->next)
        if (may_try(w, j))
            return true;
    return false;
}

enum fsm_suitability fsm_suitability_of(const struct fsm *f, const struct fsm_job *j) {
    struct fsm_able able;

    if (fsm_job_has_requirements(j) && fsm_somebody_can(f, j))
        return FSM_SUITS_ABLE;
    if (fsm_is_picky(j))
        return FSM_SUITS_LABELS;
    fsm_able(f, j, &able);
    return fsm_untried(&able, j) ? FSM_SUITS_UNTRIED : FSM_SUITS_ANY;
}

bool fsm_is_suitable(enum fsm_suitability rule, const struct fsm_worker *w,
                     const struct fsm_job *j) {
    switch (rule) {
    case FSM_SUITS_ABLE:
        return fsm_can(w, j) && !fsm_refused_by(j, w);
    case FSM_SUITS_LABELS:
        return fsm_fits(w, j);
    case FSM_SUITS_UNTRIED:
        return fsm_admits(w, j) && !fsm_refused_by(j, w);
    case FSM_SUITS_ANY:
        break;
    }
    return fsm_admits(w, j);
}
