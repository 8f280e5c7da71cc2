/* The input of a task: JSON text in the API, and a YAML value in a schedule file.
 *
 * Numbers keep their digits in both directions, so a 64-bit id is never rounded. Without memory,
 * the command exits (cli/must.h). Thread: any. */
#pragma once

#include "base/arena.h"
#include "base/buf.h"
#include "lib/yaml/yaml_tree.h"

#include "chronos/v1/job.pb-c.h"

/* Returns the task of @job. If the job is not a task yet, it becomes one without a name. */
Chronos__V1__Task *task_input_task_of(Chronos__V1__JobSpec *job, struct arena *arena);

/* Checks that the @len bytes at @text are one JSON value within the size limit. Returns the value
 * without insignificant whitespace, or NULL with the reason in *reterr. */
char *task_input_parse(const char *text, size_t len, struct arena *arena, struct errtext *reterr);
/* Returns true if both inputs are the same value. An empty input is null. */
bool task_input_equal(const char *a, const char *b);

/* Converts the YAML node @n to JSON text. Returns 0, or 1 with the reason in the tree's error. */
int task_input_from_yaml(const struct yaml_tree *t, const yaml_node_t *n, struct arena *arena,
                         char **ret) _must_check_;
/* Appends @input as a YAML value in flow style. Returns false and appends nothing if the value
 * would not be read back unchanged, for example because it is nested too deeply for YAML. */
bool task_input_to_yaml(const char *input, struct buf *out);
/* Returns true if @input is unchanged after it has passed through the YAML parser, or through a
 * JSON parser that converts numbers to 64 bits. */
bool task_input_is_portable(const char *input);
