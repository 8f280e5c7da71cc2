/* Job model: the labels and capabilities that a job requires of its worker. See job_model.h.
 *
 * A selector such as "gpu=true, zone in (a,b), !spot" is evaluated term by term, by splitting a
 * copy of it in place. */
#include "sim/models/job_model.h"

#include <stdio.h>
#include <stdlib.h>
#include <stdlib.h>
#include <string.h>

static char *trim(char *s) {
    char *end = s + strlen(s);

    while (end > s && end[-1] == ' ')
        *--end = '\0';
    return s + strspn(s, " ");
}

/* Returns the value of the worker's label @key, or NULL if it has none. */
static const char *value_of(const char *labels, const char *worker, const char *key) {
    if (strcmp(key, "worker") == 0)
        return worker;
    while (labels && *labels && strcmp(labels, key) != 0) {
        labels += strlen(labels) + 1;
        labels += strlen(labels) + 1;
    }
    return labels && *labels ? labels + strlen(labels) + 1 : NULL;
}

/* Returns true if @value is in the comma-separated @list. */
static bool is_one_of(char *list, const char *value) {
    char *rest = list, *one;

    while ((one = strsep(&rest, ",")))
        if (value && strcmp(trim(one), value) == 0)
            return true;
    return false;
}

static bool term_holds(char *term, const char *labels, const char *worker) {
    char *values = strchr(term, '(');
    bool negated;

    if (term[0] == '!' && term[1] != '=')
        return !value_of(labels, worker, trim(term + 1));
    if (values) { /* key in (a,b), key not in (a,b) */
        *strchr(values, ')') = '\0';
        *values++ = '\0';
        negated = strstr(term, " not") != NULL;
        term[strcspn(term, " ")] = '\0';
        return is_one_of(values, value_of(labels, worker, term)) != negated;
    }
    values = strchr(term, '=');
    if (!values)
        return value_of(labels, worker, trim(term)) != NULL;
    negated = values > term && values[-1] == '!';
    values[negated ? -1 : 0] = '\0';
    values += 1 + (values[1] == '=');
    return is_one_of(values, value_of(labels, worker, trim(term))) != negated;
}

bool jm_labels_hold(const char *require, const char *labels, const char *worker) {
    char copy[FSM_REQUIRE_BYTES_MAX], *term = copy, *end;

    ASSERT(strlen(require) < sizeof(copy));
    (void) snprintf(copy, sizeof(copy), "%s", require);
    while (*trim(term)) {
        bool more;

        end = term + strcspn(term, ",(");
        if (*end == '(') /* commas inside parentheses separate values, not terms */
            end += strcspn(end, ")") + strcspn(end + strcspn(end, ")"), ",");
        more = *end == ',';
        *end = '\0';
        if (!term_holds(trim(term), labels, worker))
            return false;
        if (!more)
            break;
        term = end + 1;
    }
    return true;
}

static bool is_listed(const char *list, const char *name) {
    char all[64], word[32];

    (void) snprintf(all, sizeof(all), " %s ", list);
    (void) snprintf(word, sizeof(word), " %s ", name);
    return strstr(all, word) != NULL;
}

static bool has_ability(const struct jm_worker *w, const char *prefix, const char *name) {
    char all[sizeof(w->abilities) + 2], word[32];

    (void) snprintf(all, sizeof(all), " %s ", w->abilities);
    (void) snprintf(word, sizeof(word), " %s%s ", prefix, name);
    return strstr(all, word) != NULL;
}

/* The simulated workers that cannot change users share no user with a node. */
bool jm_keeps_scope(const char *abilities, const char *scope, bool names_user, bool contained) {
    const char *reach = strstr(abilities, "reach:");
    const bool is_unscoped = strcmp(scope, "*") == 0;

    if (!scope[0] || strstr(abilities, "scope_users:"))
        return true;
    if (strstr(abilities, "pam"))
        return names_user || contained || is_unscoped || strcmp(scope, "default") == 0;
    if (is_unscoped || (contained && !names_user))
        return true;
    return reach && strcspn(reach + strlen("reach:"), " ") == strlen(scope) &&
           strncmp(reach + strlen("reach:"), scope, strlen(scope)) == 0;
}

static bool has(const struct jm_worker *w, const struct jm_wants *wants) {
    return (wants->task[0] ? is_listed(w->tasks, wants->task) : !w->tasks[0]) &&
           (!w->queues[0] || is_listed(w->queues, wants->queue) ||
            (is_listed(w->queues, JM_DEFAULT_PATTERN) && strcmp(wants->queue, "default") == 0)) &&
           (!wants->http || has_ability(w, "", "http")) &&
           (!wants->params || has_ability(w, "", "params")) &&
           (!wants->step || wants->params || has_ability(w, "", "workflows")) &&
           (!wants->item || wants->params || has_ability(w, "", "for_each")) &&
           (!wants->container || has_ability(w, "", "container")) &&
           jm_keeps_scope(w->abilities, wants->scope, wants->user[0], wants->contained) &&
           (wants->secrets == 0 || has_ability(w, "", "secrets")) &&
           !(wants->each && w->ephemeral) &&
           (!wants->host[0] || (!w->ephemeral && strcmp(wants->host, w->id) == 0)) &&
           (!wants->require[0] || jm_labels_hold(wants->require, w->labels, w->id));
}

bool jm_may_have(const struct jm_worker *w, const struct jm_job *j) {
    return has(w, &j->spec.wants);
}

static bool has_user(const struct jm_worker *w, const char *user) {
    return has_ability(w, "user:", user) ||
           (strcmp(user, "root") != 0 && has_ability(w, "user:", "*"));
}

