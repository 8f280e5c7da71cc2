/* Builds the parts that alarms and explanations share (diagnosis.proto). The messages are in the
 * arena, with copies of the ids. Each function returns NULL if memory is exhausted.
 * Pure. Thread: any. */
#pragma once

#include "base/arena.h"
#include "lib/schema/labels.h"

#define ACTION(x) CHRONOS__V1__ACTION_KIND__ACTION_KIND_##x
#define SEVERITY(x) CHRONOS__V1__SEVERITY__SEVERITY_##x

/* @kind is a constant such as "job". */
Chronos__V1__ObjectRef *diagnosis_object(struct arena *a, const char *kind, const char *id);

/* Returns an action with its command. @text is a constant. @id names the target, and is ignored if
 * the action has none. @attempt is 0, or selects one attempt of a job. */
Chronos__V1__SuggestedAction *diagnosis_action(struct arena *a, Chronos__V1__ActionKind kind,
                                               const char *text, const char *id, uint32_t attempt);
