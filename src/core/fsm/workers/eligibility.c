/* Decides which workers may be given a job at all.
 *
 * A worker admits a job if it takes the job's queue and meets its needs. A task needs an
 * application worker that has registered its name, and every other job needs a command worker. Any
 * further need is a word that must be among the worker's capabilities. Unlike a host requirement
 * (host_requirements.c), a need is never waived: the job waits until a worker meets it.
 *
 * The last need of a job with a JobSpec.author_scope is "scope:", its enum job_author_kind as a
 * digit, and that scope. job_users.h decides whether a worker meets it. Pure. */
#include "base/patterns.h"
#include "base/words.h"
#include "core/fsm/workers/job_users.h"
#include "core/fsm/workers/workers_shared.h"
#include "lib/secrets/secret_uses.h"

#include "chronos/generated/field_numbers.h"
#include "chronos/generated/schema_limits.h"

#include <stdio.h>

#define TASK "task:"
#define TASK_LEN (sizeof(TASK) - 1)
#define SCOPE "scope:"
#define SCOPE_LEN (sizeof(SCOPE) - 1)

static size_t add_word(char *out, size_t len, const char *prefix, struct slice word) {
    size_t prefix_len = strlen(prefix);

    ASSERT(len + 1 + prefix_len + word.len < ELIGIBILITY_BYTES_MAX);
    if (len > 0)
        out[len++] = ' ';
    memcpy(out + len, prefix, prefix_len);
    if (word.len > 0)
        memcpy(out + len + prefix_len, word.data, word.len);
    return len + prefix_len + word.len;
}

static size_t add_scope(char *out, size_t len, const struct record_job_spec *spec) {
    const bool is_contained = spec->container.data && spec->env_file.len == 0 &&
                              wire_find(spec->container, FIELD_CONTAINER_MOUNTS).len == 0;
    char prefix[] = SCOPE "0";

    prefix[SCOPE_LEN] += (char) job_users_kind(spec->user.len > 0, is_contained);
    return add_word(out, len, prefix,
                    text_cut(spec->author_scope, SCHEMA_JOB_SPEC_AUTHOR_SCOPE_BYTES_MAX));
}

/* Removes the need of a scope from *@needs, and returns it. Its scope is empty if there is none. */
static struct job_author take_author(struct slice *needs) {
    const uint8_t *word = memmem(needs->data, needs->len, SCOPE, SCOPE_LEN);
    const size_t at = word ? (size_t) (word - needs->data) : 0, head = at + SCOPE_LEN + 1;
    struct job_author author = {0};

    if (!word || head > needs->len || slice_starts_with(*needs, TASK))
        return author;
    author.kind = (enum job_author_kind)(word[SCOPE_LEN] - '0');
    author.scope = slice_of(needs->data + head, needs->len - head);
    needs->len = at > 0 ? at - 1 : 0;
    return author;
}

size_t eligibility_of(const struct record_job_spec *spec, struct slice encoded, enum job_role role,
                      char out[ELIGIBILITY_BYTES_MAX]) {
    static const char *const abilities[] = {
        [JOB_ROLE_STEP] = "workflows", [JOB_ROLE_ITEM] = "for_each", [JOB_ROLE_PARAMS] = "params"};
    struct record_task task;
    size_t len = 0;

    if (spec->http.data && !spec->task.data)
        len = add_word(out, len, "", slice_of_text("http"));
    /* A task has no other need. A malformed one gets a name that no worker has. */
    if (spec->task.data) {
        if (record_decode(&record_shape_task, spec->task, &task, NULL) < 0)
            task = (struct record_task){0};
        len = add_word(out, len, TASK, text_cut(task.name, SCHEMA_TASK_NAME_BYTES_MAX));
    }
    if (spec->container.data)
        len = add_word(out, len, "", slice_of_text("container"));
    if (!spec->task.data && secret_uses_any(encoded))
        len = add_word(out, len, "", slice_of_text("secrets"));
    /* An older worker would run the step without its inputs and discard its result. A worker
     * that supports declared parameters also supports steps and items. */
    if (!spec->task.data && role != JOB_ROLE_PLAIN)
        len = add_word(out, len, "", slice_of_text(abilities[role]));
    if (!spec->task.data && spec->author_scope.len > 0)
        len = add_scope(out, len, spec);
    out[len] = '\0';
    return len;
}

static bool is_task(struct slice needs) {
    return needs.len >= TASK_LEN && memcmp(needs.data, TASK, TASK_LEN) == 0;
}

