/* Validates a job specification from a client, and converts it to its canonical form.
 *
 * The limits of single fields are declared in proto/chronos/v1/job.proto and enforced by
 * field_rules.h. This file adds the rules that involve syntax or several fields. It does not check
 * that the command exists or may be run; the worker does.
 *
 * In the canonical form, defaults are filled in, maps are sorted by key with the last of equal keys
 * kept, and unknown fields are dropped. Two requests that mean the same job therefore have the same
 * encoding and hash, and nothing unchecked reaches a worker. Pure. Thread: any. */
#pragma once

#include "lib/schema/field_rules.h"

enum { VALIDATE_BAD = FIELD_RULES_BAD };

/* The end of the error message for a request that needs a higher feature level. */
#define VALIDATE_TOO_NEW                                                                           \
    "not supported by all nodes; upgrade them first, and end a hold with chronos cluster finalize"

/* Parses a reference such as "#3" in JobSpec.after, which names the fourth job of the same call.
 * Returns the position, or VALIDATE_NO_PLACE if @text is not such a reference. */
#define VALIDATE_NO_PLACE SIZE_MAX
#define VALIDATE_PLACE_BYTES 16
size_t validate_job_place(const char *text);

/* Checks @spec and changes it in place. It must have passed message_check(); NULL is reported as
 * missing. @arena must live as long as @spec. Returns 0 with the encoded size in @ret_bytes,
 * -ENOMEM, or VALIDATE_BAD with "spec.field: problem"; @spec may then be partly changed. */
int validate_job(Chronos__V1__JobSpec *spec, struct arena *arena, size_t *ret_bytes,
                 struct errtext *reterr) _must_check_;
/* Does the same, and also returns the encoding of @spec in @arena. Its data is NULL if the arena is
 * full. For a small spec, this is faster than measuring and then encoding it. */
int validate_and_pack_job(Chronos__V1__JobSpec *spec, struct arena *arena, struct slice *ret,
                          struct errtext *reterr) _must_check_;
/* Does the same as validate_job() for the job of a workflow's step, which may be an approval. */
int validate_job_of_step(Chronos__V1__JobSpec *spec, struct arena *arena, size_t *ret_bytes,
                         struct errtext *reterr) _must_check_;

/* Returns VALIDATE_BAD if @spec needs a feature level above @level, and 0 otherwise. An older node
 * would ignore the fields that it does not know and run the job without them. */
int validate_job_level(const Chronos__V1__JobSpec *spec, uint32_t level,
                       struct errtext *reterr) _must_check_;

/* Returns true if @job takes the variable @name from a secret. */
bool validate_job_has_secret(const Chronos__V1__JobSpec *job, const char *name);
