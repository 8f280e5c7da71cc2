#include "cli/call/job_level.h"

#include "cli/call/common.h"
#include "cli/specfile/schedule_text.h"
#include "core/fsm/fsm_limits.h"
#include "lib/codec/release.h"
#include "lib/job/command_defaults.h"
#include "lib/schema/field_rules.h"

#include <stdio.h>

#include "chronos/v1/job_service.pb-c.h"
#include "chronos/v1/schedule_service.pb-c.h"

#define REMEDY                                                                                     \
    ", or the upgrade is held; upgrade them first, and end a hold with chronos cluster finalize"

int job_level_require(struct client *c, const char *what, uint32_t level, const char *feature) {
    struct client_error e;
    uint32_t reached = 0;

    if (client_feature_level(c, &reached, &e) != 0)
        return cli_fail(what, &e);
    if (reached >= level)
        return 0;
    e = (struct client_error){.code = RPC_FAILED_PRECONDITION};
    (void) snprintf(e.message, sizeof(e.message), "some nodes are too old to support %s" REMEDY,
                    feature);
    return cli_fail(what, &e);
}

/* Returns the first step of @s that needs a feature level above @level, or NULL. */
static const Chronos__V1__Step *find_newer_step(const Chronos__V1__ScheduleSpec *s, uint32_t level,
                                                struct errtext *ret_path) {
    for (size_t i = 0; i < s->n_steps; i++)
        if (field_rules_find_newer(&rules_step, &s->steps[i]->base, level, ret_path) ||
            (s->steps[i]->job &&
             field_rules_find_newer(&rules_job_spec, &s->steps[i]->job->base, level, ret_path)))
            return s->steps[i];
    return NULL;
}

/* Returns true, with *reterr filled, if @schedule or @job uses a field that needs a feature level
 * above @level. Either may be NULL. */
static bool find_newer(const Chronos__V1__ScheduleSpec *schedule, const Chronos__V1__JobSpec *job,
                       uint32_t level, struct client_error *reterr) {
    const Chronos__V1__Step *step;
    const char *owner = "";
    struct errtext path;

    /* The generated rules omit the steps, which are validated separately. */
    if (schedule && (step = find_newer_step(schedule, level, &path))) {
        *reterr = (struct client_error){.code = RPC_FAILED_PRECONDITION};
        (void) snprintf(reterr->message, sizeof(reterr->message),
                        "step %.64s: some nodes are too old to support \"%.40s\"" REMEDY,
                        step->name, path.s);
        return true;
    } else if (!schedule ||
               !field_rules_find_newer(&rules_schedule_spec, &schedule->base, level, &path)) {
        if (!job || !field_rules_find_newer(&rules_job_spec, &job->base, level, &path))
            return false;
        owner = schedule ? "job." : "";
    }
    *reterr = (struct client_error){.code = RPC_FAILED_PRECONDITION,
                                    .request =
                                        schedule ? &chronos__v1__create_schedule_request__descriptor
                                                 : &chronos__v1__submit_job_request__descriptor};
    (void) snprintf(reterr->field, sizeof(reterr->field), "spec.%s%.100s", owner, path.s);
    (void) snprintf(reterr->message, sizeof(reterr->message),
                    "spec.%s%.100s: some nodes are too old to support this" REMEDY, owner, path.s);
    return true;
}

static int check(struct client *c, const Chronos__V1__ScheduleSpec *schedule,
                 const Chronos__V1__JobSpec *job, struct client_error *reterr) {
    struct client_error unused;
    uint32_t level = FEATURE_LEVEL_MIN;
    int r = 0;

    /* Ask the cluster for its feature level only if the request needs more than the lowest. Most
     * requests do not, which saves a call. */
    if (find_newer(schedule, job, level, &unused))
        r = client_feature_level(c, &level, reterr);
    return r == 0 && find_newer(schedule, job, level, reterr) ? RPC_FAILED_PRECONDITION : r;
}

int job_level_check(struct client *c, const Chronos__V1__JobSpec *spec,
                    struct client_error *reterr) {
    return check(c, NULL, spec, reterr);
}

int job_level_check_schedule(struct client *c, const Chronos__V1__ScheduleSpec *spec,
                             struct client_error *reterr) {
    return check(c, spec, spec->job, reterr);
}

int job_level_comparable(struct client *c, const Chronos__V1__ScheduleSpec **io_stored,
                         const Chronos__V1__ScheduleSpec **io_wanted, struct arena *arena,
                         struct client_error *reterr) {
    Chronos__V1__ScheduleSpec *stored, *wanted;
    uint32_t level = 0;
    int r = client_feature_level(c, &level, reterr);

    if (r != 0 || level >= FSM_UNLIMITED_LEVEL)
        return r;
    *io_stored = stored = schedule_spec_copy(*io_stored, arena);
    *io_wanted = wanted = schedule_spec_copy(*io_wanted, arena);
    command_defaults_revert_schedule(stored);
    command_defaults_revert_schedule(wanted);
    return 0;
}
