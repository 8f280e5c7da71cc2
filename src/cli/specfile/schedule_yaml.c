/* Reads schedule files. The depth of the calls is fixed by the format, not by the input. */
#include "cli/specfile/schedule_yaml.h"

#include "lib/args/args.h"
#include "base/map.h"
#include "base/words.h"
#include "cli/must.h"
#include "cli/specfile/schedule_day.h"
#include "cli/specfile/task_input.h"
#include "lib/args/edition.h"
#include "lib/schedule/step_graph.h"
#include "lib/yaml/yaml_tree.h"

#include "chronos/generated/schema_limits.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

struct reader {
    struct yaml_tree tree;
    struct arena *arena;
    struct schedule_errors *errors;
};

/* Adds the message @text to @errors, unless it is there: the users of an anchor share its errors.
 * Returns 1. */
static int add_error(struct schedule_errors *errors, const char *text, struct arena *arena) {
    for (size_t i = 0; i < errors->count; i++)
        if (strcmp(errors->items[i], text) == 0)
            return 1;
    if (errors->count < ARRAY_LEN(errors->items))
        errors->items[errors->count++] = must_have(arena_strdup(arena, text));
    else
        errors->has_more = true;
    return 1;
}

/* Records the error in the tree's message if @rc is not 0. Returns @rc. */
static int record(const struct reader *r, int rc) {
    return rc == 0 ? 0 : add_error(r->errors, r->tree.reterr->s, r->arena);
}

/* Records an error, and returns 1. The caller continues with the next key or element, but omits the
 * checks that need the invalid value. */
static int refuse(const struct reader *r, const yaml_node_t *at, const char *what,
                  const char *why) {
    return record(r, yaml_tree_refuse(&r->tree, at, what, why));
}

static yaml_node_t *node(const struct reader *r, int id) {
    return yaml_tree_node(&r->tree, id);
}

/* Keys that begin with x- are the author's own. They hold anchors, or notes for other tools. */
static bool is_extension(const char *key) {
    return key && strncmp(key, "x-", 2) == 0;
}

/* ---- values -----------------------------------------------------------------------------------
 */

static int read_text(const struct reader *r, const struct schedule_field *f, ProtobufCMessage *m,
                     const yaml_node_t *n) {
    const char *text = yaml_tree_text(n);
    struct errtext why = {""};

    if (!text)
        return refuse(r, n, f->key, "must be a single value");
    if (schedule_field_set(f, m, text, r->arena, &why) != 0)
        return refuse(r, n, f->key, why.s);
    if (!f->def || f->kind == SCHEDULE_TEXT || schedule_field_count(f, m) > 0)
        return 0;
    errtext_set(&why, "zero would select the default of %s; specify a larger value", f->def);
    return refuse(r, n, f->key, why.s);
}

static int read_texts(const struct reader *r, const struct schedule_field *f, ProtobufCMessage *m,
                      const yaml_node_t *n) {
    int rc = 0;

    if (n->type == YAML_SCALAR_NODE)
        return read_text(r, f, m, n);
    if (n->type != YAML_SEQUENCE_NODE)
        return refuse(r, n, f->key, "must be a single value or a list");
    for (const yaml_node_item_t *i = n->data.sequence.items.start;
         !r->errors->has_more && i < n->data.sequence.items.top; i++)
        rc |= read_text(r, f, m, node(r, *i));
    return rc;
}

static int read_entry(const struct reader *r, const struct schedule_field *f, ProtobufCMessage *m,
                      const yaml_node_pair_t *p, struct bytesmap *seen) {
    const yaml_node_t *key = node(r, p->key), *value = node(r, p->value);
    struct slice name;

    if (!yaml_tree_text(key) || !yaml_tree_text(value))
        return refuse(r, key, f->key, "names and values must be strings");
    if (yaml_tree_is_null(value))
        return refuse(
            r, value, yaml_tree_text(key),
            "has no value; quote it to make it a string, or use \"\" for an empty string");
    name = slice_of(key->data.scalar.value, key->data.scalar.length);
    if (bytesmap_get(seen, name))
        return refuse(r, key, yaml_tree_text(key), "duplicate key; remove one");
    must_do(bytesmap_put(seen, name, m));
    schedule_field_add(f, m, yaml_tree_text(key), yaml_tree_text(value), r->arena);
    return 0;
}

