/* Decides which schedules a deployment may change, which it deletes, and which it leaves behind
 * (ADR-0097, ADR-0160). No decision depends on a number of schedules. See plan.h. */
#include "server/api/deployments/plan.h"

#include "lib/cron/civil.h"
#include "lib/job/command_defaults.h"
#include "lib/job/container_rules.h"
#include "lib/job/job_payload.h"
#include "lib/schedule/covered.h"
#include "lib/schedule/spec_diff.h"
#include "server/api/access/access.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <xxhash.h>

/* ---- facts ----------------------------------------------------------------------------------- */

/* A fact is a counter with a kind and a key. NAME is the name of a source. */
enum fact {
    OWN = 1,       /* NAME: paths with this source */
    DIRECTORIES,   /* NAME: directories among them */
    PIPES,         /* NAME: pipes among them */
    PASSED,        /* NAME:BASE: single files with this base name */
    UNREAD,        /* source: its file exists outside the paths */
    DEFINED,       /* NAME, or an app: its existing schedules that are defined */
    DEFINED_FILE,  /* source, or a program: the same */
    DEFINED_BASES, /* NAME:BASE: the different sources with this base name among them */
    PREVIOUS,      /* NAME: schedules that are taken from this other source */
    NEW_ALIKE,     /* work_hashes.alike: the new schedules that have it and will run */
    DEFINED_QUEUE, /* of note_team(): the defined existing schedules in this queue */
    KEPT_QUEUE,    /* the same, whose definitions keep that queue */
    DEFINED_TEAM,  /* the same, in the queues of this team */
    DEFINED_BY,    /* the same, which this caller has last changed */
};

#define FACT_KEY_BYTES (2 * SCHEMA_SCHEDULE_SPEC_SOURCE_BYTES_MAX + 3)

/* Returns the key of a fact. @text is a source if the kind is about a part of one. */
static struct slice fact_key(const struct plan *p, enum fact kind, const char *text,
                             char out[FACT_KEY_BYTES]) {
    const bool has_base = kind == PASSED || kind == DEFINED_BASES;
    const bool is_whole = kind == UNREAD || kind == DEFINED_FILE || kind >= NEW_ALIKE ||
                          p->deployment->kind == OWNER_KIND(APP);

    (void) snprintf(out, FACT_KEY_BYTES, "%c%.*s:%s", kind,
                    (int) (is_whole ? strlen(text) : schedule_source_name_length(text)), text,
                    has_base ? source_base_name(text) : "");
    return slice_of_text(out);
}

static size_t fact(const struct plan *p, enum fact kind, const char *text) {
    const size_t *count =
        bytesmap_get(&p->facts, fact_key(p, kind, text, (char[FACT_KEY_BYTES]){0}));

    return count ? *count : 0;
}

/* Increments a fact. Returns true if it is new. */
static bool note(struct plan *p, enum fact kind, const char *text) {
    char key[FACT_KEY_BYTES];
    size_t *count = bytesmap_get(&p->facts, fact_key(p, kind, text, key));

    if (!count) {
        count = plan_have(p, arena_zalloc(&p->arena, sizeof(*count)));
        if (!count ||
            !plan_check(p, bytesmap_put(&p->facts, slice_of_text(plan_text(p, "%s", key)), count)))
            return false;
    }
    return ++*count == 1;
}

/* Returns the key of the team whose scope has the queue of @stored. */
static const char *team_of(struct plan *p, const struct plan_stored *stored) {
    return plan_text(
        p, "%" PRIx64,
        fsm_queue_holder(replica_fsm(p->api->replica), slice_of_text(stored->rec->queue)));
}

/* Notes that the deployment defines @stored. Finding a team reads all tokens, so it is done once
 * for each queue. */
static void note_team(struct plan *p, const struct plan_stored *stored) {
    (void) note(p, DEFINED_BY, stored->rec->updated_by);
    if (note(p, DEFINED_QUEUE, stored->rec->queue))
        (void) note(p, DEFINED_TEAM, team_of(p, stored));
}

/* Returns the source of the schedules of @path, if it is a single file. */
static const char *source_of_path(struct plan *p, const Chronos__V1__DeploymentPath *path) {
    return plan_text(p, "%s:%s", path->source, path->file);
}

