/* Generates JobSpecs by combining traits. A trait sets one field or a few related ones.
 *
 * The product's validation decides which combinations are legal: a trait that makes the
 * specification invalid is undone. A trait must therefore allocate new submessages instead of
 * changing existing ones. */
#include "sim/checkers/checker_model.h"

#include "lib/job/command_defaults.h"
#include "lib/job/job_payload.h"
#include "server/api/validate/validate_job.h"

#define UPSTREAM_MAX 3
#define UPSTREAM_WINDOW 12 /* the newest jobs, among which upstream jobs are chosen */

struct draft {
    Chronos__V1__JobSpec spec;
    struct world *world;
    struct rng *rng;
    enum sim_job_use use;
    size_t position;
    int64_t lease_ms;
    uint32_t level;
};

static int64_t between(struct draft *d, int64_t low, int64_t high) {
    return low + (int64_t) rng_below(d->rng, (uint64_t) (high - low + 1));
}

/* ---- what the state machine only stores ------------------------------------------------------ */

static void draw_payload(struct draft *d) {
    Chronos__V1__Command *command = sim_new(d->world, &chronos__v1__command__descriptor);

    if (rng_chance(d->rng, 500)) {
        d->spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL;
        d->spec.shell = sim_text(d->position % 2 ? "make report" : "cd /srv\nmake report");
        return;
    }
    command->argv = sim_alloc(d->world, 2 * sizeof(char *));
    command->argv[command->n_argv++] = sim_text("/usr/bin/backup");
    command->argv[command->n_argv++] = sim_text("--full");
    d->spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_COMMAND;
    d->spec.command = command;
}

/* At a lower level, the limit would be 5 minutes, which is longer than a world lasts. */
static void draw_unset_limit(struct draft *d) {
    if (d->level >= FSM_UNLIMITED_LEVEL && job_payload_is_process(&d->spec))
        d->spec.run_timeout_ms = 0;
}

static void set_task(struct draft *d, const char *name) {
    d->spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK;
    d->spec.task = sim_new(d->world, &chronos__v1__task__descriptor);
    d->spec.task->name = sim_text(name);
    /* The string is a word of the workers' error message, so it affects a schedule's cause. */
    d->spec.task->input = sim_text(d->world->o.seed % 2 ? "{\"a\":\"it\"}" : "{\"a\":1}");
    if (rng_chance(d->rng, 200)) { /* about the size from which it has a record of its own */
        size_t digits = rng_range(d->rng, 1020, 1030);

        d->spec.task->input = memset(sim_alloc(d->world, digits + 1), '7', digits);
        d->spec.task->input[digits] = '\0';
    }
}

static void draw_task(struct draft *d) {
    set_task(d, rng_chance(d->rng, 500) ? "add" : "send");
    if (rng_chance(d->rng, 400)) /* so that the cluster ends some attempts itself */
        d->spec.run_timeout_ms = d->spec.kill_grace_ms = 100;
}

/* Only tasks have children. The children themselves are drawn like steps, under other names. */
static void draw_task_of_run(struct draft *d) {
    if (strcmp(d->spec.name, "tick") == 0 || strcmp(d->spec.name, "step") == 0)
        set_task(d, "add");
}

/* No worker ever registers this name. */
static void draw_unknown_task(struct draft *d) {
    set_task(d, "unknown");
}

static void draw_environment(struct draft *d) {
    static const char *const directories[] = {"", "/srv", "~"};

    d->spec.env = sim_alloc(d->world, sizeof(void *));
    d->spec.env[0] = sim_new(d->world, &chronos__v1__job_spec__env_entry__descriptor);
    d->spec.env[0]->key = sim_text("MODE");
    d->spec.env[0]->value = sim_text("fast");
    d->spec.n_env = 1;
    d->spec.working_dir = SIM_PICK(d->rng, directories);
    d->spec.env_file = sim_text(rng_chance(d->rng, 500) ? "/etc/job.env" : "");
    d->spec.output_limit_bytes = rng_below(d->rng, 2) * 4096;
    d->spec.like_cron = rng_chance(d->rng, 100);
    d->spec.leave_running = rng_chance(d->rng, 100);
}

