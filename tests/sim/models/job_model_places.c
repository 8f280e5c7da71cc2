/* The model of jobs: what they ask of the labels of their worker. See job_model.h.
 *
 * "gpu=true, zone in (a,b), !spot", term by term, on copies that are cut where they are read. */
#include "sim/models/job_model.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static char *trim(char *s) {
    char *end = s + strlen(s);

    while (end > s && end[-1] == ' ')
        *--end = '\0';
    return s + strspn(s, " ");
}

/* NULL: it has no such label. */
static const char *value_of(const char *labels, const char *worker, const char *key) {
    if (strcmp(key, "worker") == 0)
        return worker;
    while (labels && *labels && strcmp(labels, key) != 0) {
        labels += strlen(labels) + 1;
        labels += strlen(labels) + 1;
    }
    return labels && *labels ? labels + strlen(labels) + 1 : NULL;
}

/* Whether @value is one of "a, b". */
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
        if (*end == '(') /* commas in brackets separate values */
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

struct jm_wants jm_wants_of(ProtobufCBinaryData spec) {
    Chronos__V1__JobSpec *s = chronos__v1__job_spec__unpack(NULL, spec.len, spec.data);
    struct jm_wants p = {0};

    if (!s)
        return p;
    ASSERT(strlen(s->require) < sizeof(p.require) && strlen(s->host) < sizeof(p.host));
    (void) snprintf(p.require, sizeof(p.require), "%s", s->require);
    ASSERT(strlen(s->prefer) < sizeof(p.prefer));
    (void) snprintf(p.prefer, sizeof(p.prefer), "%s", s->prefer);
    (void) snprintf(p.host, sizeof(p.host), "%s", s->host);
    chronos__v1__job_spec__free_unpacked(s, NULL);
    return p;
}

static bool has(const struct jm_worker *w, const struct jm_wants *wants) {
    return (!wants->host[0] || strcmp(wants->host, w->id) == 0) &&
           jm_labels_hold(wants->require, w->labels, w->id);
}

bool jm_may_have(const struct jm_worker *w, const struct jm_job *j) {
    return has(w, &j->wants);
}

const struct jm_worker *jm_next_able(const struct job_model *m, const struct jm_worker *w,
                                     const struct jm_wants *wants) {
    int64_t until_ms;

    while (w && (w->lost || w->old_process || job_model_drains(m, w, &until_ms) || !has(w, wants)))
        w = w->next;
    return w;
}

/* protobuf: of a field that comes twice the last one counts. */
uint64_t jm_spec_for(struct job_model *m, ProtobufCBinaryData spec, const char *id) {
    static const uint8_t on_one[] = {0x90, 0x02, 0};
    Chronos__V1__JobSpec host = CHRONOS__V1__JOB_SPEC__INIT;
    uint8_t *all = malloc(spec.len + 2 * sizeof(host.host) + strlen(id) + sizeof(on_one));
    size_t len = spec.len;
    uint64_t hash;

    if (!all) {
        m->no_memory = true;
        return 0;
    }
    memcpy(all, spec.data, len);
    host.host = (char *) (uintptr_t) id; /* packing reads only */
    len += chronos__v1__job_spec__pack(&host, all + len);
    memcpy(all + len, on_one, sizeof(on_one));
    hash = job_model_hash(all, len + sizeof(on_one));
    free(all);
    return hash;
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
