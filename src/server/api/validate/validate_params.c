/* See validate_params.h. */
#include "server/api/validate/validate_params.h"

#include "base/patterns.h"
#include "base/utf8.h"
#include "base/words.h"
#include "core/fsm/fsm_limits.h"
#include "lib/cron/civil.h"
#include "lib/job/job_payload.h"
#include "lib/schedule/cron_entry.h"
#include "lib/secrets/masked.h"

#include "chronos/generated/schema_limits.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define TYPE(name) CHRONOS__V1__PARAM_TYPE__PARAM_TYPE_##name
#define BYTES_DEFAULT 256U
#define CHARS_DEFAULT "A-Za-z0-9._@:-"
/* The worker sets these variables, or they select the code that a program loads or runs. */
#define RESERVED_NAMES                                                                             \
    "CHRONOS_* TRACEPARENT TRACESTATE PATH HOME USER LOGNAME SHELL LANG LC_* PWD TMPDIR "          \
    "LD_* GLIBC_* GCONV_PATH LOCPATH NLSPATH IFS BASH* SHELLOPTS CDPATH PS4 ZDOTDIR "              \
    "PYTHON* PERL5* PERLLIB RUBYOPT RUBYLIB NODE_OPTIONS NODE_PATH CLASSPATH *JAVA*_OPTIONS "      \
    "GIT_SSH* GIT_CONFIG* GIT_EXEC_PATH OPENSSL_* SSL_CERT_* *_PROXY *_proxy"

/* ---- values ---------------------------------------------------------------------------------- */

/* Accepts only the form that printf produces, because a shell reads a leading zero as octal. */
static bool parse_integer(const char *text, int64_t *ret) {
    char printed[24];

    *ret = strtoll(text, NULL, 10);
    (void) snprintf(printed, sizeof(printed), "%" PRId64, *ret);
    return strcmp(printed, text) == 0;
}

/* Returns false if a bound of @p is not an integer. */
static bool read_range(const Chronos__V1__Param *p, int64_t *ret_min, int64_t *ret_max) {
    *ret_min = 0;
    *ret_max = INT64_MAX;
    return (!p->min[0] || parse_integer(p->min, ret_min)) &&
           (!p->max[0] || parse_integer(p->max, ret_max));
}

static bool is_integer(const Chronos__V1__Param *p, const char *text, struct errtext *ret_why) {
    int64_t value, min, max;

    (void) read_range(p, &min, &max);
    if (p->max[0])
        errtext_set(ret_why, "must be an integer from %" PRId64 " to %" PRId64, min, max);
    else
        errtext_set(ret_why, "must be an integer of at least %" PRId64, min);
    return parse_integer(text, &value) && value >= min && value <= max;
}

static bool is_date(const char *text) {
    long month, day;

    for (size_t i = 0; i < 10; i++)
        if (i == 4 || i == 7 ? text[i] != '-' : text[i] < '0' || text[i] > '9')
            return false;
    month = strtol(text + 5, NULL, 10);
    day = strtol(text + 8, NULL, 10);
    return text[10] == '\0' && month >= 1 && month <= 12 && day >= 1 &&
           day <= civil_month_days((int32_t) strtol(text, NULL, 10), (uint8_t) month);
}

/* Returns true if the characters and ranges in @chars include @c. */
static bool has_char(const char *chars, unsigned char c) {
    if (c < ' ' || c == 0x7f)
        return false;
    if (strcmp(chars, "printable") == 0)
        return true;
    for (const unsigned char *p = (const unsigned char *) chars; *p && c < 0x7f; p++) {
        const unsigned char first = *p;

        p += p[1] == '-' && p[2] ? 2 : 0;
        if (c >= first && c <= *p)
            return true;
    }
    return false;
}

/* Returns true if @text starts with one of U+0080 to U+009F. */
static bool is_c1_control(const char *text) {
    return (unsigned char) text[0] == 0xc2 && ((unsigned char) text[1] & 0xe0) == 0x80;
}

static bool is_string(const Chronos__V1__Param *p, const char *text, struct errtext *ret_why) {
    const char *chars = p->chars[0] ? p->chars : CHARS_DEFAULT;
    const uint32_t most = p->max_bytes ? p->max_bytes : BYTES_DEFAULT;
    size_t len = 0;

    while (has_char(chars, (unsigned char) text[len]) && !is_c1_control(text + len))
        len++;
    if (text[len] != '\0' || utf8_text_bytes(slice_of(text, len)) < len)
        errtext_set(ret_why, "must contain only these characters: %s", chars);
    else if (len > most)
        errtext_set(ret_why, "must be at most %" PRIu32 " bytes", most);
    else if (text[0] == '-')
        errtext_set(ret_why, "must not start with \"-\", which a program would take for an option");
    else
        return true;
    return false;
}

