#include "lib/secrets/masked.h"

#include "lib/codec/json_valid.h"
#include "lib/job/job_payload.h"
#include "lib/secrets/credentials.h"

#include <errno.h>
#include <string.h>

#define ARENA_BYTES ((size_t) 8 * 1024 * 1024)

/* A variable, a header of an HTTP job, or a text without a name. */
struct maskable {
    const char *field, *name;
    char **value;
};

/* Gets value @i of @job, which may be NULL. Returns false if there are no more. */
static bool value_at(const Chronos__V1__JobSpec *job, size_t i, struct maskable *ret) {
    if (job && i < job->n_env) {
        *ret = (struct maskable){"env", job->env[i]->key, &job->env[i]->value};
        return true;
    }
    if (!job || job->payload_case != CHRONOS__V1__JOB_SPEC__PAYLOAD_HTTP ||
        i - job->n_env >= job->http->n_headers)
        return false;
    i -= job->n_env;
    *ret = (struct maskable){"http.headers", job->http->headers[i]->key,
                             &job->http->headers[i]->value};
    return true;
}

/* Points *ret to the words of the command of @job, which may be NULL. Returns their number. */
static size_t command_words(const Chronos__V1__JobSpec *job, char ***ret) {
    const bool is_command = job && (job->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL ||
                                    job->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_COMMAND);

    return is_command ? job_payload_words(job, (char *const **) (uintptr_t) ret) : 0;
}

/* Gets text @i of @job, which may be NULL. Only the passwords in these texts are masked. Returns
 * false if there are no more. */
static bool text_at(const Chronos__V1__JobSpec *job, size_t i, struct maskable *ret) {
    const bool is_task = job && job->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK;

    if (is_task && i == 0)
        *ret = (struct maskable){"task.input", "", &job->task->input};
    else if (is_task && i == 1 && job->resubmission)
        *ret = (struct maskable){"resubmission.error", "", &job->resubmission->error};
    else if (job && job->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_HTTP && i < 2)
        *ret = (struct maskable){i == 0 ? "http.url" : "http.body", "",
                                 i == 0 ? &job->http->url : &job->http->body};
    else
        return false;
    return true;
}

/* Gets label @i of @job, which may be NULL. Returns false if there are no more. */
static bool job_label_at(const void *message, size_t i, struct maskable *ret) {
    const Chronos__V1__JobSpec *job = message;

    if (!job || i >= job->n_labels)
        return false;
    *ret = (struct maskable){"labels", job->labels[i]->key, &job->labels[i]->value};
    return true;
}

/* Does the same for the labels of a schedule, which the defaults of its parameters follow. A
 * default that is one of the choices is public, like the choices. */
static bool schedule_label_at(const void *message, size_t i, struct maskable *ret) {
    const Chronos__V1__ScheduleSpec *s = message;

    if (s && i < s->n_labels) {
        *ret = (struct maskable){"labels", s->labels[i]->key, &s->labels[i]->value};
        return true;
    }
    for (size_t k = 0, at = s ? s->n_labels : 0; s && k < s->n_params; k++)
        if (s->params[k]->n_choices == 0 && at++ == i) {
            *ret = (struct maskable){"params", s->params[k]->name, &s->params[k]->default_value};
            return true;
        }
    return false;
}

typedef bool label_at_fn(const void *message, size_t i, struct maskable *ret);

struct copy {
    const char *text;
    char *out;
    size_t at, len; /* the bytes read and written */
};

static void copy_and_mask(void *arg, size_t start, size_t end) {
    struct copy *c = arg;

    (void) stpcpy(mempcpy(c->out + c->len, c->text + c->at, start - c->at), MASKED_VALUE);
    c->len += start - c->at + strlen(MASKED_VALUE);
    c->at = end;
}

/* Returns @text with its passwords masked, which is @text if it has none, or NULL if out of memory.
 */
