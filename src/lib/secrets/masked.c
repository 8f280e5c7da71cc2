#include "lib/secrets/masked.h"

#include "lib/job/job_payload.h"
#include "lib/secrets/passwords.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

/* A variable, or a header of an HTTP job. */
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

struct copy {
    const char *text;
    char *out;
    size_t at, len; /* the bytes read and written */
};

static void copy_and_mask(void *arg, size_t start, size_t end) {
    struct copy *c = arg;

    if (c->out)
        (void) stpcpy(mempcpy(c->out + c->len, c->text + c->at, start - c->at), MASKED_VALUE);
    c->len += start - c->at + strlen(MASKED_VALUE);
    c->at = end;
}

/* Writes word @i with its passwords masked to @out, unless that is NULL. Returns the length. */
static size_t hide_passwords(char *const *words, size_t i, char *out) {
    const struct passwords_word w = passwords_word_of(words, i);
    struct copy c = {.text = words[i], .out = out};

    (void) passwords_find(&w, PASSWORDS_AND_EXPORTS, copy_and_mask, &c);
    if (out)
        (void) stpcpy(out + c.len, words[i] + c.at);
    return c.len + w.text.len - c.at;
}

static bool has_password(char *const *words, size_t i, enum passwords_scope scope) {
    const struct passwords_word w = passwords_word_of(words, i);

    return passwords_find(&w, scope, NULL, NULL) > 0;
}

static bool has_masked_password(char *const *words, size_t i) {
    return strstr(words[i], MASKED_VALUE) && has_password(words, i, PASSWORDS_AND_EXPORTS);
}

/* Returns true if masking the passwords of word @i of @real gives @text. */
static bool is_masked_form(const char *text, char *const *real, size_t i) {
    _cleanup_(freep) char *hidden = malloc(hide_passwords(real, i, NULL) + 1);

    return hidden && hide_passwords(real, i, hidden) == strlen(text) && strcmp(hidden, text) == 0;
}

bool masked_hides_password(const Chronos__V1__JobSpec *job) {
    char **words;

    for (size_t i = command_words(job, &words); i-- > 0;)
        if (has_password(words, i, PASSWORDS_ONLY))
            return true;
    return false;
}

char *masked_command_line(const char *line, struct arena *arena) {
    char *const word = (char *) (uintptr_t) line;
    char *out = arena_alloc(arena, hide_passwords(&word, 0, NULL) + 1);

    if (out)
        (void) hide_passwords(&word, 0, out);
    return out;
}

int masked_hide(Chronos__V1__JobSpec *job, struct arena *arena) {
    struct maskable x;
    char **words;

    for (size_t i = 0; value_at(job, i, &x); i++)
        *x.value = (char *) (uintptr_t) MASKED_VALUE; /* packing only reads it */
    for (size_t i = command_words(job, &words); i-- > 0;) {
        char *hidden;

        if (!has_password(words, i, PASSWORDS_AND_EXPORTS))
            continue;
        hidden = arena_alloc(arena, hide_passwords(words, i, NULL) + 1);
        if (!hidden)
            return -ENOMEM;
        (void) hide_passwords(words, i, hidden);
        words[i] = hidden;
    }
    return 0;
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

bool masked_any(const Chronos__V1__JobSpec *job) {
    struct maskable x;
    char **words;

    for (size_t i = command_words(job, &words); i-- > 0;)
        if (has_masked_password(words, i))
            return true;
    for (size_t i = 0; value_at(job, i, &x); i++)
        if (strcmp(*x.value, MASKED_VALUE) == 0)
            return true;
    return false;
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
    return restore_command(job, stored, reterr);
}

bool masked_any_in_schedule(const Chronos__V1__ScheduleSpec *spec) {
    for (size_t i = 0; i < spec->n_steps; i++)
        if (masked_any(spec->steps[i]->job))
            return true;
    return masked_any(spec->job);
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
    return 0;
}