static void draw_ok_exit_codes(struct draft *d) {
    /* A script cannot have them, and the feature level may rise before the request arrives. */
    if (d->spec.payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL && strchr(d->spec.shell, '\n'))
        return;
    d->spec.ok_exit_codes = sim_alloc(d->world, sizeof(uint32_t));
    d->spec.ok_exit_codes[0] = 24; /* no simulated job fails with this code */
    d->spec.n_ok_exit_codes = 1;
}

static void draw_mail_to(struct draft *d) {
    d->spec.mail_to = sim_text(rng_chance(d->rng, 500) ? "root" : "ops@example.com,backup");
}

static void draw_labels(struct draft *d) {
    d->spec.labels = sim_alloc(d->world, sizeof(void *));
    d->spec.labels[0] = sim_new(d->world, &chronos__v1__job_spec__labels_entry__descriptor);
    d->spec.labels[0]->key = sim_text("team");
    d->spec.labels[0]->value = sim_text(rng_chance(d->rng, 500) ? "red" : "blue");
    d->spec.n_labels = 1;
}

/* ---- time ------------------------------------------------------------------------------------ */

static void draw_lost_after(struct draft *d) {
    d->spec.lost_after_ms = rng_chance(d->rng, 250) ? -1 : d->lease_ms / 2 * between(d, 1, 4);
}

/* Leaves some options of a task to its worker. */
static void draw_unset_options(struct draft *d) {
    const uint64_t bits = rng_below(d->rng, 64);

    if (!d->spec.inherits_options)
        return;
    d->spec.run_timeout_ms *= (int64_t) (bits & 1);
    d->spec.kill_grace_ms *= (int64_t) (bits >> 1 & 1);
    d->spec.max_attempts *= (uint32_t) (bits >> 2 & 1);
    d->spec.no_retry = (bits >> 3) == 0;
}

/* A max_attempts above 5 also raises the limit of interruptions. */
static void draw_many_attempts(struct draft *d) {
    d->spec.max_attempts = (uint32_t) between(d, 5, 7);
}

static void draw_retry(struct draft *d) {
    Chronos__V1__Retry *retry = sim_new(d->world, &chronos__v1__retry__descriptor);

    retry->times = (uint32_t) between(d, 0, 3);
    retry->delay_ms = between(d, 100, 1300);
    retry->factor_milli = rng_chance(d->rng, 500) ? (uint32_t) between(d, 1000, 3000) : 0;
    retry->max_delay_ms = 1500;
    retry->final_exit_codes = sim_alloc(d->world, 2 * sizeof(uint32_t));
    while (retry->n_final_exit_codes < 2 && rng_chance(d->rng, 400))
        retry->final_exit_codes[retry->n_final_exit_codes++] = sim_worker_exit_code(d->rng);
    d->spec.retry = retry;
}

static void draw_retry_jitter(struct draft *d) {
    draw_retry(d);
    d->spec.retry->jitter_milli = rng_chance(d->rng, 500) ? 1000 : (uint32_t) between(d, 1, 999);
}

static void draw_queue_timeout(struct draft *d) {
    d->spec.queue_timeout_ms = rng_chance(d->rng, 500) ? 4 * d->lease_ms : between(d, 1, 1000);
}

static void draw_total_timeout(struct draft *d) {
    d->spec.total_timeout_ms = rng_chance(d->rng, 500) ? 2 * d->lease_ms : between(d, 1, 2000);
}

static void draw_delay(struct draft *d) {
    d->spec.delay_ms = between(d, 1, d->lease_ms / 2);
}

static void draw_run_at(struct draft *d) {
    d->spec.run_at_ms = sim_now_ms(d->world) + between(d, -1000, 4000);
}

/* ---- queues and admission -------------------------------------------------------------------- */

static void draw_queue(struct draft *d) {
    d->spec.queue = sim_queue_draw(d->rng);
}

static void draw_limit_key(struct draft *d) {
    d->spec.limit_key = sim_text(rng_chance(d->rng, 500) ? "a" : "b");
}

static void draw_head_start(struct draft *d) {
    d->spec.head_start_ms = between(d, -1000, 3000);
}

static void draw_keep(struct draft *d) {
    d->spec.keep_ms = between(d, SCHEMA_JOB_SPEC_KEEP_MS_MIN, 2000);
}

