#include "cli/job/job_level.h"

#include "cli/specfile/schedule_text.h"

#include <stdio.h>

/* Returns the key of the field set in @m that needs the highest feature level above *io_level, and
 * raises *io_level to that level. Returns NULL if there is no such field. */
static const char *newest_of(const struct schedule_field *fields, size_t count,
                             const ProtobufCMessage *m, uint32_t *io_level) {
    const char *key = NULL;

    for (size_t i = 0; i < count; i++) {
        const struct schedule_field *f = &fields[i];

        if (f->level > *io_level && schedule_field_count(f, m) > 0) {
            key = f->key;
            *io_level = f->level;
        }
    }
    return key;
}

/* Returns the name of the job's field that needs the highest feature level, or NULL if every level
 * supports the job. */
static const char *newest_field(const Chronos__V1__JobSpec *s, uint32_t *ret_level) {
    *ret_level = 0;
    if (s->working_dir[0] == '~') {
        *ret_level = 2;
        return "working_dir \"~\"";
    }
    return newest_of(schedule_job_fields, schedule_job_fields_count, &s->base, ret_level);
}

/* Checks that the cluster has feature level @needed. A NULL @field needs no check. */
static int check(struct client *c, const char *whose, const char *field, uint32_t needed,
                 struct client_error *reterr) {
    uint32_t level = 0;
    int r;

    if (!field)
        return 0;
    r = client_feature_level(c, &level, reterr);
    if (r != 0 || level >= needed)
        return r;
    *reterr = (struct client_error){.code = RPC_FAILED_PRECONDITION};
    (void) snprintf(reterr->message, sizeof(reterr->message),
                    "some nodes are too old to support the %s field %s; upgrade them first", whose,
                    field);
    return RPC_FAILED_PRECONDITION;
}

int job_level_check(struct client *c, const Chronos__V1__JobSpec *spec,
                    struct client_error *reterr) {
    uint32_t needed = 0;
    const char *field = spec ? newest_field(spec, &needed) : NULL;

    return check(c, "job", field, needed, reterr);
}

int job_level_check_schedule(struct client *c, const Chronos__V1__ScheduleSpec *spec,
                             struct client_error *reterr) {
    uint32_t needed = 0;
    const char *field = newest_of(schedule_fields, schedule_fields_count, &spec->base, &needed);
    int r = check(c, "schedule", field, needed, reterr);

    return r == 0 ? job_level_check(c, spec->job, reterr) : r;
}