void plan_owner_start(struct plan *p) {
    const Chronos__V1__Deployment *d = p->deployment;

    for (size_t i = 0; d->kind == OWNER_KIND(FILE) && i < d->n_paths; i++) {
        const char *source = source_of_path(p, d->paths[i]);

        if (!source_has_name(source))
            continue; /* its definitions are rejected */
        (void) note(p, OWN, source);
        (void) note(p,
                    d->paths[i]->file[0]        ? PASSED
                    : d->paths[i]->is_directory ? DIRECTORIES
                                                : PIPES,
                    source);
    }
    for (size_t i = 0; i < d->n_unread_sources; i++)
        (void) note(p, UNREAD, d->unread_sources[i]);
}

/* ---- definitions ----------------------------------------------------------------------------- */

/* Returns the task of @job without the prefix "APP:". */
static const char *plain_task(const struct plan *p, const Chronos__V1__JobSpec *job) {
    const size_t len = strlen(p->deployment->app);
    const char *name = job->task->name;

    return strncmp(name, p->deployment->app, len) == 0 && name[len] == ':' ? name + len + 1 : name;
}

static bool is_task(const Chronos__V1__JobSpec *job) {
    return job && job->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK;
}

/* Returns true if the jobs of @a and @b run the same tasks, commands and URLs. */
static bool has_same_work(const struct plan *p, const Chronos__V1__ScheduleSpec *a,
                          const Chronos__V1__ScheduleSpec *b) {
    for (size_t i = 0;; i++) {
        const Chronos__V1__JobSpec *x = schedule_spec_job(a, i), *y = schedule_spec_job(b, i);

        if (!x || !y)
            return x == y;
        if (is_task(x) && is_task(y) ? strcmp(plain_task(p, x), plain_task(p, y)) != 0
                                     : !spec_diff_same_payload(x, y))
            return false;
    }
}

static bool is_of_app(const struct plan *p, const struct plan_stored *stored) {
    return stored->owner.kind == OWNER_KIND(APP) &&
           strcmp(stored->owner.name, p->deployment->app) == 0;
}

static bool has_left_namespace(const char *app, const Chronos__V1__ScheduleDefinition *d) {
    return strncmp(d->former_name, app, strlen(app)) == 0 && d->former_name[strlen(app)] == '.';
}

/* Returns true if the app has stored @d as @former, before its option namespaced changed. */
static bool is_former(const struct plan *p, const Chronos__V1__ScheduleDefinition *d,
                      const struct plan_stored *former) {
    const char *app = p->deployment->app;
    const bool has_no_owner = former->owner.kind == OWNER_KIND(NONE);

    if (has_left_namespace(app, d))
        return (has_no_owner || former->owner.kind == OWNER_KIND(APP)) &&
               strcmp(schedule_spec_label(former->spec, NAMESPACE_LABEL), app) == 0;
    return has_no_owner ? has_same_work(p, former->spec, d->spec) : is_of_app(p, former);
}

void plan_owner_check(struct plan *p, struct plan_entry *e,
                      const Chronos__V1__ScheduleDefinition *d) {
    const Chronos__V1__Deployment *o = p->deployment;
    struct plan_stored former;

    if (o->kind == OWNER_KIND(FILE) && fact(p, OWN, d->spec->source) == 0)
        plan_reject(p, e, RPC_INVALID_ARGUMENT,
                    "spec.source: must start with a source of deployment.paths and a colon");
    if (o->kind == OWNER_KIND(APP) &&
        (d->spec->source[0] || strcmp(schedule_spec_label(d->spec, APP_LABEL), o->app) != 0))
        plan_reject(p, e, RPC_INVALID_ARGUMENT,
                    "spec.labels: a schedule of the app needs the label " APP_LABEL
                    "=%s, and no source",
                    o->app);
    if (o->app[0] && plan_lookup(p, d->former_name, &former) && is_former(p, d, &former))
        plan_reject(p, e, RPC_FAILED_PRECONDITION,
                    "is stored as %s, from before the app's option namespaced changed; change the "
                    "option back, or run \"chronos schedule rename %s %s\", or delete %s; if it "
                    "belongs to another program, write \"%s:\" before the name in this app",
                    d->former_name, d->former_name, e->step.name, d->former_name,
                    has_left_namespace(o->app, d) ? "" : o->app);
}