static void draw_resubmission(struct draft *d) {
    d->spec.resubmission = sim_new(d->world, &chronos__v1__resubmission__descriptor);
    d->spec.resubmission->failures = (uint32_t) between(d, 1, 3);
    d->spec.resubmission->as_retry = rng_chance(d->rng, 700);
    d->spec.resubmission->error = sim_text(rng_chance(d->rng, 700) ? "OSError" : "");
}

static void draw_quiet(struct draft *d) {
    d->spec.quiet = true;
}

static void draw_unique(struct draft *d) {
    d->spec.unique = sim_new(d->world, &chronos__v1__unique__descriptor);
    d->spec.unique->key = sim_format(d->world, "u%d", (int) between(d, 0, 3));
    d->spec.unique->on_conflict = (Chronos__V1__UniqueConflict) between(d, 0, 1);
}

/* Returns true if the job may name @j, which can be NULL, as an upstream job. A single submit must
 * be accepted, so it cannot name a job that may be replaced. */
static bool may_depend_on(const struct draft *d, const struct jm_job *j) {
    return j && (d->use != SIM_JOB_SINGLE || j->spec.unique_hash == 0 ||
                 !(sim_has(d->world, SIM_REPLACE) || sim_has(d->world, SIM_CHILDREN)));
}

/* The upstream jobs are recent jobs of any origin, or earlier jobs of the same batch. */
static void draw_dependencies(struct draft *d) {
    const struct job_model *m = d->world->checker.model->jobs;
    size_t wanted = (size_t) between(d, 1, UPSTREAM_MAX);

    d->spec.after = sim_alloc(d->world, wanted * sizeof(char *));
    d->spec.when = (Chronos__V1__DependencyRule) MAX(between(d, -1, 2), 0);
    for (size_t i = 0; i < wanted; i++) {
        uint64_t seq = m->next_seq - (uint64_t) between(d, 1, UPSTREAM_WINDOW);
        char id[JOB_ID_BYTES_MAX];

        if (d->position > 0 && rng_chance(d->rng, 700))
            (void) snprintf(id, sizeof(id), "#%u", (unsigned) rng_below(d->rng, d->position));
        else if (may_depend_on(d, job_model_find(m, seq)))
            job_id_format(seq, id);
        else
            continue;
        d->spec.after[d->spec.n_after++] = sim_format(d->world, "%s", id);
    }
}

/* A task that starts at once, because one upstream job has failed, while the others are running. */
static void draw_failure_handler(struct draft *d) {
    const struct job_model *m = d->world->checker.model->jobs;
    bool has_failed = false;

    if (d->spec.payload_case != CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK)
        return;
    d->spec.after = sim_alloc(d->world, UPSTREAM_WINDOW * sizeof(char *));
    d->spec.n_after = 0;
    d->spec.when = CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ANY_FAILED;
    for (uint64_t seq = m->next_seq - 1; seq > 0 && m->next_seq - seq <= UPSTREAM_WINDOW; seq--) {
        const struct jm_job *j = job_model_find(m, seq);
        char id[JOB_ID_BYTES_MAX];

        if (!may_depend_on(d, j) || j->state == JM_STATE(COMPLETED) ||
            (j->state > JM_STATE(COMPLETED) && has_failed))
            continue;
        has_failed = has_failed || j->state > JM_STATE(COMPLETED);
        job_id_format(seq, id);
        d->spec.after[d->spec.n_after++] = sim_format(d->world, "%s", id);
    }
}

/* Names recent runs of workflows by any of their jobs, or occasionally a job that is not a step. */
static void draw_after_run(struct draft *d) {
    const struct job_model *m = d->world->checker.model->jobs;

    d->spec.after_run = sim_alloc(d->world, JM_AFTER_RUN_MAX * sizeof(char *));
    for (const struct jm_run *run = m->runs; run && d->spec.n_after_run < JM_AFTER_RUN_MAX;
         run = run->next) {
        char id[JOB_ID_BYTES_MAX];

        if (!rng_chance(d->rng, 500))
            continue;
        job_id_format(rng_chance(d->rng, 50) ? m->next_seq - 1
                                             : run->first + rng_below(d->rng, run->jobs),
                      id);
        d->spec.after_run[d->spec.n_after_run++] = sim_format(d->world, "%s", id);
        d->spec.when = (Chronos__V1__DependencyRule) between(d, 0, 2);
        if (rng_chance(d->rng, 700))
            return;
    }
}