static char *hide_credentials(char *text, enum credentials_forms forms, struct arena *arena) {
    const struct slice all = slice_of_text(text);
    const size_t count = credentials_find(all, forms, 1, NULL, NULL);
    struct copy c = {.text = text};

    if (count == 0)
        return text;
    c.out = arena_alloc(arena, all.len + count * strlen(MASKED_VALUE) + 1);
    if (c.out) {
        (void) credentials_find(all, forms, 1, copy_and_mask, &c);
        (void) stpcpy(c.out + c.len, text + c.at);
    }
    return c.out;
}

const char *masked_text(const char *text, struct arena *arena) {
    const char *hidden = hide_credentials((char *) (uintptr_t) text, CREDENTIALS_ALL, arena);

    return hidden && hidden != text && json_is_valid(slice_of_text(text), NULL) &&
                   !json_is_valid(slice_of_text(hidden), NULL)
               ? MASKED_JSON
               : hidden;
}

char *masked_label(const char *name, const char *value, struct arena *arena) {
    /* Packing only reads the result. */
    return credentials_is_password_label(slice_of_text(name), slice_of_text(value))
               ? (char *) (uintptr_t) MASKED_VALUE
               : hide_credentials((char *) (uintptr_t) value, CREDENTIALS_ALL, arena);
}

char *masked_word(char *const *words, size_t i, struct arena *arena) {
    const struct passwords_word w = passwords_word_of(words, i);
    const size_t count = passwords_find(&w, PASSWORDS_AND_EXPORTS, NULL, NULL);
    struct copy c = {.text = words[i]};

    if (count == 0)
        return hide_credentials(words[i], CREDENTIALS_IN_COMMAND, arena);
    c.out = arena_alloc(arena, w.text.len + count * strlen(MASKED_VALUE) + 1);
    if (!c.out)
        return NULL;
    (void) passwords_find(&w, PASSWORDS_AND_EXPORTS, copy_and_mask, &c);
    (void) stpcpy(c.out + c.len, words[i] + c.at);
    return hide_credentials(c.out, CREDENTIALS_IN_COMMAND, arena);
}

static bool has_password(char *const *words, size_t i, enum passwords_scope scope) {
    const struct passwords_word w = passwords_word_of(words, i);

    return passwords_find(&w, scope, NULL, NULL) > 0 ||
           credentials_find(w.text, CREDENTIALS_IN_COMMAND, 1, NULL, NULL) > 0;
}

static bool has_masked_password(char *const *words, size_t i) {
    return strstr(words[i], MASKED_VALUE) && has_password(words, i, PASSWORDS_AND_EXPORTS);
}

/* Returns true if masking the passwords of word @i of @real gives @text. */
static bool is_masked_form(const char *text, char *const *real, size_t i) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = ARENA_BYTES};
    const char *hidden = masked_word(real, i, &arena);

    return hidden && strcmp(hidden, text) == 0;
}

struct search {
    const char *text;
    bool is_found;
};

static void find_placeholder(void *arg, size_t start, size_t end) {
    struct search *s = arg;

    s->is_found = s->is_found || slice_is(slice_of(s->text + start, end - start), MASKED_VALUE);
}

static bool is_masked_text(const char *text) {
    struct search s = {.text = text, .is_found = strcmp(text, MASKED_JSON) == 0};

    if (strstr(text, MASKED_VALUE))
        (void) credentials_find(slice_of_text(text), CREDENTIALS_ALL, 1, find_placeholder, &s);
    return s.is_found;
}

bool masked_label_has_password(const char *name, const char *value) {
    return credentials_is_password_label(slice_of_text(name), slice_of_text(value)) ||
           credentials_find(slice_of_text(value), CREDENTIALS_ALL, 1, NULL, NULL) > 0;
}

bool masked_label_is_placeholder(const char *name, const char *value) {
    return strstr(value, MASKED_VALUE) && masked_label_has_password(name, value);
}

static int hide_labels(label_at_fn *at, const void *message, struct arena *arena) {
    struct maskable x;

    for (size_t i = 0; at(message, i, &x); i++)
        if (!(*x.value = masked_label(x.name, *x.value, arena)))
            return -ENOMEM;
    return 0;
}

