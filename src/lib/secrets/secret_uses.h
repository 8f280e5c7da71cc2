/* Finds the secrets that a job uses. This is the only code that knows which fields of JobSpec name
 * secrets. Pure. Thread: any. */
#pragma once

#include "lib/codec/wire.h"

#include "chronos/v1/job.pb-c.h"

/* A worker does not mask a shorter secret, because it would match unrelated output. */
#define SECRET_MASKED_BYTES_MIN 8

/* An iterator over an encoded JobSpec, which it borrows. */
struct secret_uses {
    struct wire_reader spec, http;
};

static inline struct secret_uses secret_uses_of(struct slice spec) {
    return (struct secret_uses){.spec = wire_reader_of(spec)};
}

/* Stores the name of the next secret in *ret_name. Returns false at the end. A secret that is used
 * several times is returned each time. */
bool secret_uses_next(struct secret_uses *u, struct slice *ret_name);
/* Returns true if the encoded @spec uses any secret. */
bool secret_uses_any(struct slice spec);
/* Returns the name of a field of @spec that names a secret, or NULL if the job uses none. */
const char *secret_uses_field(const Chronos__V1__JobSpec *spec);