/* ---- placement ------------------------------------------------------------------------------- */

/* Some of these match no worker, so the job waits forever. */
static void draw_require(struct draft *d) {
    static const char *const all[] = {
        "gpu=true", "gpu", "zone in (a,b)", "zone=c", "gpu!=true, zone!=a", "zone not in (a, c)"};

    d->spec.require = SIM_PICK(d->rng, all);
}

static void draw_host(struct draft *d) {
    static const char *const all[] = {"worker1", "worker2", "worker9"};

    d->spec.host = SIM_PICK(d->rng, all);
}

/* A schedule never stops creating runs, so a world could not settle if they waited in vain. */
static void draw_satisfiable(struct draft *d) {
    if (rng_chance(d->rng, 500))
        d->spec.require = sim_text("zone");
    else
        d->spec.host = sim_text("worker1");
}

static void draw_prefer(struct draft *d) {
    d->spec.prefer = sim_text(rng_chance(d->rng, 500) ? "gpu" : "zone=b");
}

static void draw_each(struct draft *d) {
    d->spec.run_on = CHRONOS__V1__RUN_ON__RUN_ON_EACH;
}

static void draw_user(struct draft *d) {
    static const char *const all[] = {"backup", "backup", "deploy", "root"};

    d->spec.user = SIM_PICK(d->rng, all);
}

static void draw_resources(struct draft *d) {
    d->spec.memory_bytes = rng_chance(d->rng, 600) ? 64UL << 20 : 0;
    d->spec.cpu_milli = rng_chance(d->rng, 400) ? 1500 : 0;
    d->spec.tasks = rng_chance(d->rng, 400) ? 100 : 0;
    d->spec.limits_optional = rng_chance(d->rng, 300);
}

/* Older workers lack the capability, so the job may wait forever. The first URL has the same limit
 * key as some other jobs. */
static void draw_http(struct draft *d) {
    static const char *const urls[] = {"http://A/hook", "https://example.com:8443?id=1"};
    Chronos__V1__Http *http = sim_new(d->world, &chronos__v1__http__descriptor);

    http->url = SIM_PICK(d->rng, urls);
    if (rng_chance(d->rng, 500)) {
        http->method = sim_text("PUT");
        http->body = sim_text("{}");
        http->poll_ms = 1000;
        http->ok_status = sim_alloc(d->world, sizeof(uint32_t));
        http->ok_status[http->n_ok_status++] = 200;
        http->headers = sim_alloc(d->world, sizeof(void *));
        http->headers[0] = sim_new(d->world, &chronos__v1__http__headers_entry__descriptor);
        http->headers[0]->key = sim_text("Accept");
        http->headers[http->n_headers++]->value = sim_text("text/csv");
    }
    http->send_inputs = !http->body[0] && rng_chance(d->rng, 500);
    http->no_result = rng_chance(d->rng, 100);
    http->require_result = !http->no_result && rng_chance(d->rng, 150);
    d->spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_HTTP;
    d->spec.http = http;
}

/* Only some workers enable containers, so the job may wait forever. */
static void draw_container(struct draft *d) {
    Chronos__V1__Container *c = sim_new(d->world, &chronos__v1__container__descriptor);

    c->image = sim_text(d->position % 2 ? "registry.example.com/report:3" : "example.com/report");
    c->pull = (Chronos__V1__ImagePull) between(d, 0, 2);
    c->no_network = rng_chance(d->rng, 500);
    c->mounts = sim_alloc(d->world, sizeof(char *));
    if (rng_chance(d->rng, 500))
        c->mounts[c->n_mounts++] = sim_text("/srv:/data:ro");
    d->spec.container = c;
    if (rng_chance(d->rng, 500))
        draw_payload(d);
    else
        d->spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD__NOT_SET;
}

/* ---- secrets --------------------------------------------------------------------------------- */

static void draw_secret_variable(struct draft *d) {
    d->spec.secrets = sim_alloc(d->world, sizeof(void *));
    d->spec.secrets[0] = sim_new(d->world, &chronos__v1__job_spec__secrets_entry__descriptor);
    d->spec.secrets[0]->key = sim_text("PASSWORD");
    d->spec.secrets[0]->value = SIM_PICK(d->rng, jm_secret_names);
    d->spec.n_secrets = 1;
}

