#include "lib/diagnosis/diagnosis.h"

#include <inttypes.h>
#include <stdio.h>

#define COMMAND_BYTES 512

static char *constant(const char *text) {
    return (char *) (uintptr_t) text; /* packing does not modify it */
}

Chronos__V1__ObjectRef *diagnosis_object(struct arena *a, const char *kind, const char *id) {
    Chronos__V1__ObjectRef *object = arena_alloc(a, sizeof(*object));

    if (!object)
        return NULL;
    chronos__v1__object_ref__init(object);
    object->kind = constant(kind);
    object->id = arena_strdup(a, id);
    return object->id ? object : NULL;
}

Chronos__V1__SuggestedAction *diagnosis_action(struct arena *a, Chronos__V1__ActionKind kind,
                                               const char *text, const char *id, uint32_t attempt) {
    Chronos__V1__SuggestedAction *action = arena_alloc(a, sizeof(*action));
    char operand[COMMAND_BYTES], command[COMMAND_BYTES];

    if (!action)
        return NULL;
    chronos__v1__suggested_action__init(action);
    action->kind = kind;
    action->text = constant(text);
    if (action_kind_target(kind)[0] != '\0') {
        action->target = diagnosis_object(a, action_kind_target(kind), id);
        if (!action->target)
            return NULL;
        action->target->attempt = attempt;
    }
    if (attempt > 0) {
        (void) snprintf(operand, sizeof(operand), "--attempt %" PRIu32 " %s", attempt, id);
        id = operand;
    }
    action->command =
        arena_strdup(a, labels_fill(action_kind_command(kind), id, command, sizeof(command)));
    return action->command ? action : NULL;
}