static int read_map(const struct reader *r, const struct schedule_field *f, ProtobufCMessage *m,
                    const yaml_node_t *n) {
    _cleanup_(bytesmap_done) struct bytesmap seen = {0};
    int rc = 0;

    if (n->type == YAML_SCALAR_NODE && n->data.scalar.length == 0)
        return 0; /* all its lines are comments */
    if (n->type != YAML_MAPPING_NODE)
        return refuse(r, n, f->key, "must be a mapping of names to values");
    for (const yaml_node_pair_t *p = n->data.mapping.pairs.start;
         !r->errors->has_more && p < n->data.mapping.pairs.top; p++)
        rc |= read_entry(r, f, m, p, &seen);
    return rc;
}

static int read_field(const struct reader *r, const struct schedule_field *f, ProtobufCMessage *m,
                      const yaml_node_t *n) {
    /* A home without quotes was released as one. */
    if (yaml_tree_is_null(n) &&
        !(strcmp(f->key, "working_dir") == 0 && strcmp(yaml_tree_text(n), "~") == 0))
        return f->needs_value
                   ? refuse(r, n, f->key, "has no value; remove the line to use the default")
                   : 0;
    if (f->kind == SCHEDULE_TEXTS || f->kind == SCHEDULE_NUMBERS)
        return read_texts(r, f, m, n);
    if (f->kind == SCHEDULE_MAP)
        return read_map(r, f, m, n);
    return read_text(r, f, m, n);
}

/* ---- the job ----------------------------------------------------------------------------------
 */

#define ONE_PAYLOAD "specify only one of command, shell, task, http and noop"

static int read_command(const struct reader *r, Chronos__V1__JobSpec *job, const yaml_node_t *n) {
    const struct schedule_field argv = {
        .key = "command",
        .kind = SCHEDULE_TEXTS,
        .offset = offsetof(Chronos__V1__Command, argv),
        .count_offset = offsetof(Chronos__V1__Command, n_argv),
    };

    if (n->type != YAML_SEQUENCE_NODE)
        return refuse(r, n, "command",
                      "must be a list, such as [/bin/echo, hello]; for a command line, use shell");
    if (n->data.sequence.items.start == n->data.sequence.items.top)
        return refuse(r, n, "command", "must name the program to run, such as [/bin/echo, hello]");
    job->command = must_have(arena_zalloc(r->arena, sizeof(*job->command)));
    chronos__v1__command__init(job->command);
    job->payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_COMMAND;
    return read_texts(r, &argv, &job->command->base, n);
}

static int read_payload(const struct reader *r, Chronos__V1__JobSpec *job, const char *key,
                        const yaml_node_t *at, const yaml_node_t *n) {
    const char *text = yaml_tree_text(n);

    if (yaml_tree_is_null(n))
        return 0;
    if (job->payload_case != CHRONOS__V1__JOB_SPEC__PAYLOAD__NOT_SET)
        return refuse(r, at, key, ONE_PAYLOAD);
    if (strcmp(key, "command") == 0)
        return read_command(r, job, n);
    if (!text)
        return refuse(r, n, key, "must be a single value");
    if (strcmp(key, "shell") == 0) {
        job->shell = must_have(arena_strdup(r->arena, text));
        job->payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL;
        return 0;
    }
    if (strcmp(key, "task") == 0) {
        task_input_task_of(job, r->arena)->name = must_have(arena_strdup(r->arena, text));
        return 0;
    }
    if (strcasecmp(text, "true") != 0)
        return refuse(r, n, key, "must be true or omitted");
    job->noop = must_have(arena_zalloc(r->arena, sizeof(*job->noop)));
    chronos__v1__noop__init(job->noop);
    job->payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_NOOP;
    return 0;
}

static bool is_payload(const char *key) {
    return strcmp(key, "command") == 0 || strcmp(key, "shell") == 0 || strcmp(key, "task") == 0 ||
           strcmp(key, "noop") == 0;
}

static bool is_input(const char *key) {
    return strcmp(key, "input") == 0 || strcmp(key, "input_json") == 0;
}

/* Reads the pair @p, whose key is "input" or "input_json", after the other keys of the job. */
static int read_input(const struct reader *r, Chronos__V1__JobSpec *job,
                      const yaml_node_pair_t *p) {
    const yaml_node_t *at = node(r, p->key), *n = node(r, p->value);
    const char *key = yaml_tree_text(at), *text = yaml_tree_text(n);
    struct errtext why;

    if (job->payload_case != CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK)
        return refuse(r, at, key, "requires the key task");
    if (strcmp(key, "input") == 0)
        return record(r, task_input_from_yaml(&r->tree, n, r->arena, &job->task->input));
    if (!text)
        return refuse(r, n, key,
                      "must be a string that contains JSON; for a YAML value, use input");
    job->task->input = task_input_parse(text, strlen(text), r->arena, &why);
    return job->task->input ? 0 : refuse(r, n, key, why.s);
}