/* Rejects @e, and returns true, if an app with the same name and another SDK owns @stored. */
static bool reject_other_sdk(struct plan *p, struct plan_entry *e,
                             const struct plan_stored *stored) {
    if (!stored->owner.sdk[0] || strcmp(stored->owner.sdk, p->deployment->sdk) == 0)
        return false;
    plan_reject(p, e, RPC_FAILED_PRECONDITION,
                "belongs to a %s app that is also named %s; give each program its own name, or "
                "delete the schedules of the other app",
                stored->owner.sdk, stored->owner.name);
    return true;
}

static enum plan_claim claim_for_app(struct plan *p, struct plan_entry *e,
                                     const Chronos__V1__ScheduleSpec *spec,
                                     const struct plan_stored *stored) {
    const bool has_source = source_of(&stored->owner)[0]; /* which no update can remove */
    const bool is_app = stored->owner.kind == OWNER_KIND(APP);

    if (is_of_app(p, stored)) {
        (void) note(p, DEFINED, p->deployment->app);
        (void) note(p, DEFINED_FILE, schedule_spec_label(stored->spec, PROGRAM_LABEL));
    }
    if (p->deployment->take_over && !has_source)
        return PLAN_CLAIM_TAKE_OVER;
    if (is_of_app(p, stored))
        return reject_other_sdk(p, e, stored) ? PLAN_CLAIM_NONE : PLAN_CLAIM_OWN;
    if (has_source)
        plan_reject(p, e, RPC_FAILED_PRECONDITION,
                    "belongs to %s; delete it, or declare another name", stored->owner.name);
    else if (is_app)
        plan_reject(p, e, RPC_FAILED_PRECONDITION,
                    "belongs to the app %s; delete it, or declare another name, or add %s",
                    stored->owner.name, plan_option(p, "take_over"));
    else if (!is_task(spec->job) || !has_same_work(p, stored->spec, spec))
        plan_reject(p, e, RPC_FAILED_PRECONDITION,
                    "exists and runs another job; delete it, or declare another name, or add %s",
                    plan_option(p, "take_over"));
    return e->step.error ? PLAN_CLAIM_NONE : PLAN_CLAIM_OWN;
}

static enum plan_claim claim_for_file(struct plan *p, struct plan_entry *e,
                                      const Chronos__V1__ScheduleSpec *spec,
                                      const struct plan_stored *stored) {
    const char *old = source_of(&stored->owner), *owner;
    struct errtext text;

    if (source_has_name(old)) {
        (void) note(p, DEFINED, old);
        if (note(p, DEFINED_FILE, old))
            (void) note(p, DEFINED_BASES, old);
    }
    if (old[0] && fact(p, OWN, old) == 0)
        p->takes_from_other |= note(p, PREVIOUS, old);
    if (stored->owner.kind == OWNER_KIND(MIRROR))
        return PLAN_CLAIM_EDIT;
    if (!old[0] && stored->owner.kind != OWNER_KIND(APP)) /* Nothing would deploy it again. */
        return PLAN_CLAIM_OWN;
    if (strncmp(old, spec->source, schedule_source_name_length(spec->source) + 1) == 0 &&
        source_has_name(old))
        return PLAN_CLAIM_OWN;
    if (p->deployment->take_over)
        return PLAN_CLAIM_TAKE_OVER;
    owner = source_owner_text(&stored->owner, &text);
    plan_reject(p, e, RPC_INVALID_ARGUMENT,
                "belongs to %s; change it there, choose another name, or add %s",
                owner ? owner : old, plan_option(p, "take_over"));
    return PLAN_CLAIM_NONE;
}

static const char *first_queue(const Chronos__V1__ScheduleSpec *spec) {
    const Chronos__V1__JobSpec *job = schedule_spec_job(spec, 0);

    return job && job->queue[0] ? job->queue : SCHEMA_JOB_SPEC_QUEUE_DEFAULT;
}

enum plan_claim plan_owner_claim(struct plan *p, struct plan_entry *e,
                                 const Chronos__V1__ScheduleSpec *spec,
                                 const struct plan_stored *stored) {
    note_team(p, stored);
    if (strcmp(first_queue(spec), first_queue(stored->spec)) == 0)
        (void) note(p, KEPT_QUEUE, stored->rec->queue);
    if (p->deployment->kind == OWNER_KIND(FILE))
        return claim_for_file(p, e, spec, stored);
    return p->deployment->kind == OWNER_KIND(APP) ? claim_for_app(p, e, spec, stored)
                                                  : PLAN_CLAIM_EDIT;
}