static void draw_secret_request(struct draft *d) {
    Chronos__V1__Http *http;

    draw_http(d);
    http = d->spec.http;
    http->sign_with = SIM_PICK(d->rng, jm_secret_names);
    http->secret_headers = sim_alloc(d->world, sizeof(void *));
    http->secret_headers[0] =
        sim_new(d->world, &chronos__v1__http__secret_headers_entry__descriptor);
    http->secret_headers[0]->key = sim_text("Authorization");
    http->secret_headers[http->n_secret_headers++]->value = SIM_PICK(d->rng, jm_secret_names);
}

static void draw_secret_file(struct draft *d) {
    d->spec.secret_files = sim_alloc(d->world, sizeof(void *));
    d->spec.secret_files[0] =
        sim_new(d->world, &chronos__v1__job_spec__secret_files_entry__descriptor);
    d->spec.secret_files[0]->key = sim_text("KEY_FILE");
    d->spec.secret_files[0]->value = SIM_PICK(d->rng, jm_secret_names);
    d->spec.n_secret_files = 1;
}

/* ---- the table ------------------------------------------------------------------------------- */

#define SUBMITS (SIM_JOB_SINGLE | SIM_JOB_IN_BATCH)
#define RUNS (SIM_JOB_OF_SCHEDULE | SIM_JOB_OF_STEP)
#define NOT_BULK (SUBMITS | RUNS)
#define ANY_USE (NOT_BULK | SIM_JOB_IN_BULK)

static const struct {
    enum sim_feature feature;
    unsigned uses;     /* bits of enum sim_job_use */
    uint32_t permille; /* of those jobs */
    void (*draw)(struct draft *d);
} traits[] = {
    {SIM_ALWAYS, ANY_USE, 280, draw_lost_after},
    {SIM_ALWAYS, NOT_BULK, 700, draw_queue},
    {SIM_OPAQUE_FIELDS, NOT_BULK, 600, draw_payload},
    {SIM_TASKS, NOT_BULK, 500, draw_task},
    {SIM_CHILDREN, RUNS, 600, draw_task_of_run},
    {SIM_TASKS, SUBMITS, 20, draw_unknown_task},
    {SIM_ABILITIES, SUBMITS, 200, draw_http},
    {SIM_ABILITIES, RUNS, 100, draw_http},
    {SIM_OPAQUE_FIELDS, NOT_BULK, 300, draw_environment},
    {SIM_OPAQUE_FIELDS, NOT_BULK, 300, draw_labels},
    {SIM_OPAQUE_FIELDS, NOT_BULK, 300, draw_ok_exit_codes},
    {SIM_OPAQUE_FIELDS, NOT_BULK, 200, draw_mail_to},
    {SIM_REBOOTS, NOT_BULK, 200, draw_many_attempts},
    {SIM_TIMING, ANY_USE, 500, draw_retry},
    {SIM_TASKS, NOT_BULK, 700, draw_unset_options},
    {SIM_TIMING, ANY_USE, 100, draw_retry_jitter},
    {SIM_TIMING, ANY_USE, 110, draw_queue_timeout},
    {SIM_TIMING, ANY_USE, 120, draw_total_timeout},
    {SIM_TIMING, SUBMITS | SIM_JOB_IN_BULK, 150, draw_delay},
    {SIM_TIMING, SUBMITS, 120, draw_run_at},
    {SIM_QUEUE_LIMITS, NOT_BULK, 660, draw_limit_key},
    {SIM_QUEUE_LIMITS, NOT_BULK, 150, draw_head_start},
    {SIM_RETENTION, SUBMITS, 200, draw_keep},
    {SIM_TASKS, SUBMITS, 300, draw_resubmission},
    {SIM_TASKS, SUBMITS, 200, draw_quiet},
    {SIM_BATCHES, SIM_JOB_IN_BATCH, 600, draw_unique},
    {SIM_DEPENDENCIES, SUBMITS, 400, draw_dependencies},
    {SIM_DEPENDENCIES, SUBMITS, 250, draw_failure_handler},
    {SIM_DEPENDENCIES, SIM_JOB_IN_BATCH, 250, draw_after_run},
    {SIM_LABELS, SUBMITS, 100, draw_each},
    {SIM_LABELS, SIM_JOB_OF_SCHEDULE, 350, draw_each},
    {SIM_LABELS, SUBMITS, 200, draw_require},
    {SIM_LABELS, SUBMITS, 120, draw_host},
    {SIM_LABELS, RUNS, 300, draw_satisfiable},
    {SIM_LABELS, NOT_BULK, 120, draw_prefer},
    {SIM_ABILITIES, NOT_BULK, 150, draw_user},
    {SIM_ABILITIES, NOT_BULK, 150, draw_resources},
    {SIM_ABILITIES, SUBMITS, 150, draw_container},
    /* A single submit is always accepted. */
    {SIM_SECRETS, SIM_JOB_IN_BATCH | SIM_JOB_OF_SCHEDULE, 250, draw_secret_variable},
    {SIM_SECRETS, SIM_JOB_IN_BATCH | SIM_JOB_OF_SCHEDULE, 120, draw_secret_file},
    {SIM_SECRETS, SIM_JOB_OF_STEP, 80, draw_secret_variable},
    {SIM_SECRETS, SIM_JOB_IN_BATCH, 200, draw_secret_request},
    {SIM_OPAQUE_FIELDS, NOT_BULK, 200, draw_unset_limit},
};