/* Returns the remedy if @key is the name that an option or another system uses for a key of an
 * @owner, or NULL. */
static const char *foreign_key_remedy(const char *owner, const char *key) {
    static const struct {
        const char *owner, *keys, *remedy;
    } known[] = {
        {"step", "needs depends depends_on dependencies upstream", "use after"},
        {"step", "trigger_rule if condition", "use when, as in when: all_done"},
        {"step", "run script", "put the command in the step's job, as in job: {shell: ./dump}"},
        {"job", "time_limit", "use run_timeout"},
        {"job", "retries", "use retry"},
        {"job", "approval", "use approval in a step, in place of its job"},
        {"job", "cwd workdir dir directory", "use working_dir"},
        {"job", "environment", "use env"},
        {"job", "run script cmd", "use shell for a command line, or command for a list"},
        {"schedule", "schedule", "use cron"},
        {"schedule", "tasks jobs", "use steps"},
        {"schedule", "parameters inputs", "use params"},
        {"parameter", "enum options values", "use choices"},
    };

    for (size_t i = 0; i < ARRAY_LEN(known); i++)
        if (strcmp(owner, known[i].owner) == 0 && words_have(known[i].keys, ' ', key, strlen(key)))
            return known[i].remedy;
    return NULL;
}

/* Returns the one of @fields whose option of the CLI is called @key, or NULL. */
static const struct schedule_field *field_of_option(const struct schedule_field *fields,
                                                    size_t count, const char *key) {
    char name[64];

    (void) snprintf(name, sizeof(name), "%s", key);
    for (char *c = name; (c = strchr(c, '_'));)
        *c = '-';
    for (const struct schedule_field *f = fields; f < fields + count; f++)
        if (!f->submit_only && ((f->flag.name && strcmp(f->flag.name, name) == 0) ||
                                (f->schedule_flag && strcmp(f->schedule_flag, name) == 0)))
            return f;
    return NULL;
}

/* Rejects an unknown key of an @owner, and suggests one of @fields or of the NULL-terminated
 * @others. */
static int refuse_key(const struct reader *r, const yaml_node_t *at, const char *owner,
                      const struct schedule_field *fields, size_t count,
                      const char *const *others) {
    const char *key = yaml_tree_text(at), *names[128], *near;
    const char *remedy = foreign_key_remedy(owner, key);
    const struct schedule_field *own = field_of_option(fields, count, key);
    const struct schedule_field *of_job =
        words_have("schedule step", ' ', owner, strlen(owner))
            ? field_of_option(schedule_job_fields, schedule_job_fields_count, key)
            : NULL;
    struct errtext why;
    size_t n = 0;

    if (own || of_job) {
        if (own)
            errtext_set(&why, "unknown %s key; use %s", owner, own->key);
        else
            errtext_set(&why, "unknown %s key; use %s in the %s's job", owner, of_job->key, owner);
        return refuse(r, at, key, why.s);
    }
    if (remedy) {
        errtext_set(&why, "unknown %s key; %s", owner, remedy);
        return refuse(r, at, key, why.s);
    }
    for (; n < count; n++)
        names[n] = fields[n].key;
    while (*others)
        names[n++] = *others++;
    ASSERT(n <= ARRAY_LEN(names)); /* the tables are constant */
    near = args_suggest(key, names, n);
    errtext_set(&why, "unknown %s key%s%s%s", owner, near ? "; did you mean " : "",
                near ? near : "", near ? "?" : "");
    return refuse(r, at, key, why.s);
}

static bool is_job_key(const char *key) {
    return is_payload(key) || is_input(key) ||
           schedule_field_find(schedule_job_fields, schedule_job_fields_count, key);
}