/* ---- renamed schedules ----------------------------------------------------------------------- */

struct work_hashes {
    uint64_t jobs;  /* of the schedule's source name and jobs */
    uint64_t work;  /* of its jobs' programs, arguments, variables and hosts */
    uint64_t timed; /* of its jobs and times */
    uint64_t filed; /* the same, with the name of its file */
    uint64_t slot;  /* of its source with the file, and its times */
    uint64_t alike; /* of its times, and of its work without the jobs' programs */
};

static uint64_t hash_text(uint64_t hash, const char *text) {
    return XXH3_64bits_withSeed(text, strlen(text), hash);
}

/* Hashes the values of @f, in any order. */
static uint64_t hash_field(uint64_t hash, const struct schedule_field *f,
                           const ProtobufCMessage *m) {
    uint64_t sum = hash;

    for (size_t i = 0; i < schedule_field_count(f, m); i++) {
        char number[SCHEDULE_NUMBER_BYTES];
        const char *key = "", *text = schedule_field_text(f, m, i, number, &key);

        sum += hash_text(hash_text(hash_text(hash, f->key), key), text);
    }
    return sum;
}

/* Hashes the values that select the data of @job. Jobs that differ in these values, as those of two
 * customers do, are separate work. Its task or program counts only @with_name. The working
 * directory and the image's repository are part of a program's name. */
static uint64_t hash_data(uint64_t hash, const Chronos__V1__JobSpec *job, bool with_name) {
    static const char *const keys[] = {"env", "host", "http_body"};
    const bool skips_name = !with_name && (is_task(job) || job_payload_is_process(job));
    char *const *words;
    const size_t count = job_payload_words(job, &words);

    hash = hash_text(hash_text(hash, job_payload_name(job)), is_task(job) ? job->task->input : "");
    for (size_t i = 0; i < count; i++)
        hash = hash_text(hash, words[i] + (i == 0 && skips_name ? strcspn(words[i], " \t\n") : 0));
    for (size_t i = 0; i < ARRAY_LEN(keys); i++)
        hash = hash_field(hash, schedule_field_of(keys[i], /* job= */ true), &job->base);
    if (with_name && job->container) {
        const struct slice image = container_image_repository(job->container->image);

        hash = XXH3_64bits_withSeed(image.data, image.len, hash);
    }
    return with_name ? hash_text(hash, job->working_dir) : hash;
}

static struct work_hashes hash_work(struct plan *p, const Chronos__V1__ScheduleSpec *given) {
    static const char *const time_keys[] = {"cron", "time_zone", "after", "start", "end"};
    Chronos__V1__ScheduleSpec *spec = plan_have(p, spec_diff_copy(given, &p->api->scratch));
    struct work_hashes h = {.alike = 1}; /* All kinds of hashes share one table. */
    const Chronos__V1__JobSpec *job;

    if (!spec)
        return h;
    command_defaults_revert_schedule(spec); /* A stored schedule may have either defaults. */
    schedule_spec_strip(spec);
    for (size_t i = 0; (job = schedule_spec_job(spec, i)); i++) {
        char *const *words;
        const size_t count = job_payload_words(job, &words);

        h.jobs = hash_text(hash_text(h.jobs, job_payload_name(job)),
                           is_task(job) ? job->task->input : "");
        for (size_t k = 0; k < count; k++)
            h.jobs = hash_text(h.jobs, words[k]);
        for (size_t k = 0; k < schedule_job_fields_count; k++)
            h.jobs = hash_field(h.jobs, &schedule_job_fields[k], &job->base);
        h.work = hash_data(h.work, job, /* with_name= */ true);
        h.alike = hash_data(h.alike, job, /* with_name= */ false);
    }
    for (size_t i = 0; i < spec->n_params; i++) {
        h.jobs = hash_text(h.jobs, spec->params[i]->default_value);
        h.work = hash_text(h.work, spec->params[i]->default_value);
        h.alike = hash_text(h.alike, spec->params[i]->default_value);
    }
    h.timed = ~h.jobs;
    h.slot = hash_text(0, given->source);
    for (size_t i = 0; i < ARRAY_LEN(time_keys); i++) {
        const struct schedule_field *f = schedule_field_of(time_keys[i], /* job= */ false);

        h.timed = hash_field(h.timed, f, &spec->base);
        h.slot = hash_field(h.slot, f, &spec->base);
        h.alike = hash_field(h.alike, f, &spec->base);
    }
    h.filed =
        hash_text(h.timed, source_has_name(given->source) ? source_base_name(given->source) : "");
    h.jobs =
        XXH3_64bits_withSeed(given->source, schedule_source_name_length(given->source), h.jobs);
    return h;
}