/* Also fills in the defaults. */
static bool is_valid(struct sim_node *n, Chronos__V1__JobSpec *spec) {
    size_t bytes;

    if (sim_level(n) >= FSM_UNLIMITED_LEVEL)
        command_defaults_apply(spec, /* stored= */ NULL, /* keeps_stored= */ false);
    else
        command_defaults_revert(spec);
    return validate_job(spec, &n->world->arena, &bytes, NULL) == 0 &&
           validate_job_level(spec, sim_level(n), NULL) == 0;
}

Chronos__V1__JobSpec *sim_job_spec_draw(struct sim_node *n, struct rng *rng, enum sim_job_use use,
                                        const char *name, size_t position) {
    struct world *w = n->world;
    Chronos__V1__JobSpec *spec = sim_new(w, &chronos__v1__job_spec__descriptor);
    struct draft d = {.level = sim_level(n),
                      .world = w,
                      .rng = rng,
                      .use = use,
                      .position = position,
                      .lease_ms = (int64_t) (w->lease_ns / NS_PER_MS)};

    spec->payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_NOOP;
    spec->noop = sim_new(w, &chronos__v1__noop__descriptor);
    spec->name = sim_text(name);
    spec->run_timeout_ms = 2 * d.lease_ms + 1000; /* longer than any simulated attempt */
    spec->kill_grace_ms = 1000;
    spec->max_attempts = use == SIM_JOB_IN_BULK ? 1 : (uint32_t) between(&d, 1, 4);
    if (!is_valid(n, spec))
        sim_fail(w, "the validation rejects a job without any options");
    for (size_t i = 0; i < ARRAY_LEN(traits); i++) {
        if (!(traits[i].uses & use) || !sim_has(w, traits[i].feature) ||
            !rng_chance(rng, traits[i].permille))
            continue;
        d.spec = *spec;
        traits[i].draw(&d);
        if (is_valid(n, &d.spec))
            *spec = d.spec;
    }
    /* The node sets the scope after the validation. */
    if ((use & SUBMITS) && sim_has(w, SIM_ABILITIES) &&
        sim_level(n) >= SCHEMA_JOB_SPEC_AUTHOR_SCOPE_LEVEL &&
        spec->payload_case != CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK &&
        spec->payload_case != CHRONOS__V1__JOB_SPEC__PAYLOAD_HTTP && rng_chance(rng, 300)) {
        static const char *const scopes[] = {"*", "default", "team"};

        spec->author_scope = sim_text(scopes[rng_below(rng, ARRAY_LEN(scopes))]);
    }
    return spec;
}

Chronos__Internal__V1__SubmitJobItem *sim_job_item(struct world *w,
                                                   const Chronos__V1__JobSpec *spec) {
    Chronos__Internal__V1__SubmitJobItem *item =
        sim_new(w, &chronos__internal__v1__submit_job_item__descriptor);

    item->spec = sim_pack(w, &spec->base);
    item->max_attempts = spec->max_attempts;
    item->queue = spec->queue;
    item->on_each = spec->run_on == CHRONOS__V1__RUN_ON__RUN_ON_EACH;
    return item;
}