static bool has_masked_label(label_at_fn *at, const void *message) {
    struct maskable x;

    for (size_t i = 0; at(message, i, &x); i++)
        if (masked_label_is_placeholder(x.name, *x.value))
            return true;
    return false;
}

bool masked_label_stands_for(const char *name, const char *value, const char *real) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = ARENA_BYTES};
    const char *hidden = masked_label(name, real, &arena);

    return hidden && strcmp(hidden, value) == 0;
}

static int restore_labels(label_at_fn *at, const void *message, const void *stored,
                          struct errtext *reterr) {
    struct maskable x, real;

    for (size_t i = 0; at(message, i, &x); i++) {
        bool is_found = !masked_label_is_placeholder(x.name, *x.value);

        for (size_t k = 0; !is_found && at(stored, k, &real); k++) {
            is_found = strcmp(x.field, real.field) == 0 && strcmp(x.name, real.name) == 0 &&
                       masked_label_stands_for(x.name, *x.value, *real.value);
            if (is_found)
                *x.value = *real.value;
        }
        if (!is_found)
            return errtext_fail(reterr, 1,
                                "%s[%.64s]: " MASKED_VALUE
                                " is a placeholder for a masked password, and the value is new or "
                                "has changed; give the real password",
                                x.field, x.name);
    }
    return 0;
}

bool masked_hides_password(const Chronos__V1__JobSpec *job) {
    char **words;

    for (size_t i = command_words(job, &words); i-- > 0;)
        if (has_password(words, i, PASSWORDS_ONLY))
            return true;
    return false;
}

char *masked_command_line(const char *line, struct arena *arena) {
    char *const copy = arena_strdup(arena, line);

    return copy ? masked_word(&copy, 0, arena) : NULL;
}

int masked_hide(Chronos__V1__JobSpec *job, struct arena *arena) {
    struct maskable x;
    char **words;

    for (size_t i = 0; value_at(job, i, &x); i++)
        *x.value = (char *) (uintptr_t) MASKED_VALUE; /* packing only reads it */
    for (size_t i = 0; text_at(job, i, &x); i++)
        if (!(*x.value = (char *) (uintptr_t) masked_text(*x.value, arena)))
            return -ENOMEM;
    for (size_t i = command_words(job, &words); i-- > 0;)
        if (!(words[i] = masked_word(words, i, arena)))
            return -ENOMEM;
    return hide_labels(job_label_at, job, arena);
}

/* A changed command gets no stored password, because it could print the password. */
static int restore_command(Chronos__V1__JobSpec *job, const Chronos__V1__JobSpec *stored,
                           struct errtext *reterr) {
    char **words, **real;
    const size_t count = command_words(job, &words);
    bool is_masked = false, is_same = command_words(stored, &real) == count;

    for (size_t i = 0; i < count; i++)
        is_masked = is_masked || has_masked_password(words, i);
    for (size_t i = 0; is_masked && is_same && i < count; i++)
        is_same = is_masked_form(words[i], real, i);
    for (size_t i = 0; is_masked && is_same && i < count; i++)
        words[i] = real[i];
    if (!is_masked || is_same)
        return 0;
    return errtext_fail(reterr, 1,
                        "command: " MASKED_VALUE
                        " is a placeholder for a masked password, and the command "
                        "is new or has changed; give the real password, or use a secret");
}

/* A changed request or input gets no stored password, because it could go to another host. */
static int restore_texts(Chronos__V1__JobSpec *job, const Chronos__V1__JobSpec *stored,
                         struct errtext *reterr) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = ARENA_BYTES};
    struct maskable x, real;
    bool is_same = true;

    for (size_t i = 0; text_at(job, i, &x); i++) {
        const bool exists = text_at(stored, i, &real) && strcmp(real.field, x.field) == 0;
        const char *hidden = exists ? masked_text(*real.value, &arena) : NULL;

        is_same = is_same && hidden &&
                  (strcmp(hidden, *x.value) == 0 || strcmp(*real.value, *x.value) == 0);
        if (!is_masked_text(*x.value))
            continue;
        if (!is_same)
            return errtext_fail(reterr, 1,
                                "%s: " MASKED_VALUE
                                " is a placeholder for a masked password, and the request or "
                                "input is new or has changed; give the real password",
                                x.field);
        *x.value = *real.value;
    }
    return 0;
}