static bool is_manual(const Chronos__V1__ScheduleSpec *spec) {
    return spec->n_cron > 0 && cron_is_timeless(spec->cron[0]) && !cron_is_reboot(spec->cron[0]);
}

/* Of several new schedules with @hash, keeps one that will run. */
static void note_hash(struct plan *p, uint64_t hash, struct plan_entry *e) {
    if (!e->stays_paused || !u64map_get(&p->new_jobs, hash))
        (void) plan_check(p, u64map_put(&p->new_jobs, hash, e));
}

void plan_owner_note_new(struct plan *p, struct plan_entry *e,
                         const Chronos__V1__ScheduleSpec *spec) {
    struct work_hashes h;

    if (p->deployment->kind != OWNER_KIND(FILE) && p->deployment->kind != OWNER_KIND(APP))
        return;
    h = hash_work(p, spec);
    note_hash(p, h.jobs, e);
    note_hash(p, h.work, e);
    note_hash(p, h.timed, e);
    note_hash(p, h.filed, e);
    note_hash(p, h.slot, e);
    if (e->stays_paused || is_manual(spec)) /* Two manual schedules share no times. */
        return;
    note_hash(p, h.alike, e);
    (void) note(p, NEW_ALIKE, plan_text(p, "%" PRIx64, h.alike));
}

/* ---- schedules without a definition ---------------------------------------------------------- */

/* Returns true if the files define no existing schedule of one of their sources. */
static bool starts_source(struct plan *p) {
    for (size_t i = 0; p->deployment->kind == OWNER_KIND(FILE) && i < p->deployment->n_paths; i++)
        if (fact(p, DEFINED, source_of_path(p, p->deployment->paths[i])) == 0)
            return true;
    return false;
}

bool plan_owner_needs_scan(struct plan *p) {
    const Chronos__V1__Deployment *d = p->deployment;

    p->starts_source = starts_source(p);
    if (d->kind == OWNER_KIND(FILE))
        return d->prune || p->starts_source || p->takes_from_other || p->created_count > 0;
    return d->prune && (d->kind == OWNER_KIND(APP) || p->removed.count > 0);
}

static bool has_labels(const struct plan *p, const Chronos__V1__ScheduleSpec *spec) {
    const Chronos__V1__Deployment *d = p->deployment;
    size_t found = 0;

    for (size_t i = 0; i < d->n_labels; i++)
        for (size_t k = 0; k < spec->n_labels; k++)
            found += strcmp(d->labels[i]->key, spec->labels[k]->key) == 0 &&
                     strcmp(d->labels[i]->value, spec->labels[k]->value) == 0;
    return found == d->n_labels;
}

static bool is_own(const struct plan *p, const struct plan_stored *stored) {
    if (p->deployment->kind == OWNER_KIND(FILE))
        return fact(p, OWN, source_of(&stored->owner)) > 0;
    if (p->deployment->kind == OWNER_KIND(APP))
        return is_of_app(p, stored);
    return p->deployment->kind == OWNER_KIND(IMPORT) &&
           bytesmap_get(&p->removed, slice_of_text(stored->spec->name));
}

/* Returns true if no path can be the file of the own @source. Files in different directories can
 * share a base name, so each such file that still has a schedule needs a path of its own. */
static bool omits_file(const struct plan *p, const char *source) {
    if (fact(p, UNREAD, source) > 0)
        return true;
    if (fact(p, DIRECTORIES, source) + fact(p, PIPES, source) > 0 || !source_base_name(source)[0])
        return false;
    return fact(p, PASSED, source) <
           fact(p, DEFINED_BASES, source) + (fact(p, DEFINED_FILE, source) == 0);
}