/* Reads the pair @p of the job @mapping. A pair with the task's input is only stored in *@input. */
static int read_job_pair(const struct reader *r, Chronos__V1__JobSpec *job,
                         const yaml_node_t *mapping, const yaml_node_pair_t *p, bool of_step,
                         const yaml_node_pair_t **input) {
    static const char *const others[] = {"command", "shell", "task", "input", "noop", NULL};
    const yaml_node_t *at = node(r, p->key), *value = node(r, p->value);
    const char *key = yaml_tree_text(at);
    const struct schedule_field *f;

    if (!key)
        return refuse(r, at, "job", "a key must be a string");
    if (is_extension(key))
        return 0;
    if (yaml_tree_is_repeated(&r->tree, mapping, p, key))
        return refuse(r, at, key, "duplicate key; remove one");
    f = schedule_field_find(schedule_job_fields, schedule_job_fields_count, key);
    if (of_step && (strcmp(key, "after") == 0 || strcmp(key, "when") == 0))
        return refuse(r, at, key, "is a key of the step; move it out of the step's job");
    if (f && f->submit_only)
        return refuse(r, at, key, "is valid only for a single job, not for the job of a schedule");
    if (f && schedule_field_conflicts(f, job) && !yaml_tree_is_null(value))
        return refuse(r, at, key, ONE_PAYLOAD);
    if (f && read_field(r, f, &job->base, value) != 0)
        return 1;
    if (of_step && strcmp(key, "run_on") == 0 && job->run_on == CHRONOS__V1__RUN_ON__RUN_ON_EACH)
        return refuse(r, at, key,
                      "a step cannot run on each worker; define one step for each host, or "
                      "use a separate schedule");
    if (f)
        return 0;
    if (is_payload(key))
        return read_payload(r, job, key, at, value);
    if (!is_input(key))
        return refuse_key(r, at, "job", schedule_job_fields, schedule_job_fields_count, others);
    if (*input)
        return refuse(r, at, key, "specify only one of input and input_json");
    *input = p;
    return 0;
}

/* Reads the job of a schedule or, if @of_step, of a step. */
static int read_job(const struct reader *r, const yaml_node_t *n, bool of_step,
                    Chronos__V1__JobSpec **ret) {
    Chronos__V1__JobSpec *job = must_have(arena_zalloc(r->arena, sizeof(*job)));
    const yaml_node_pair_t *input = NULL;
    bool has_retry = false;
    int rc = 0;

    chronos__v1__job_spec__init(job);
    *ret = job;
    if (n->type != YAML_MAPPING_NODE)
        return refuse(r, n, "job", "must be a mapping; indent its keys below it");
    for (const yaml_node_pair_t *p = n->data.mapping.pairs.start;
         !r->errors->has_more && p < n->data.mapping.pairs.top; p++) {
        const char *key = yaml_tree_text(node(r, p->key));

        has_retry |= key && strcmp(key, "retry") == 0 && !yaml_tree_is_null(node(r, p->value));
        rc |= read_job_pair(r, job, n, p, of_step, &input);
    }
    if (has_retry)
        schedule_retry_settle(job);
    return rc == 0 && input ? read_input(r, job, input) : rc;
}

#define NOTHING_TO_RUN "has nothing to run; its job needs command, shell, image, task, http or noop"

static bool runs_something(const Chronos__V1__JobSpec *job) {
    return job && (job->payload_case != CHRONOS__V1__JOB_SPEC__PAYLOAD__NOT_SET || job->container);
}

/* Returns the value of @key in @mapping, or NULL if it is absent or null. */
static const yaml_node_t *value_of(const struct reader *r, const yaml_node_t *mapping,
                                   const char *key) {
    for (const yaml_node_pair_t *p = mapping->data.mapping.pairs.start;
         p < mapping->data.mapping.pairs.top; p++) {
        const char *name = yaml_tree_text(node(r, p->key));

        if (name && strcmp(name, key) == 0 && !yaml_tree_is_null(node(r, p->value)))
            return node(r, p->value);
    }
    return NULL;
}

static const char *place_of(const struct reader *r, const yaml_node_t *n) {
    return must_have(arena_printf(r->arena, "%.128s:%u", r->tree.name, yaml_tree_line(n)));
}

/* ---- steps ----------------------------------------------------------------------------------- */

