#include "server/api/validate/validate_job.h"

#include "base/words.h"
#include "lib/codec/sparse.h"
#include "lib/job/container_rules.h"
#include "lib/job/http_job.h"
#include "lib/job/job_id.h"
#include "lib/job/job_payload.h"
#include "lib/job/require.h"
#include "lib/job/script.h"

#include <errno.h>
#include <string.h>

#define SHOWN_BYTES_MAX 64
#define PROGRAM_BYTES_MAX 4095 /* PATH_MAX without its NUL */
#define VARIABLE_CHARS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_"

static int bad(struct errtext *reterr, const char *field, const char *what) {
    errtext_set(reterr, "spec.%s: %s", field, what);
    return VALIDATE_BAD;
}

/* ---- the payload ----------------------------------------------------------------------------- */

static int check_program(const char *program, struct errtext *reterr) {
    if (program[0] == '\0')
        return bad(reterr, "command.argv[0]", "must name the program to run");
    for (const char *p = program; *p != '\0'; p++)
        if ((unsigned char) *p < 0x20 || *p == 0x7f)
            return bad(reterr, "command.argv[0]", "must not contain control characters");
    if (program[0] != '/' && strchr(program, '/'))
        return bad(reterr, "command.argv[0]",
                   "must be an absolute path or a name that is searched in PATH; the job runs in a "
                   "new directory on a worker, so write \"$PWD/script.sh\" for a local script");
    if (strlen(program) > PROGRAM_BYTES_MAX)
        return bad(reterr, "command.argv[0]", "must be at most 4,095 bytes");
    return 0;
}

static int check_shell(const Chronos__V1__JobSpec *s, struct errtext *reterr) {
    if (s->shell[strspn(s->shell, " \t\r\n")] == '\0')
        return bad(reterr, "shell", "must not be empty");
    /* The other rules spare a stored text, which has no mark and keeps its meaning. */
    if (!s->is_script)
        return 0;
    if (!script_has_several_lines(s->shell))
        return bad(reterr, "shell",
                   "is only a #! line, so it would run nothing; put the commands on the following "
                   "lines, and in YAML write \"shell: |\" to keep the line breaks");
    if (script_has_windows_line_ends(s->shell))
        return bad(reterr, "shell",
                   "has Windows line endings (CR LF), which a shell would read as a part of each "
                   "command; save the script with LF");
    /* With "set -e", the exit code does not show whether the script has reached its end. */
    if (s->n_ok_exit_codes > 0 && !script_has_interpreter(s->shell))
        return bad(
            reterr, "ok_exit_codes",
            "would complete a script that has stopped early; accept the code at its command "
            "instead, as in \"COMMAND || [ $? = 24 ]\", or, if only the last command returns it, "
            "start the script with \"#!/bin/sh -e\"");
    if (script_command_line(s->shell, NULL) > SCHEMA_COMMAND_ARGV_BYTES_MAX)
        return bad(reterr, "shell",
                   "is too long for a script; install it as a file on the workers, and run that");
    return 0;
}

/* Rejects the settings of a process with the message @no_process. */
static int check_no_process(const Chronos__V1__JobSpec *s, const char *no_process,
                            struct errtext *reterr) {
    const struct {
        bool set;
        const char *field;
    } of_process[] = {
        {s->n_secrets > 0, "secrets"},
        {s->n_secret_files > 0, "secret_files"},
        {s->n_env > 0, "env"},
        {s->env_file[0] != '\0', "env_file"},
        {s->user[0] != '\0', "user"},
        {s->working_dir[0] != '\0', "working_dir"},
        {s->like_cron, "like_cron"},
        {s->leave_running, "leave_running"},
        {s->n_ok_exit_codes > 0, "ok_exit_codes"},
        {s->mail_to[0] != '\0', "mail_to"},
        {s->memory_bytes != 0, "memory_bytes"},
        {s->cpu_milli != 0, "cpu_milli"},
        {s->tasks != 0, "tasks"},
    };

    for (size_t i = 0; i < ARRAY_LEN(of_process); i++)
        if (of_process[i].set)
            return bad(reterr, of_process[i].field, no_process);
    return 0;
}

static int check_http(const Chronos__V1__JobSpec *s, struct errtext *reterr) {
    struct errtext why;

    if (http_job_check(s->http, &why) == 0)
        return check_no_process(s, "cannot be set for an HTTP job, which starts no process",
                                reterr);
    errtext_set(reterr, "spec.http.%.400s", why.s);
    return VALIDATE_BAD;
}

/* A task is a function call in an application, so the settings of a process or a host cannot take
 * effect. */