/* Returns true if the app declares no existing schedule, or none of the other program with the
 * same app name that has declared @stored. */
static bool omits_program(const struct plan *p, const struct plan_stored *stored) {
    const char *program = schedule_spec_label(stored->spec, PROGRAM_LABEL);
    const Chronos__V1__Deployment *d = p->deployment;

    return fact(p, DEFINED, d->app) == 0 ||
           (program[0] && d->program[0] && strcmp(program, d->program) != 0 &&
            fact(p, DEFINED_FILE, program) == 0);
}

static struct plan_entry *add_stored(struct plan *p, const struct plan_stored *stored,
                                     Chronos__V1__PlanAction action) {
    struct plan_entry *e = plan_add(p, stored->spec->name, action);

    if (!e)
        return NULL;
    e->step.version = e->write.version = stored->rec->version;
    e->step.source = plan_text(p, "%s", source_of(&stored->owner));
    e->step.next_run_before_ms = plan_next_run_ms(p, stored, /* resumed= */ false);
    e->step.next_run_after_ms = action == PLAN_ACTION(KEEP) ? e->step.next_run_before_ms : 0;
    return e;
}

/* Judges the deletion @e of a schedule whose job the new schedule @twin has too. Any job may use
 * the last completed tick @completed_s. A paused schedule can get it before its first run. */
static void check_replacement(struct plan *p, struct plan_entry *e, const struct plan_entry *twin,
                              int64_t completed_s) {
    const char *from = e->step.name, *to = twin->step.name, *remedy;
    char last[CIVIL_TEXT_BYTES];

    if (!twin->stays_paused) {
        plan_reject(p, e, RPC_INVALID_ARGUMENT,
                    "%s would replace %s with %s, which has the same job but not its last "
                    "completed tick, so an incremental job would repeat its work; to "
                    "continue, first run \"chronos schedule rename %s %s\"; to start afresh, first "
                    "run \"chronos schedule delete %s\"",
                    plan_option(p, "prune"), from, to, from, to, from);
        return;
    }
    if (p->deployment->dry_run)
        remedy =
            plan_text(p, "if you are only renaming it, first use \"chronos schedule rename %s %s\"",
                      from, to);
    else
        remedy = plan_text(p,
                           "if the job is incremental, use \"chronos schedule set-completed %s "
                           "%s\" before its next run",
                           to, civil_print(completed_s, "Z", last));
    plan_warn(p, e,
              plan_text(p,
                        "%s: the new schedule %s has the same job, but will not have its last "
                        "completed tick; %s",
                        from, to, remedy));
}

/* Rejects the deletion @e if a new schedule has the work_hashes.alike @hash. A task's schedule has
 * its name, so a rename changes both. If there are several candidates, the message chooses none. */
static void check_renamed_job(struct plan *p, struct plan_entry *e, uint64_t hash) {
    const struct plan_entry *twin = u64map_get(&p->new_jobs, hash);
    const char *from = e->step.name;
    size_t count;

    if (!twin)
        return;
    count = fact(p, NEW_ALIKE, plan_text(p, "%" PRIx64, hash));
    plan_reject(p, e, RPC_INVALID_ARGUMENT,
                "would be deleted with its last completed tick, while %s%s is created with the "
                "same times and arguments; if this is a rename, an incremental job would repeat "
                "its work, so first run \"chronos schedule rename %s %s\"; otherwise, first run "
                "\"chronos schedule delete %s\", or deploy the removal separately",
                count > 1 ? plan_text(p, "each of %zu schedules such as ", count) : "",
                twin->step.name, from, count > 1 ? "NEW_NAME" : twin->step.name, from);
}