/* Reads the key "approval" of a step, which also holds the name, queue and labels of its job. */
static int read_approval(const struct reader *r, const yaml_node_t *n, Chronos__V1__JobSpec **ret) {
    static const char *const others[] = {"name", "queue", "labels", NULL};
    const struct field_table *t = &schedule_approval_table;
    Chronos__V1__JobSpec *job = must_have(arena_zalloc(r->arena, sizeof(*job)));
    int rc = 0;

    chronos__v1__job_spec__init(job);
    job->payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_APPROVAL;
    job->approval = must_have(arena_zalloc(r->arena, sizeof(*job->approval)));
    chronos__v1__approval__init(job->approval);
    *ret = job;
    if (n->type != YAML_MAPPING_NODE)
        return refuse(r, n, "approval", "must be a mapping, such as {timeout: 3d} or {}");
    for (const yaml_node_pair_t *p = n->data.mapping.pairs.start;
         !r->errors->has_more && p < n->data.mapping.pairs.top; p++) {
        const yaml_node_t *at = node(r, p->key), *value = node(r, p->value);
        const char *key = yaml_tree_text(at);
        const struct schedule_field *f = key ? schedule_field_find(t->rows, t->count, key) : NULL;

        if (!key)
            rc |= refuse(r, at, "approval", "a key must be a string");
        else if (yaml_tree_is_repeated(&r->tree, n, p, key))
            rc |= refuse(r, at, key, "duplicate key; remove one");
        else if (f)
            rc |= read_field(r, f, &job->approval->base, value);
        else if (words_have("name queue labels", ' ', key, strlen(key)))
            rc |= read_field(r, schedule_field_of(key, /* job= */ true), &job->base, value);
        else if (!is_extension(key))
            rc |= refuse_key(r, at, "approval", t->rows, t->count, others);
    }
    for (char *c = job->approval->prompt; (c = strchr(c, '\n'));)
        *c = c[strspn(c, "\n")] ? ' ' : '\0'; /* a block of YAML becomes one line */
    return rc;
}

static int read_step_pair(const struct reader *r, Chronos__V1__Step *step,
                          const yaml_node_t *mapping, const yaml_node_pair_t *p) {
    static const char *const others[] = {"job", "approval", NULL};
    const yaml_node_t *at = node(r, p->key), *value = node(r, p->value);
    const char *key = yaml_tree_text(at);
    const struct schedule_field *f;

    if (!key)
        return refuse(r, at, "step", "a key must be a string");
    if (is_extension(key))
        return 0;
    if (yaml_tree_is_repeated(&r->tree, mapping, p, key))
        return refuse(r, at, key, "duplicate key; remove one");
    f = schedule_field_find(schedule_step_fields, schedule_step_fields_count, key);
    if (f)
        return read_field(r, f, &step->base, value);
    if (step->job && (strcmp(key, "job") == 0 || strcmp(key, "approval") == 0))
        return refuse(r, at, key, "a step has either a job or an approval; use two steps");
    if (strcmp(key, "approval") == 0)
        return read_approval(r, value, &step->job);
    if (strcmp(key, "job") == 0)
        return read_job(r, value, /* of_step= */ true, &step->job);
    if (is_job_key(key))
        return refuse(r, at, key, "is a key of a job; move it into the step's job");
    return refuse_key(r, at, "step", schedule_step_fields, schedule_step_fields_count, others);
}

static int read_step(const struct reader *r, const yaml_node_t *n, Chronos__V1__Step *step) {
    int rc = 0;

    if (n->type != YAML_MAPPING_NODE)
        return refuse(r, n, "steps", "each step must be a mapping, such as - name: dump");
    for (const yaml_node_pair_t *p = n->data.mapping.pairs.start;
         !r->errors->has_more && p < n->data.mapping.pairs.top; p++)
        rc |= read_step_pair(r, step, n, p);
    if (rc != 0)
        return rc;
    if (!step->name[0])
        return refuse(r, n, "name", "is required for each step");
    if (step->when != CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ALL_SUCCESS &&
        step->n_after == 0 && step->for_each[0] == '\0')
        return refuse(r, value_of(r, n, "when"), "when",
                      "requires after; name the steps to which the rule applies");
    if (step->run_if_cancelled &&
        step->when == CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ALL_SUCCESS)
        return refuse(r, value_of(r, n, "run_if_cancelled"), "run_if_cancelled",
                      "requires when: all_done or when: any_failed");
    return runs_something(step->job) ? 0 : refuse(r, n, step->name, NOTHING_TO_RUN);
}

/* Checks the dependencies of the steps, which were read from the list @n. */
static int check_graph(const struct reader *r, const Chronos__V1__ScheduleSpec *spec,
                       const yaml_node_t *n) {
    const yaml_node_t *step, *at;
    struct errtext why, what;
    size_t i;

    if (step_graph_check(spec->steps, spec->n_steps, &i, &why) == 0)
        return 0;
    step = node(r, n->data.sequence.items.start[i]);
    errtext_set(&what, "%.*s", (int) strcspn(why.s, ":"), why.s);
    at = value_of(r, step, what.s);
    errtext_set(&what, "step %.64s", spec->steps[i]->name);
    return refuse(r, at ? at : step, what.s, why.s);
}