static int check_task(const Chronos__V1__JobSpec *s, struct errtext *reterr) {
    if (check_no_process(s, "cannot be set for a task, which runs inside an application", reterr))
        return VALIDATE_BAD;
    if (s->host[0] != '\0' || s->run_on == CHRONOS__V1__RUN_ON__RUN_ON_EACH)
        return bad(reterr, s->host[0] != '\0' ? "host" : "run_on",
                   "cannot be set for a task, because application workers have no lasting ids; "
                   "use a queue or require");
    return 0;
}

/* A container's command is not checked, because its words may be arguments of the image's
 * ENTRYPOINT. */
static int check_container(const Chronos__V1__JobSpec *s, struct errtext *reterr) {
    const char *problem = container_image_problem(slice_of_text(s->container->image));
    struct container_mount mount;

    if (problem)
        return bad(reterr, "container.image", problem);
    for (size_t i = 0; i < s->container->n_mounts; i++) {
        problem = container_mount_parse(slice_of_text(s->container->mounts[i]), &mount);
        if (problem) {
            errtext_set(reterr, "spec.container.mounts[%zu]: %s", i, problem);
            return VALIDATE_BAD;
        }
    }
    if (s->like_cron || s->leave_running || s->mail_to[0])
        return bad(reterr,
                   s->like_cron       ? "like_cron"
                   : s->leave_running ? "leave_running"
                                      : "mail_to",
                   "cannot be combined with a container image");
    if (s->working_dir[0] == '~')
        return bad(reterr, "working_dir", "must be an absolute path in the container");
    if (s->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL)
        return check_shell(s, reterr);
    if (s->payload_case != CHRONOS__V1__JOB_SPEC__PAYLOAD_COMMAND &&
        s->payload_case != CHRONOS__V1__JOB_SPEC__PAYLOAD__NOT_SET)
        return bad(reterr, "container.image", "can be combined only with command or shell");
    return 0;
}

/* Returns true if @s has no setting of a run. A job that runs nothing would ignore it. */
static bool is_bare(const Chronos__V1__JobSpec *s) {
    Chronos__V1__JobSpec rest = *s;

    rest.name = rest.queue = NULL;
    rest.n_labels = 0;
    rest.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD__NOT_SET;
    rest.run_timeout_ms *= rest.run_timeout_ms != SCHEMA_JOB_SPEC_RUN_TIMEOUT_MS_DEFAULT;
    rest.kill_grace_ms *= rest.kill_grace_ms != SCHEMA_JOB_SPEC_KILL_GRACE_MS_DEFAULT;
    rest.max_attempts *= rest.max_attempts != SCHEMA_JOB_SPEC_MAX_ATTEMPTS_DEFAULT;
    rest.output_limit_bytes *=
        rest.output_limit_bytes != SCHEMA_JOB_SPEC_OUTPUT_LIMIT_BYTES_DEFAULT;
    return chronos__v1__job_spec__get_packed_size(&rest) == 0;
}

static int check_batch(const Chronos__V1__JobSpec *s, struct errtext *reterr) {
    if (is_bare(s))
        return 0;
    return bad(reterr, "batch",
               "a batch can have only a name, a queue and labels; set the other fields on its "
               "members");
}

static int check_approval(const Chronos__V1__JobSpec *s, bool is_step, struct errtext *reterr) {
    if (!is_step)
        return bad(reterr, "approval", "can be set only in a step of a workflow");
    if (is_bare(s))
        return 0;
    return bad(
        reterr, "approval",
        "an approval step runs nothing, so its job can have only a name, a queue and labels");
}

static int check_member(const Chronos__V1__JobSpec *s, struct errtext *reterr) {
    const char *other = s->unique            ? "unique"
                        : s->run_on != 0     ? "run_on"
                        : s->n_after > 0     ? "after"
                        : s->n_after_run > 0 ? "after_run"
                                             : NULL;
    uint64_t seq;

    if (s->in_batch[0] == '\0')
        return 0;
    if (job_id_parse(s->in_batch, &seq) != 0)
        return bad(reterr, "in_batch",
                   "must be the id of a batch, such as j1h; to start a job later, use --delay");
    return other ? bad(reterr, other, "cannot be set for a member of a batch") : 0;
}