static void check_deletion(struct plan *p, struct plan_entry *e, const struct plan_stored *stored) {
    struct fsm *f = replica_fsm(p->api->replica);
    const int64_t completed_s = fsm_schedule_last_completed_s(f, stored->rec);
    const bool is_dry = p->deployment->dry_run;
    const struct plan_entry *twin = NULL;
    protobuf_c_boolean has_hidden;

    if (plan_check(p, schedule_rpc_hidden_dependents(p->outer.call, stored->s->seq, &has_hidden)) &&
        has_hidden)
        plan_reject(p, e, RPC_INVALID_ARGUMENT,
                    "%s would delete %s, but a schedule outside the scope of this token runs after "
                    "it; keep it, rename it with \"chronos schedule rename NAME NEW_NAME\", or ask "
                    "an admin to change the dependent schedule",
                    plan_option(p, "prune"), e->step.name);
    /* Without a dry run, the deletion itself reports an approval, and the loss of the tick. */
    e->may_await_approval = is_dry && stored->rec->workflow && stored->rec->n_open_runs > 0;
    if (completed_s > 0 && p->new_jobs.count > 0) {
        const struct work_hashes h = hash_work(p, stored->spec);

        twin = u64map_get(&p->new_jobs, h.work);
        if (!twin)
            check_renamed_job(p, e, h.alike);
    }
    if (twin)
        check_replacement(p, e, twin, completed_s);
    else if (is_dry && completed_s > 0 && fsm_feature_level(f) < FSM_UNDELETE_LEVEL)
        plan_warn(p, e,
                  plan_text(p, "%s: %s", e->step.name,
                            covered_discard_text(completed_s, /* is_restorable= */ false,
                                                 &(struct errtext){0})));
}

/* Returns true if another caller has deployed @stored, and this deployment defines no existing
 * schedule of that caller or of its team. Teams do not see each other, so they can choose the same
 * source or app. */
static bool is_of_other_team(struct plan *p, const struct plan_stored *stored) {
    return strcmp(stored->rec->updated_by, api_caller(p->outer.call).name) != 0 &&
           fact(p, DEFINED_BY, stored->rec->updated_by) == 0 &&
           fact(p, DEFINED_QUEUE, stored->rec->queue) == 0 &&
           fact(p, DEFINED_TEAM, team_of(p, stored)) == 0;
}

/* Returns true if the files keep no schedule in the queue of @stored. Two teams' files can share a
 * source under one token, and then only their queues or the prune's labels distinguish them. */
static bool omits_queue(const struct plan *p, const struct plan_stored *stored) {
    return p->deployment->n_labels == 0 && fact(p, KEPT_QUEUE, stored->rec->queue) == 0;
}

static struct plan_entry *prune(struct plan *p, const struct plan_stored *stored) {
    struct plan_entry *e = add_stored(p, stored, PLAN_ACTION(DELETE));
    const Chronos__V1__OwnerKind kind = p->deployment->kind;

    if (!e)
        return NULL;
    p->deleted_count++;
    e->write.prune = true;
    e->write.unless_paused = !p->deployment->prune_paused;
    check_deletion(p, e, stored);
    if (kind == OWNER_KIND(IMPORT) && p->deployment->prune_paused)
        return e; /* An import pauses schedules itself, and has listed its deletions. */
    if (schedule_rpc_has_own_pause(p->api, stored->s))
        plan_risk(p, e, PLAN_RISK(PAUSED), stored, "");
    if ((kind == OWNER_KIND(APP) && !reject_other_sdk(p, e, stored) && omits_program(p, stored)) ||
        (kind == OWNER_KIND(FILE) && fact(p, DEFINED, e->step.source) == 0))
        plan_risk(p, e, PLAN_RISK(WHOLE_SOURCE), stored, "");
    else if (kind == OWNER_KIND(FILE) && omits_file(p, e->step.source))
        plan_risk(p, e, PLAN_RISK(WHOLE_FILE), stored, "");
    else if (kind == OWNER_KIND(FILE) && omits_queue(p, stored))
        plan_risk(p, e, PLAN_RISK(WHOLE_QUEUE), stored,
                  plan_text(p, ", in the queue %s", stored->rec->queue));
    else if (kind != OWNER_KIND(IMPORT) && !p->deployment->prune_whole_source &&
             is_of_other_team(p, stored))
        plan_reject(
            p, e, RPC_INVALID_ARGUMENT,
            "would be deleted, but %s has deployed it for the queue %s, whose team has no "
            "other stored schedule in this deployment; if two teams use one source or app name, "
            "deploy with a team's token; otherwise add %s",
            stored->rec->updated_by, stored->rec->queue, plan_option(p, "prune_whole_source"));
    return e;
}

/* Keeps @stored, although the new schedule @twin may be the same one under another name. */
static struct plan_entry *keep_renamed(struct plan *p, const struct plan_stored *stored,
                                       const struct plan_entry *twin) {
    struct plan_entry *e = add_stored(p, stored, PLAN_ACTION(KEEP));

    if (e)
        plan_risk(p, e, PLAN_RISK(RENAMED), stored, plan_text(p, ", like %s", twin->step.name));
    return e;
}

