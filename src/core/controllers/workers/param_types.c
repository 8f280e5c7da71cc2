#include "core/controllers/workers/param_types.h"

#include <errno.h>

#define DEFINITION_BYTES_MAX (8UL * FSM_SCHEDULE_BYTES_MAX)

static const char *const names[] = {"string", "integer", "boolean", "date"}; /* by ParamType */

/* Reads the encoded ScheduleSpec of @rec. Returns 0, FSM_READ_NOT_FOUND or a negative error. */
static int read_definition(struct fsm *f, const struct record_job *rec, struct arena *arena,
                           struct slice *ret) {
    Chronos__Internal__V1__ScheduleRecord *record;
    const struct fsm_schedule *s;
    int r = fsm_schedule_find(f, rec->schedule, &s);

    if (r != 0)
        return r;
    r = fsm_read_revision(f, s->seq, rec->schedule_revision, arena, &record);
    if (r == FSM_READ_NOT_FOUND)
        r = fsm_read_schedule(f, s->seq, arena, &record);
    if (r == 0)
        *ret = slice_of(record->spec.data, record->spec.len);
    return r;
}

/* Returns the type that @definition declares for @name, or NULL. */
static const char *type_of(struct slice definition, const char *name) {
    struct wire_reader fields = wire_reader_of(definition);
    struct record_param param;
    struct slice entry;

    while (wire_next_bytes(&fields, FIELD_SCHEDULE_SPEC_PARAMS, &entry) == 0)
        if (record_decode(&record_shape_param, entry, &param, NULL) == 0 &&
            slice_is(param.name, name))
            return (size_t) param.type < ARRAY_LEN(names) ? names[param.type] : NULL;
    return NULL;
}

int param_types_add(struct fsm *f, const struct record_job *rec, struct arena *arena,
                    Chronos__V1__TaskAssignment *a) {
    const bool declared = record_params_declared(rec->params);
    _cleanup_(arena_done) struct arena scratch = {.max_bytes = DEFINITION_BYTES_MAX};
    Chronos__V1__TaskAssignment__ParamTypesEntry *e;
    struct slice definition = {0};
    int r;

    if (a->n_params == 0)
        return 0;
    r = declared ? read_definition(f, rec, &scratch, &definition) : 0;
    if (r != 0)
        return r == FSM_READ_NOT_FOUND ? 0 : r;
    a->param_types = arena_alloc(arena, a->n_params * sizeof(*a->param_types));
    e = arena_alloc(arena, a->n_params * sizeof(*e));
    if (!a->param_types || !e)
        return -ENOMEM;
    for (size_t i = 0; i < a->n_params; i++) {
        const char *type = declared ? type_of(definition, a->params[i]->key) : names[0];

        if (!type)
            continue;
        chronos__v1__task_assignment__param_types_entry__init(e);
        e->key = a->params[i]->key;
        e->value = (char *) (uintptr_t) type;
        a->param_types[a->n_param_types++] = e++;
    }
    return 0;
}