static int check_payload(const Chronos__V1__JobSpec *s, bool is_step, struct errtext *reterr) {
    if ((s->resubmission || s->quiet) && s->payload_case != CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK)
        return bad(reterr, s->quiet ? "quiet" : "resubmission", "can be set only for a task");
    if (s->container)
        return check_container(s, reterr);
    switch (s->payload_case) {
    case CHRONOS__V1__JOB_SPEC__PAYLOAD_COMMAND:
        return check_program(s->command->argv[0], reterr);
    case CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL:
        return check_shell(s, reterr);
    case CHRONOS__V1__JOB_SPEC__PAYLOAD_NOOP:
        return 0;
    case CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK:
        return check_task(s, reterr);
    case CHRONOS__V1__JOB_SPEC__PAYLOAD_HTTP:
        return check_http(s, reterr);
    case CHRONOS__V1__JOB_SPEC__PAYLOAD_BATCH:
        return check_batch(s, reterr);
    case CHRONOS__V1__JOB_SPEC__PAYLOAD_APPROVAL:
        return check_approval(s, is_step, reterr);
    case CHRONOS__V1__JOB_SPEC__PAYLOAD__NOT_SET:
    case _CHRONOS__V1__JOB_SPEC__PAYLOAD__CASE_IS_INT_SIZE:
        break;
    }
    return bad(reterr, "payload", "set one of command, shell, task, http, noop");
}

/* ---- the process ----------------------------------------------------------------------------- */

/* Returns the problem with an environment variable, or NULL. */
static const char *variable_problem(const char *name, const char *value) {
    if ((name[0] >= '0' && name[0] <= '9') || name[strspn(name, VARIABLE_CHARS)] != '\0')
        return "the name must be [A-Za-z_][A-Za-z0-9_]*";
    if (strncmp(name, "CHRONOS_", 8) == 0)
        return "names that begin with CHRONOS_ are reserved";
    if (strlen(name) + 1 + strlen(value) > SCHEMA_COMMAND_ARGV_BYTES_MAX)
        return "name and value must be at most 131,070 bytes";
    return NULL;
}

static int check_env(const Chronos__V1__JobSpec *s, struct errtext *reterr) {
    for (size_t i = 0; i < s->n_env; i++) {
        const char *problem = variable_problem(s->env[i]->key, s->env[i]->value);
        char shown[SHOWN_BYTES_MAX + 1];

        if (!problem)
            continue;
        (void) words_plain(s->env[i]->key, shown, sizeof(shown));
        errtext_set(reterr, "spec.env[\"%s\"]: %s", shown, problem);
        return VALIDATE_BAD;
    }
    return 0;
}

/* Checks one entry of secrets or secret_files. @taken is true if another field sets its variable.
 */
static int check_secret(const char *field, const char *variable, const char *name, bool taken,
                        struct errtext *reterr) {
    const char *problem = variable_problem(variable, "");
    char shown[SHOWN_BYTES_MAX + 1];

    /* The name is not shown, because it may be a value that was passed by mistake. */
    if (!problem && (name[0] == '\0' || name[strspn(name, VARIABLE_CHARS ".-")] != '\0'))
        problem = "must be the name of a secret, made of A-Z a-z 0-9 . _ -, and not its value";
    if (!problem && taken)
        problem = "a variable can appear in only one of env, secrets and secret_files";
    if (!problem)
        return 0;
    errtext_set(reterr, "spec.%s[\"%s\"]: %s", field, words_plain(variable, shown, sizeof(shown)),
                problem);
    return VALIDATE_BAD;
}

static int check_secrets(const Chronos__V1__JobSpec *s, struct errtext *reterr) {
    int r = 0;

    for (size_t i = 0; r == 0 && i < s->n_secrets; i++)
        r = check_secret("secrets", s->secrets[i]->key, s->secrets[i]->value,
                         job_payload_env(s, s->secrets[i]->key, NULL), reterr);
    for (size_t i = 0; r == 0 && i < s->n_secret_files; i++) {
        const char *variable = s->secret_files[i]->key;
        bool taken = job_payload_env(s, variable, NULL);

        for (size_t k = 0; k < s->n_secrets; k++)
            taken = taken || strcmp(s->secrets[k]->key, variable) == 0;
        r = check_secret("secret_files", variable, s->secret_files[i]->value, taken, reterr);
    }
    return r;
}