bool masked_any(const Chronos__V1__JobSpec *job) {
    struct maskable x;
    char **words;

    for (size_t i = command_words(job, &words); i-- > 0;)
        if (has_masked_password(words, i))
            return true;
    for (size_t i = 0; text_at(job, i, &x); i++)
        if (is_masked_text(*x.value))
            return true;
    for (size_t i = 0; value_at(job, i, &x); i++)
        if (strcmp(*x.value, MASKED_VALUE) == 0)
            return true;
    return has_masked_label(job_label_at, job);
}

static char *stored_value(const Chronos__V1__JobSpec *job, const struct maskable *wanted) {
    struct maskable x;

    for (size_t i = 0; value_at(job, i, &x); i++)
        if (strcmp(x.field, wanted->field) == 0 && strcmp(x.name, wanted->name) == 0)
            return *x.value;
    return NULL;
}

int masked_restore(Chronos__V1__JobSpec *job, const Chronos__V1__JobSpec *stored,
                   struct errtext *reterr) {
    struct maskable x;

    for (size_t i = 0; value_at(job, i, &x); i++) {
        char *value;

        if (strcmp(*x.value, MASKED_VALUE) != 0)
            continue;
        value = stored_value(stored, &x);
        if (!value)
            return errtext_fail(
                reterr, 1,
                "%s[%.64s]: " MASKED_VALUE
                " is a placeholder for a masked value, and the schedule has no stored "
                "value to keep; give the real value, or export the schedule with a token "
                "that may see values",
                x.field, x.name);
        *x.value = value;
    }
    return restore_labels(job_label_at, job, stored, reterr) != 0 ||
           restore_texts(job, stored, reterr) != 0 || restore_command(job, stored, reterr) != 0;
}

int masked_hide_schedule(Chronos__V1__ScheduleSpec *spec, struct arena *arena) {
    int r = hide_labels(schedule_label_at, spec, arena);

    for (size_t i = 0; r == 0 && i < spec->n_steps; i++)
        r = masked_hide(spec->steps[i]->job, arena);
    return r == 0 ? masked_hide(spec->job, arena) : r;
}

int masked_restore_schedule_labels(Chronos__V1__ScheduleSpec *spec,
                                   const Chronos__V1__ScheduleSpec *stored,
                                   struct errtext *reterr) {
    return restore_labels(schedule_label_at, spec, stored, reterr);
}

bool masked_any_in_schedule(const Chronos__V1__ScheduleSpec *spec) {
    for (size_t i = 0; i < spec->n_steps; i++)
        if (masked_any(spec->steps[i]->job))
            return true;
    return masked_any(spec->job) || has_masked_label(schedule_label_at, spec);
}

static const Chronos__V1__JobSpec *job_of_step(const Chronos__V1__ScheduleSpec *spec,
                                               const char *name) {
    for (size_t i = 0; spec && i < spec->n_steps; i++)
        if (strcmp(spec->steps[i]->name, name) == 0)
            return spec->steps[i]->job;
    return NULL;
}

int masked_restore_schedule(Chronos__V1__ScheduleSpec *spec,
                            const Chronos__V1__ScheduleSpec *stored, struct errtext *reterr) {
    struct errtext why;

    if (masked_restore(spec->job, stored ? stored->job : NULL, &why) != 0)
        return errtext_fail(reterr, 1, "job.%.400s", why.s);
    for (size_t i = 0; i < spec->n_steps; i++) {
        const Chronos__V1__Step *step = spec->steps[i];

        if (masked_restore(step->job, job_of_step(stored, step->name), &why) != 0)
            return errtext_fail(reterr, 1, "steps[%zu].job.%.400s", i, why.s);
    }
    return masked_restore_schedule_labels(spec, stored, reterr);
}