static bool meets(const struct fsm_worker *w, struct slice needs) {
    const char *word = (const char *) needs.data, *end;

    if (w->tasks || is_task(needs))
        return w->tasks && is_task(needs) &&
               words_have(w->tasks, ' ', word + TASK_LEN, needs.len - TASK_LEN);
    if (!job_users_admit(w, take_author(&needs)))
        return false;
    for (end = word + needs.len; word < end;) {
        size_t n = strcspn(word, " ");

        if (!w->abilities || !words_have(w->abilities, ' ', word, n))
            return false;
        word += n + (word[n] == ' ');
    }
    return true;
}

static bool takes_queue(const struct fsm_worker *w, struct slice queue) {
    return !w->queues || patterns_have(w->queues, queue);
}

bool fsm_admits(const struct fsm_worker *w, const struct fsm_job *j) {
    if (w->ephemeral && fsm_job_is_pinned(j))
        return false;
    /* each.c passes a job that is in no queue yet, and checks the queue itself. */
    if (w->queues && j->lane && !takes_queue(w, slice_of_text(j->lane->queue->name)))
        return false;
    return meets(w, fsm_job_eligibility(j));
}

bool fsm_admits_spec(const struct fsm_worker *w, struct slice spec) {
    char needs[ELIGIBILITY_BYTES_MAX];
    struct record_job_spec s;

    if (record_decode(&record_shape_job_spec, spec, &s, NULL) < 0)
        s = (struct record_job_spec){0};
    return takes_queue(w, s.queue.len > 0 ? s.queue : slice_of_text("default")) &&
           meets(w, slice_of(needs, eligibility_of(&s, spec, JOB_ROLE_PLAIN, needs)));
}

struct slice fsm_admission_key(struct slice spec, char out[FSM_ADMISSION_KEY_BYTES_MAX]) {
    struct record_job_spec s;
    struct slice queue;
    size_t len;

    static_assert(2 + ELIGIBILITY_BYTES_MAX + FSM_QUEUE_BYTES_MAX <= FSM_ADMISSION_KEY_BYTES_MAX,
                  "");
    if (record_decode(&record_shape_job_spec, spec, &s, NULL) < 0)
        s = (struct record_job_spec){0};
    queue = text_cut(s.queue, FSM_QUEUE_BYTES_MAX);
    out[0] = out[1] = '\0'; /* in a requirement's key, the name of a queue follows the first NUL */
    len = 2 + eligibility_of(&s, spec, JOB_ROLE_PLAIN, out + 2) + 1;
    if (queue.len > 0)
        memcpy(out + len, queue.data, queue.len);
    return slice_of(out, len + queue.len);
}

struct slice fsm_job_task(const struct fsm_job *j) {
    struct slice needs = fsm_job_eligibility(j);

    return is_task(needs) ? slice_of(needs.data + TASK_LEN, needs.len - TASK_LEN) : slice_of("", 0);
}

static bool is_http(struct slice needs) {
    return needs.len > 0 && slice_is(text_take_word(&needs), "http");
}

bool fsm_job_is_http(const struct fsm_job *j) {
    return is_http(fsm_job_eligibility(j));
}

bool fsm_admission_is_http(struct slice key) {
    return is_http(slice_of_text((const char *) key.data + 2));
}

bool fsm_uses_http_slot(const struct fsm_worker *w, const struct fsm_job *j) {
    return w->http_slots > 0 && fsm_job_is_http(j);
}

const char *fsm_needed_worker(const struct fsm_job *j, char *out, size_t out_bytes) {
    struct slice needs = fsm_job_eligibility(j), task = fsm_job_task(j);
    const struct job_author author = take_author(&needs);
    const char *queue = j->lane->queue->name;

    if (author.scope.len > 0)
        (void) snprintf(out, out_bytes,
                        "a worker that %s%.*s%smay run commands of the scope %.*s in queue %s",
                        needs.len > 0 ? "supports " : "", (int) needs.len,
                        (const char *) needs.data, needs.len > 0 ? " and " : "",
                        (int) author.scope.len, (const char *) author.scope.data, queue);
    else if (is_task(needs))
        (void) snprintf(out, out_bytes, "a worker for task %.*s in queue %s", (int) task.len,
                        (const char *) task.data, queue);
    else if (needs.len > 0)
        (void) snprintf(out, out_bytes, "a worker that supports %.*s in queue %s", (int) needs.len,
                        (const char *) needs.data, queue);
    else
        (void) snprintf(out, out_bytes, "a worker for commands in queue %s", queue);
    return out;
}