static bool has_type(const Chronos__V1__Param *p, const char *text, struct errtext *ret_why) {
    switch (p->type) {
    case TYPE(INTEGER):
        return is_integer(p, text, ret_why);
    case TYPE(BOOLEAN):
        errtext_set(ret_why, "must be true or false");
        return strcmp(text, "true") == 0 || strcmp(text, "false") == 0;
    case TYPE(DATE):
        errtext_set(ret_why, "must be a date such as 2026-07-01");
        return is_date(text);
    case TYPE(STRING):
    case _CHRONOS__V1__PARAM_TYPE_IS_INT_SIZE:
        break;
    }
    return is_string(p, text, ret_why);
}

/* Appends @word to the list in the message @e, as far as it fits. */
static void append(struct errtext *e, bool is_first, const char *word) {
    const size_t len = strlen(e->s);

    (void) snprintf(e->s + len, sizeof(e->s) - len, "%s%s", is_first ? "" : ", ", word);
    e->s[utf8_text_bytes(slice_of_text(e->s))] = '\0';
}

static bool is_valid(const Chronos__V1__Param *p, const char *text, struct errtext *ret_why) {
    if (text[0] == '\0') {
        errtext_set(ret_why, p->required ? "is required; give it a value"
                                         : "is empty; omit it to use the default");
        return !p->required && p->default_value[0] == '\0';
    }
    if (p->n_choices == 0)
        return has_type(p, text, ret_why);
    errtext_set(ret_why, "must be one of: ");
    for (size_t i = 0; i < p->n_choices; i++) {
        if (strcmp(p->choices[i], text) == 0)
            return true;
        append(ret_why, i == 0, p->choices[i]);
    }
    return false;
}

/* Returns the position of the first parameter @name, or the number of parameters. */
static size_t find(const Chronos__V1__ScheduleSpec *s, const char *name) {
    size_t i = 0;

    while (i < s->n_params && strcmp(s->params[i]->name, name) != 0)
        i++;
    return i;
}

/* Encodes @values, in which NULL selects the default. @field is their path in the request. */
static int encode(const Chronos__V1__ScheduleSpec *s, char *const *values, const char *field,
                  struct arena *arena, ProtobufCBinaryData *ret, struct errtext *reterr) {
    Chronos__Internal__V1__RunParams all = CHRONOS__INTERNAL__V1__RUN_PARAMS__INIT;
    param_value entries[SCHEMA_SCHEDULE_SPEC_PARAMS_ITEMS_MAX], *pointers[ARRAY_LEN(entries)];

    for (size_t i = 0; i < s->n_params; i++) {
        chronos__internal__v1__run_params__params_entry__init(&entries[i]);
        entries[i].key = s->params[i]->name;
        entries[i].value = values[i] ? values[i] : s->params[i]->default_value;
        pointers[i] = &entries[i];
    }
    all.params = pointers;
    all.n_params = s->n_params;
    all.declared = s->n_params > 0;
    ret->len = chronos__internal__v1__run_params__get_packed_size(&all);
    if (ret->len > FSM_PARAMS_BYTES_MAX)
        return errtext_fail(reterr, VALIDATE_BAD,
                            "%s: the values exceed 32 KiB; pass a reference to the data instead",
                            field);
    ret->data = arena_alloc(arena, ret->len + 1);
    if (!ret->data)
        return -ENOMEM;
    (void) chronos__internal__v1__run_params__pack(&all, ret->data);
    return 0;
}

int validate_params_defaults(const Chronos__V1__ScheduleSpec *spec, struct arena *arena,
                             ProtobufCBinaryData *ret, struct errtext *reterr) {
    char *const none[SCHEMA_SCHEDULE_SPEC_PARAMS_ITEMS_MAX] = {0};

    *ret = (ProtobufCBinaryData){0};
    return spec->n_params > 0 ? encode(spec, none, "spec.params", arena, ret, reterr) : 0;
}

static int reject_value(const char *name, const struct errtext *why, struct errtext *reterr) {
    char shown[SCHEMA_PARAM_NAME_BYTES_MAX + 1];

    errtext_set(reterr, "params[\"%s\"]: ", words_plain(name, shown, sizeof(shown)));
    append(reterr, /* is_first= */ true, why->s);
    return VALIDATE_BAD;
}

int validate_params_values(const Chronos__V1__ScheduleSpec *spec, param_value *const *given,
                           size_t count, struct arena *arena, ProtobufCBinaryData *ret,
                           struct errtext *reterr) {
    char *values[SCHEMA_SCHEDULE_SPEC_PARAMS_ITEMS_MAX] = {0};
    struct errtext why;

    for (size_t i = 0; i < count; i++) {
        const size_t at = find(spec, given[i]->key);

        if (at == spec->n_params) {
            errtext_set(&why, "is not declared; the schedule accepts %s",
                        spec->n_params > 0 ? "only " : "no parameters");
            for (size_t k = 0; k < spec->n_params; k++)
                append(&why, k == 0, spec->params[k]->name);
        } else if (values[at]) {
            errtext_set(&why, "is given twice; give each parameter once");
        } else if (masked_label_is_placeholder(given[i]->key, given[i]->value)) {
            /* A form can return the default as a viewer has read it. */
            values[at] = spec->params[at]->default_value;
            if (masked_label_stands_for(given[i]->key, given[i]->value, values[at]))
                continue;
            errtext_set(&why, MASKED_VALUE
                        " is a placeholder for a masked password; give the real "
                        "password");
        } else if (is_valid(spec->params[at], given[i]->value, &why)) {
            values[at] = given[i]->value;
            continue;
        }
        return reject_value(given[i]->key, &why, reterr);
    }
    for (size_t i = 0; i < spec->n_params; i++)
        if (!values[i] && spec->params[i]->required && !is_valid(spec->params[i], "", &why))
            return reject_value(spec->params[i]->name, &why, reterr);
    return encode(spec, values, "params", arena, ret, reterr);
}