bool jm_is_capable(const struct jm_worker *w, const struct jm_wants *wants) {
    return has(w, wants) && (!wants->user[0] || has_user(w, wants->user)) &&
           (!wants->memory || has_ability(w, "", "memory")) &&
           (!wants->cpus || has_ability(w, "", "cpus")) &&
           (!wants->tasks || has_ability(w, "", "tasks"));
}

bool jm_takes_work(const struct job_model *m, const struct jm_worker *w) {
    int64_t until_ms;

    return !w->lost && !w->old_process && !job_model_drains(m, w, &until_ms);
}

bool jm_refused_by(const struct jm_job *j, const struct jm_worker *w) {
    for (size_t i = 0; i < j->refusals; i++)
        if (strcmp(j->refused[i]->id, w->id) == 0)
            return true;
    return false;
}

/* A job waits for a capable worker that is unavailable, but only until its first refusal. */
bool jm_has_candidate(const struct job_model *m, const struct jm_job *j) {
    for (const struct jm_worker *w = m->workers; w; w = w->next)
        if ((j->refusals == 0 ? !w->old_process : jm_takes_work(m, w)) && !jm_refused_by(j, w) &&
            jm_is_capable(w, &j->spec.wants))
            return true;
    return false;
}

static uint64_t schedule_of(const struct job_model *m, const struct jm_job *j) {
    j = j->item_of ? j->item_of : j;
    return j->repeated_run ? job_model_find(m, j->repeated_run)->schedule_seq : j->schedule_seq;
}

uint32_t jm_http_slots(const struct job_model *m, const struct jm_worker *w) {
    const char *word = m->level >= JM_HTTP_SLOTS_LEVEL ? strstr(w->abilities, "http_slots:") : NULL;

    return word ? (uint32_t) strtoul(strchr(word, ':') + 1, NULL, 10) : 0;
}

bool jm_uses_http_slot(const struct job_model *m, const struct jm_worker *w,
                       const struct jm_job *j) {
    return j->spec.wants.http && jm_http_slots(m, w) > 0;
}

bool jm_is_full(const struct job_model *m, const struct jm_worker *w, bool http) {
    uint32_t separate = 0;

    for (const struct jm_job *o = jm_http_slots(m, w) > 0 ? m->live : NULL; o; o = o->live_next)
        separate +=
            o->state == JM_STATE(RUNNING) && o->worker == w && !o->by_host && o->spec.wants.http;
    return http ? separate >= jm_http_slots(m, w)
                : w->running - w->unslotted - separate >= w->slots;
}

bool jm_at_slot_limit(const struct job_model *m, const struct jm_worker *w,
                      const struct jm_job *j) {
    uint64_t schedule = schedule_of(m, j);
    const uint32_t slots = jm_uses_http_slot(m, w, j) ? jm_http_slots(m, w) : w->slots;
    const struct jm_definition *d;
    uint32_t running = 0;

    if (schedule == 0 || m->level < JM_ISOLATION_LEVEL)
        return false;
    for (const struct jm_job *o = m->live; o && w->running > 0; o = o->live_next)
        running += o->state == JM_STATE(RUNNING) && o->worker == w && schedule_of(m, o) == schedule;
    d = u64map_get(&m->definitions, schedule);
    if (!d->dropped && d->max_per_worker > 0)
        return running >= d->max_per_worker;
    if (!d->dropped && d->has_steps && m->level >= JM_APPS_LEVEL)
        return running >= w->slots + jm_http_slots(m, w);
    return running > 0 && running + MAX(slots / 4, 1U) >= slots;
}

bool jm_maybe_at_slot_limit(const struct job_model *m, const struct jm_worker *w,
                            const struct jm_job *j, uint64_t known) {
    const struct jm_definition *d = u64map_get(&m->definitions, schedule_of(m, j));

    return d && m->level >= JM_ISOLATION_LEVEL &&
           (MAX(MAX(w->limit_index, w->registered_index), d->changed_index) > known ||
            (m->level_10_index > known && jm_http_slots(m, w) > 0) || jm_at_slot_limit(m, w, j));
}

/* Without a candidate, the job goes to any worker with its labels, which may then fail it. */
bool jm_suits(const struct job_model *m, const struct jm_worker *w, const struct jm_job *j) {
    if (!jm_may_have(w, j) || jm_at_slot_limit(m, w, j))
        return false;
    if (jm_has_candidate(m, j))
        return jm_is_capable(w, &j->spec.wants) && !jm_refused_by(j, w);
    for (const struct jm_worker *o = m->workers; o && jm_refused_by(j, w); o = o->next)
        if (jm_takes_work(m, o) && !jm_refused_by(j, o) && jm_may_have(o, j))
            return false;
    return true;
}

const struct jm_worker *jm_next_able(const struct job_model *m, const struct jm_worker *w,
                                     const struct jm_wants *wants) {
    while (w && !(jm_takes_work(m, w) && !w->ephemeral && jm_is_capable(w, wants)))
        w = w->next;
    return w;
}

void jm_label(struct jm_worker *w, const Chronos__Internal__V1__RegisterWorkerItem *x) {
    size_t at = 0;

    memset(w->labels, 0, sizeof(w->labels));
    for (size_t i = 0; i < x->n_labels; i++) {
        const char *key = x->labels[i]->key, *value = x->labels[i]->value;

        ASSERT(at + strlen(key) + strlen(value) + 3 <= sizeof(w->labels));
        memcpy(w->labels + at, key, strlen(key));
        at += strlen(key) + 1;
        memcpy(w->labels + at, value, strlen(value));
        at += strlen(value) + 1;
    }
}