static int read_steps(const struct reader *r, Chronos__V1__ScheduleSpec *spec,
                      const yaml_node_t *n) {
    int rc = 0;

    if (yaml_tree_is_null(n))
        return 0;
    if (n->type != YAML_SEQUENCE_NODE || n->data.sequence.items.start == n->data.sequence.items.top)
        return refuse(r, n, "steps", "must be a list of at least one step, such as - name: dump");
    spec->n_steps = (size_t) (n->data.sequence.items.top - n->data.sequence.items.start);
    spec->n_steps = MIN(spec->n_steps, (size_t) STEP_GRAPH_MAX + 1); /* enough to be rejected */
    spec->steps = must_have(arena_zalloc(r->arena, spec->n_steps * sizeof(*spec->steps)));
    for (size_t i = 0; !r->errors->has_more && i < spec->n_steps; i++) {
        spec->steps[i] = must_have(arena_zalloc(r->arena, sizeof(*spec->steps[i])));
        chronos__v1__step__init(spec->steps[i]);
        rc |= read_step(r, node(r, n->data.sequence.items.start[i]), spec->steps[i]);
    }
    return rc == 0 ? check_graph(r, spec, n) : rc;
}

/* Returns the place of each of the @count steps in the list @n. */
static const char **step_places(const struct reader *r, const yaml_node_t *n, size_t count) {
    const char **places = must_have(arena_zalloc(r->arena, count * sizeof(*places)));

    for (size_t i = 0; i < count; i++)
        places[i] = place_of(r, node(r, n->data.sequence.items.start[i]));
    return places;
}

/* ---- parameters ------------------------------------------------------------------------------ */

static int read_param(const struct reader *r, const yaml_node_t *n, Chronos__V1__Param *param) {
    static const char *const others[] = {NULL};
    const struct field_table *t = &schedule_param_table;
    int rc = 0;

    if (n->type != YAML_MAPPING_NODE)
        return refuse(r, n, "params", "each parameter must be a mapping, such as - name: DAY");
    for (const yaml_node_pair_t *p = n->data.mapping.pairs.start;
         !r->errors->has_more && p < n->data.mapping.pairs.top; p++) {
        const yaml_node_t *at = node(r, p->key);
        const char *key = yaml_tree_text(at);
        const struct schedule_field *f = key ? schedule_field_find(t->rows, t->count, key) : NULL;

        if (!key)
            rc |= refuse(r, at, "params", "a key must be a string");
        else if (yaml_tree_is_repeated(&r->tree, n, p, key))
            rc |= refuse(r, at, key, "duplicate key; remove one");
        else if (f)
            rc |= read_field(r, f, &param->base, node(r, p->value));
        else if (!is_extension(key))
            rc |= refuse_key(r, at, "parameter", t->rows, t->count, others);
    }
    /* YAML also has True and TRUE. */
    if (param->type == CHRONOS__V1__PARAM_TYPE__PARAM_TYPE_BOOLEAN)
        for (char *p = param->default_value; *p; p++)
            *p = (char) tolower((uint8_t) *p);
    return rc != 0 || param->name[0] ? rc : refuse(r, n, "name", "is required for each parameter");
}

static int read_params(const struct reader *r, Chronos__V1__ScheduleSpec *spec,
                       const yaml_node_t *n) {
    int rc = 0;

    if (yaml_tree_is_null(n))
        return 0;
    if (n->type != YAML_SEQUENCE_NODE)
        return refuse(r, n, "params", "must be a list, such as - {name: DAY, type: date}");
    spec->n_params = (size_t) (n->data.sequence.items.top - n->data.sequence.items.start);
    if (spec->n_params > SCHEMA_SCHEDULE_SPEC_PARAMS_ITEMS_MAX)
        return refuse(r, n, "params", "a schedule can declare at most 32 parameters");
    spec->params = must_have(arena_zalloc(r->arena, (spec->n_params + 1) * sizeof(*spec->params)));
    for (size_t i = 0; !r->errors->has_more && i < spec->n_params; i++) {
        spec->params[i] = must_have(arena_zalloc(r->arena, sizeof(*spec->params[i])));
        chronos__v1__param__init(spec->params[i]);
        rc |= read_param(r, node(r, n->data.sequence.items.start[i]), spec->params[i]);
    }
    return rc;
}

/* ---- schedules --------------------------------------------------------------------------------
 */