/* Returns the new schedule with @hash, or NULL. It is also NULL if @stored is paused or manual. */
static const struct plan_entry *running_twin(struct plan *p, const struct plan_stored *stored,
                                             uint64_t hash) {
    return is_manual(stored->spec) || schedule_rpc_has_own_pause(p->api, stored->s)
               ? NULL
               : u64map_get(&p->new_jobs, hash);
}

/* Judges a schedule of an own source that is neither defined nor deleted. */
static struct plan_entry *keep_own(struct plan *p, const struct plan_stored *stored) {
    const char *source = source_of(&stored->owner);
    const bool is_passed = fact(p, DIRECTORIES, source) + fact(p, PASSED, source) > 0;
    const bool is_foreign = fact(p, DEFINED, source) == 0;
    const bool has_pipe = fact(p, PIPES, source) > 0 || !source_base_name(source)[0];
    /* A later prune of these paths would take the schedule for one that was removed. With labels,
     * the caller has divided the source deliberately. */
    const bool is_shared = is_foreign && p->defined_count > 0 && p->deployment->n_labels == 0 &&
                           (is_passed || has_pipe);
    const struct plan_entry *twin = NULL;
    struct plan_entry *e;

    if (p->created_count > 0) {
        const struct work_hashes h = hash_work(p, stored->spec);

        /* Another file may run the same job at other times. */
        twin = u64map_get(&p->new_jobs, h.timed);
        twin = twin || !is_passed ? twin : u64map_get(&p->new_jobs, h.jobs);
        if (!twin && is_passed && !is_foreign && p->deployment->n_labels == 0)
            twin = running_twin(p, stored, h.slot);
    }
    if (twin)
        return keep_renamed(p, stored, twin);
    if (is_foreign && !is_shared)
        PLAN_LIST_ADD(p, &p->kept, "%s (%s)", stored->spec->name, source);
    e = is_shared ? add_stored(p, stored, PLAN_ACTION(KEEP)) : NULL;
    if (e)
        plan_risk(p, e, PLAN_RISK(SHARED_SOURCE), stored, "");
    return e;
}

/* Returns true if @stored, which has another owner, may have been defined by these files before. */
static bool is_left_behind(const struct plan *p, const struct plan_stored *stored) {
    const Chronos__V1__OwnerKind kind = stored->owner.kind;
    const char *source = source_of(&stored->owner);

    if (!p->deployment->prune && !p->starts_source && !p->takes_from_other)
        return false;
    if ((source[0] && fact(p, PREVIOUS, source) > 0) ||
        fact(p, OWN, schedule_spec_label(stored->spec, LEFT_BY_LABEL)) > 0)
        return true;
    if (source_has_name(source) || kind == OWNER_KIND(APP) || kind == OWNER_KIND(MIRROR))
        return false;
    /* The files may just have received their name. Nothing connects them with their old schedules
     * then, so all candidates are listed. Labels may be meant to select such schedules too. */
    return (source[0] && p->starts_source) ||
           (p->deployment->n_labels > 0 && has_labels(p, stored->spec));
}

struct plan_entry *plan_owner_judge(struct plan *p, const struct plan_stored *stored) {
    const char *source = source_of(&stored->owner);
    const bool is_owner = is_own(p, stored);
    const struct plan_entry *twin = NULL;
    struct plan_entry *e;

    if (is_owner && p->deployment->prune && has_labels(p, stored->spec))
        return prune(p, stored);
    if (p->deployment->kind != OWNER_KIND(FILE))
        return NULL;
    if (is_owner)
        return keep_own(p, stored);
    /* The source of a file may have been renamed together with its schedules. */
    if (p->starts_source && p->created_count > 0 && source_has_name(source) &&
        source_base_name(source)[0])
        twin = running_twin(p, stored, hash_work(p, stored->spec).filed);
    if (twin)
        return keep_renamed(p, stored, twin);
    e = is_left_behind(p, stored) ? add_stored(p, stored, PLAN_ACTION(KEEP)) : NULL;
    if (e)
        plan_risk(p, e, PLAN_RISK(LEFT_BEHIND), stored, "");
    return e;
}