static int check_process(const Chronos__V1__JobSpec *s, struct errtext *reterr) {
    const char *dir = s->working_dir;

    if (dir[0] != '\0' && dir[0] != '/' && !(dir[0] == '~' && (dir[1] == '\0' || dir[1] == '/')))
        return bad(reterr, "working_dir", "must be an absolute path, or ~ for the home directory");
    if (s->env_file[0] != '\0' && s->env_file[0] != '/')
        return bad(reterr, "env_file", "must be an absolute path");
    if (s->user[0] == '-')
        return bad(reterr, "user", "must not start with a hyphen");
    if (s->limits_optional && s->memory_bytes == 0 && s->cpu_milli == 0 && s->tasks == 0)
        return bad(reterr, "limits_optional", "requires memory_bytes, cpu_milli or tasks");
    if (s->leave_running && (s->memory_bytes != 0 || s->cpu_milli != 0 || s->tasks != 0))
        return bad(reterr, "leave_running",
                   "cannot be combined with memory_bytes, cpu_milli or tasks, because the job's "
                   "cgroup is removed when it finishes; set --leave-running=false");
    return check_env(s, reterr);
}

/* ---- placement and timing -------------------------------------------------------------------- */

static int check_selector(const char *field, const char *text, struct errtext *reterr) {
    struct require_reader r = {.s = text};
    struct require_term t;
    struct errtext why;
    int rc;

    while ((rc = require_next(&r, &t, &why)) == 0)
        ;
    if (rc > 0)
        return 0;
    errtext_set(reterr, "spec.%s: %.300s", field, why.s);
    return VALIDATE_BAD;
}

static int check_placement(const Chronos__V1__JobSpec *s, struct errtext *reterr) {
    if (s->run_on == CHRONOS__V1__RUN_ON__RUN_ON_EACH && (s->host[0] || s->unique))
        return bad(reterr, s->host[0] ? "host" : "unique", "cannot be combined with RUN_ON_EACH");
    if (check_selector("require", s->require, reterr) != 0)
        return VALIDATE_BAD;
    return check_selector("prefer", s->prefer, reterr);
}

size_t validate_job_place(const char *text) {
    size_t n = 0;

    if (text[0] != '#' || text[1] == '\0' || strlen(text) > 9)
        return VALIDATE_NO_PLACE;
    for (const char *p = text + 1; *p; p++) {
        if (*p < '0' || *p > '9')
            return VALIDATE_NO_PLACE;
        n = n * 10 + (size_t) (*p - '0');
    }
    return n;
}

static int check_after(const Chronos__V1__JobSpec *s, struct errtext *reterr) {
    uint64_t seq;

    if (s->when != 0 && s->n_after + s->n_after_run == 0)
        return bad(reterr, "when", "requires after, the list of upstream jobs, or after_run");
    for (size_t i = 0; i < s->n_after_run; i++)
        if (job_id_parse(s->after_run[i], &seq) != 0)
            return bad(
                reterr, "after_run",
                "must contain the ids of runs, such as j1h; \"chronos workflow list\" shows them");
    for (size_t i = 0; i < s->n_after; i++) {
        if (job_id_parse(s->after[i], &seq) == 0 ||
            validate_job_place(s->after[i]) != VALIDATE_NO_PLACE)
            continue;
        errtext_set(reterr,
                    "spec.after[%zu]: must be a job id such as j1h, or a reference such as \"#0\" "
                    "for the first job of the same call",
                    i);
        return VALIDATE_BAD;
    }
    return 0;
}

static int check_conflict_rule(const Chronos__V1__JobSpec *s, struct errtext *reterr) {
    const Chronos__V1__UniqueConflict rule = s->unique ? s->unique->on_conflict : 0;
    const bool replaces = rule == CHRONOS__V1__UNIQUE_CONFLICT__UNIQUE_CONFLICT_REPLACE;
    const bool waits = rule == CHRONOS__V1__UNIQUE_CONFLICT__UNIQUE_CONFLICT_WAIT;

    if ((replaces || waits) && s->n_after + s->n_after_run > 0)
        return bad(reterr, s->n_after > 0 ? "after" : "after_run",
                   waits ? "cannot be combined with the unique conflict rule \"wait\""
                         : "cannot be combined with the unique conflict rule \"replace\"");
    if (s->max_delay_ms != 0 && (!replaces || s->delay_ms == 0))
        return bad(reterr, "max_delay_ms",
                   "requires delay_ms and the unique conflict rule \"replace\"");
    if (s->max_delay_ms != 0 && s->max_delay_ms < s->delay_ms)
        return bad(reterr, "max_delay_ms", "must not be less than delay_ms");
    return 0;
}

static int check_timing(const Chronos__V1__JobSpec *s, struct errtext *reterr) {
    if (s->run_at_ms != 0 && s->delay_ms != 0)
        return bad(reterr, "delay_ms", "cannot be combined with run_at_ms");
    if (s->retry && s->retry->max_delay_ms != 0 && s->retry->max_delay_ms < s->retry->delay_ms)
        return bad(reterr, "retry.max_delay_ms", "must not be less than delay_ms");
    return check_after(s, reterr);
}