static int read_pause(const struct reader *r, const yaml_node_t *n, enum schedule_pause *ret) {
    const char *text = yaml_tree_text(n);

    if (yaml_tree_is_null(n))
        return 0;
    if (!text || (strcasecmp(text, "true") != 0 && strcasecmp(text, "false") != 0))
        return refuse(r, n, "paused", "must be true or false");
    *ret = strcasecmp(text, "true") == 0 ? SCHEDULE_PAUSE_ON : SCHEDULE_PAUSE_OFF;
    return 0;
}

static int read_pair(const struct reader *r, Chronos__V1__ScheduleSpec *spec,
                     const yaml_node_t *mapping, const yaml_node_pair_t *p,
                     enum schedule_pause *ret_pause) {
    static const char *const others[] = {"job", "steps", "params", "paused", NULL};
    const yaml_node_t *at = node(r, p->key), *value = node(r, p->value);
    const char *key = yaml_tree_text(at);
    const struct schedule_field *f;

    if (!key)
        return refuse(r, at, "schedule", "a key must be a string");
    if (is_extension(key))
        return 0;
    if (yaml_tree_is_repeated(&r->tree, mapping, p, key))
        return refuse(r, at, key, "duplicate key; remove one");
    f = schedule_field_find(schedule_fields, schedule_fields_count, key);
    if (f)
        return read_field(r, f, &spec->base, value);
    if (strcmp(key, "paused") == 0)
        return read_pause(r, value, ret_pause);
    if (strcmp(key, "job") == 0 && value_of(r, mapping, "steps"))
        return yaml_tree_is_null(value)
                   ? 0
                   : refuse(r, at, key, "cannot be combined with steps; make this job a step");
    if (strcmp(key, "job") == 0)
        return read_job(r, value, /* of_step= */ false, &spec->job);
    if (strcmp(key, "params") == 0)
        return read_params(r, spec, value);
    if (strcmp(key, "steps") == 0)
        return read_steps(r, spec, value);
    if (is_job_key(key))
        return refuse(r, at, key,
                      value_of(r, mapping, "steps")
                          ? "is a key of a job; move it into the job of each step, or share it "
                            "with a merge key, as in job: {<<: *defaults}"
                          : "is a key of a job; move it into the schedule's job");
    return refuse_key(r, at, "schedule", schedule_fields, schedule_fields_count, others);
}

/* The text of a key of @mapping, or NULL. */
static const char *text_of(const struct reader *r, const yaml_node_t *mapping, const char *key) {
    const yaml_node_t *value = value_of(r, mapping, key);

    return value ? yaml_tree_text(value) : NULL;
}

static int read_schedule(const struct reader *r, const yaml_node_t *n, struct schedule_list *l) {
    enum schedule_pause pause = SCHEDULE_PAUSE_UNSAID;
    Chronos__V1__ScheduleSpec *spec = must_have(arena_zalloc(r->arena, sizeof(*spec)));
    struct errtext why = {""};
    int rc = 0;

    if (n->type != YAML_MAPPING_NODE)
        return refuse(r, n, "schedules",
                      "each schedule must be a mapping, such as - name: nightly");
    chronos__v1__schedule_spec__init(spec);
    for (const yaml_node_pair_t *p = n->data.mapping.pairs.start;
         !r->errors->has_more && p < n->data.mapping.pairs.top; p++)
        rc |= read_pair(r, spec, n, p, &pause);
    if (rc != 0)
        return rc;
    if (!spec->name[0])
        rc |= refuse(r, n, "name", "is required");
    if (spec->n_cron == 0 && spec->n_after == 0)
        rc |= refuse(r, n, spec->name[0] ? spec->name : "the schedule",
                     "needs cron or after; use cron: \"@manual\" for a schedule that is only "
                     "triggered manually");
    if (spec->n_steps == 0 && !runs_something(spec->job))
        rc |= refuse(r, n, spec->name[0] ? spec->name : "the schedule", NOTHING_TO_RUN);
    if (rc != 0)
        return rc;
    if (schedule_days_settle(spec, text_of(r, n, "start"), text_of(r, n, "end"), &why) != 0)
        return refuse(r, n, spec->name, why.s);
    schedule_list_add(l, spec, place_of(r, n), pause, r->arena);
    if (spec->n_steps > 0)
        l->step_places[l->count - 1] = step_places(r, value_of(r, n, "steps"), spec->n_steps);
    return 0;
}