/* ---- declarations ---------------------------------------------------------------------------- */

bool validate_params_required(const Chronos__V1__ScheduleSpec *spec) {
    for (size_t i = 0; i < spec->n_params; i++)
        if (spec->params[i]->required)
            return true;
    return false;
}

static bool sets_variable(const Chronos__V1__JobSpec *job, const char *name) {
    return job && (job_payload_env(job, name, NULL) || validate_job_has_secret(job, name));
}

static const char *name_problem(const Chronos__V1__ScheduleSpec *s, size_t i) {
    const char *name = s->params[i]->name;
    bool is_taken = sets_variable(s->job, name);

    for (size_t k = 0; k < s->n_steps; k++)
        is_taken = is_taken || sets_variable(s->steps[k]->job, name);
    if (name[0] >= '0' && name[0] <= '9')
        return "name: must not start with a digit";
    if (patterns_have(RESERVED_NAMES, slice_of_text(name)))
        return "name: is reserved, because this variable controls how programs run; choose another "
               "name";
    if (find(s, name) < i)
        return "name: is declared twice; remove one";
    return is_taken ? "name: is also set by a job's env, secrets or secret_files; remove it there, "
                      "or choose another name"
                    : NULL;
}

static bool is_char_list(const char *chars) {
    for (const unsigned char *p = (const unsigned char *) chars; *p; p++) {
        const unsigned char first = *p;

        p += p[1] == '-' && p[2] ? 2 : 0;
        if (first > *p || *p >= 0x7f)
            return false;
    }
    return true;
}

static const char *rule_problem(const Chronos__V1__ScheduleSpec *s, const Chronos__V1__Param *p) {
    const bool has_range = p->min[0] || p->max[0], has_form = p->max_bytes || p->chars[0];
    int64_t min, max;

    if (p->required && p->default_value[0])
        return "required: cannot be combined with a default";
    if (p->required && (s->n_cron != 1 || strcmp(s->cron[0], "@manual") != 0))
        return "required: needs the cron expression @manual, because a tick has no values; set a "
               "default instead";
    if (p->n_choices > 0 && (has_range || has_form))
        return "choices: cannot be combined with min, max, max_bytes or chars";
    if (has_range && p->type != TYPE(INTEGER))
        return "type: must be integer if min or max is set";
    if (has_form && p->type != TYPE(STRING))
        return "type: must be string if max_bytes or chars is set";
    if (!read_range(p, &min, &max) || min > max)
        return "min: min and max must be integers, and min, which defaults to 0, must not exceed "
               "max";
    return is_char_list(p->chars) ? NULL
                                  : "chars: must be ASCII characters and ascending ranges, such as "
                                    "a-z0-9/, or the word printable";
}

static int check_param(const Chronos__V1__ScheduleSpec *s, size_t i, struct errtext *reterr) {
    const Chronos__V1__Param *p = s->params[i];
    const char *problem = name_problem(s, i);
    struct errtext why = {""}, message;

    if (!problem)
        problem = rule_problem(s, p);
    for (size_t k = 0; !problem && k < p->n_choices; k++) {
        errtext_set(&why, "must not be empty");
        if (!p->choices[k][0] || (p->type != TYPE(STRING) && !has_type(p, p->choices[k], &why)))
            problem = "choices: each ";
        else
            why.s[0] = '\0';
    }
    if (!problem && p->default_value[0] && !is_valid(p, p->default_value, &why))
        problem = "default_value: ";
    if (!problem)
        return 0;
    errtext_set(&message, "spec.params[%zu].%s", i, problem);
    append(&message, /* is_first= */ true, why.s);
    return errtext_fail(reterr, VALIDATE_BAD, "%s (parameter %s)", message.s, p->name);
}

int validate_params(const Chronos__V1__ScheduleSpec *spec, struct errtext *reterr) {
    const Chronos__V1__JobSpec *job = spec->job;
    const char *problem = NULL;

    for (size_t i = 0; i < spec->n_params; i++)
        if (check_param(spec, i, reterr) != 0)
            return VALIDATE_BAD;
    /* The host approves the command and the variables of a mirrored entry, and nothing else. */
    if (cron_entry_is_mirrored(spec))
        problem = "cannot be set on a schedule that mirrors a crontab entry";
    else if (job && job->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_HTTP &&
             !job->http->send_inputs)
        problem = "an HTTP job receives them in its body, so it needs http_send_inputs";
    if (!problem || spec->n_params == 0)
        return 0;
    return errtext_fail(reterr, VALIDATE_BAD, "spec.params: %s", problem);
}