/* ---- the whole specification ----------------------------------------------------------------- */

/* Checks everything but the size. */
static int validate(Chronos__V1__JobSpec *spec, bool is_step, struct arena *arena,
                    struct errtext *reterr) {
    const bool is_unlimited = spec && job_payload_is_process(spec) && spec->run_timeout_ms == 0;
    int64_t run_timeout_ms, kill_grace_ms;
    uint32_t max_attempts;

    ASSERT(arena);
    if (!spec) {
        errtext_set(reterr, "spec: is missing");
        return VALIDATE_BAD;
    }
    run_timeout_ms = spec->run_timeout_ms;
    kill_grace_ms = spec->kill_grace_ms;
    max_attempts = spec->max_attempts;
    if (field_rules_check(&rules_job_spec, &spec->base, "spec.", reterr) != 0 ||
        check_payload(spec, is_step, reterr) != 0 || check_process(spec, reterr) != 0 ||
        check_secrets(spec, reterr) != 0 || check_placement(spec, reterr) != 0 ||
        check_timing(spec, reterr) != 0 || check_conflict_rule(spec, reterr) != 0 ||
        check_member(spec, reterr) != 0)
        return VALIDATE_BAD;
    spec->author_scope = (char *) (uintptr_t) ""; /* a copy of a job has its own author */
    if (is_unlimited)                             /* the schema's default is that of other jobs */
        spec->run_timeout_ms = 0;
    if (spec->inherits_options) { /* the defaults yield to the options of the task */
        spec->run_timeout_ms = run_timeout_ms;
        spec->kill_grace_ms = kill_grace_ms;
        spec->max_attempts = max_attempts;
    }
    if (spec->container) /* it is stored as pulls_latest */
        spec->container->pull_is_explicit = false;
    return field_rules_sort_maps(&rules_job_spec, &spec->base, arena) < 0 ? -ENOMEM : 0;
}

static int check_size(const Chronos__V1__JobSpec *spec, size_t *ret_bytes, struct errtext *reterr) {
    const size_t bytes = sparse_size(&spec->base);

    if (bytes > SCHEMA_JOB_SPEC_BYTES_MAX) {
        errtext_set(reterr, "spec: must be at most %d bytes when encoded, but is %zu",
                    SCHEMA_JOB_SPEC_BYTES_MAX, bytes);
        return VALIDATE_BAD;
    }
    *ret_bytes = bytes;
    return 0;
}

int validate_job(Chronos__V1__JobSpec *spec, struct arena *arena, size_t *ret_bytes,
                 struct errtext *reterr) {
    const int r = validate(spec, /* is_step= */ false, arena, reterr);

    return r != 0 ? r : check_size(spec, ret_bytes, reterr);
}

int validate_and_pack_job(Chronos__V1__JobSpec *spec, struct arena *arena, struct slice *ret,
                          struct errtext *reterr) {
    int r = validate(spec, /* is_step= */ false, arena, reterr);
    uint8_t small[1024], *packed;
    const uint8_t *end;

    if (r != 0)
        return r;
    end = sparse_try_pack(&spec->base, small, sizeof(small));
    if (end) {
        ret->len = (size_t) (end - small);
        ret->data = arena_memdup(arena, small, ret->len);
        return 0;
    }
    r = check_size(spec, &ret->len, reterr);
    ret->data = packed = r == 0 ? arena_alloc(arena, ret->len) : NULL;
    if (packed)
        (void) sparse_pack(&spec->base, packed);
    return r;
}

int validate_job_of_step(Chronos__V1__JobSpec *spec, struct arena *arena, size_t *ret_bytes,
                         struct errtext *reterr) {
    const int r = validate(spec, /* is_step= */ true, arena, reterr);

    return r != 0 ? r : check_size(spec, ret_bytes, reterr);
}

int validate_job_level(const Chronos__V1__JobSpec *spec, uint32_t level, struct errtext *reterr) {
    struct errtext path;

    return field_rules_find_newer(&rules_job_spec, &spec->base, level, &path)
               ? bad(reterr, path.s, "is " VALIDATE_TOO_NEW)
               : 0;
}

bool validate_job_has_secret(const Chronos__V1__JobSpec *job, const char *name) {
    for (size_t i = 0; i < job->n_secrets; i++)
        if (strcmp(job->secrets[i]->key, name) == 0)
            return true;
    for (size_t i = 0; i < job->n_secret_files; i++)
        if (strcmp(job->secret_files[i]->key, name) == 0)
            return true;
    return false;
}