static int read_list(const struct reader *r, const yaml_node_t *n, struct schedule_list *ret) {
    size_t count;
    int rc = 0;

    if (n->type != YAML_SEQUENCE_NODE)
        return refuse(r, n, "schedules", "must be a list, such as - name: nightly");
    count = (size_t) (n->data.sequence.items.top - n->data.sequence.items.start);
    if (count > SCHEDULE_YAML_COUNT_MAX)
        return refuse(r, n, "schedules", "a file can contain at most 100,000 schedules");
    for (size_t i = 0; !r->errors->has_more && i < count; i++)
        rc |= read_schedule(r, node(r, n->data.sequence.items.start[i]), ret);
    return rc | record(r, schedule_list_check_names(ret, r->arena, r->tree.reterr));
}

bool schedule_yaml_is_source_name(const char *text) {
    return text[0] && text[strspn(text, SOURCE_NAME_CHARS)] == '\0';
}

static int read_source(const struct reader *r, const yaml_node_t *n, struct schedule_list *ret) {
    const char *name = yaml_tree_text(n);

    if (ret->source)
        return refuse(r, n, "source", "duplicate key; remove one");
    /* An empty value is probably an unset variable of a template, so it does not mean "absent". */
    if (!name || yaml_tree_is_null(n) || !schedule_yaml_is_source_name(name))
        return refuse(r, n, "source", "must be a name of [A-Za-z0-9._-], such as billing");
    ret->source = must_have(arena_strdup(r->arena, name));
    return 0;
}

static int read_edition(const struct reader *r, const yaml_node_t *n) {
    const char *text = yaml_tree_text(n);
    struct errtext why = {"must be one value; remove it"};

    return !text || edition_check(text, &why) != 0 ? refuse(r, n, "edition", why.s) : 0;
}

static int read_document(struct reader *r, struct schedule_list *ret) {
    const yaml_node_t *root = yaml_document_get_root_node(&r->tree.document), *list = NULL;
    int rc = 0;

    if (!root || (root->type == YAML_SCALAR_NODE && root->data.scalar.length == 0))
        return record(r, errtext_fail(r->tree.reterr, 1,
                                      "%.128s: the file is empty; it must start with `schedules:`",
                                      r->tree.name));
    if (root->type != YAML_MAPPING_NODE)
        return refuse(r, root, "the file", "must be a mapping with the key schedules");
    for (const yaml_node_pair_t *p = root->data.mapping.pairs.start;
         !r->errors->has_more && p < root->data.mapping.pairs.top; p++) {
        const yaml_node_t *at = node(r, p->key), *value = node(r, p->value);
        const char *key = yaml_tree_text(at) ? yaml_tree_text(at) : "a key";

        if (is_extension(key))
            continue;
        if (strcmp(key, "source") == 0)
            rc |= read_source(r, value, ret);
        else if (strcmp(key, "edition") == 0)
            rc |= read_edition(r, value);
        else if (strcmp(key, "schedules") != 0)
            rc |= refuse(r, at, key,
                         "unknown key; the top level allows only schedules, source and custom "
                         "keys that start with x-");
        else if (list)
            rc |= refuse(r, at, key, "duplicate key; remove one");
        else
            list = value;
    }
    if (list)
        return rc | read_list(r, list, ret);
    return rc != 0 ? rc : refuse(r, root, "schedules", "is missing");
}

int schedule_yaml_read_all(const char *name, const char *text, size_t len, struct arena *arena,
                           struct schedule_list *ret, struct schedule_errors *ret_errors) {
    struct reader r = {.arena = arena, .errors = ret_errors};
    struct schedule_list list = {0};
    struct errtext why = {""};
    int rc;

    ASSERT(text && ret);
    *ret_errors = (struct schedule_errors){0};
    rc = len > SCHEDULE_YAML_BYTES_MAX
             ? errtext_fail(&why, 1, "%.128s: the file is larger than 64MiB", name)
             : yaml_tree_load(&r.tree, name, text, len, /* plain= */ false, &why);
    must_do(rc);
    if (rc != 0)
        return add_error(ret_errors, why.s, arena);
    rc = read_document(&r, &list);
    yaml_tree_done(&r.tree);
    ASSERT((rc == 0) == (ret_errors->count == 0));
    if (rc == 0)
        *ret = list;
    return rc;
}

int schedule_yaml_read(const char *name, const char *text, size_t len, struct arena *arena,
                       struct schedule_list *ret, struct errtext *reterr) {
    struct schedule_errors errors;
    const int rc = schedule_yaml_read_all(name, text, len, arena, ret, &errors);

    return rc == 0 ? 0 : errtext_fail(reterr, rc, "%s", errors.items[0]);
}
