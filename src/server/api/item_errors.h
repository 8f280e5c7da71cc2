/* The errors of individual jobs of a bulk submit that are found before the handler runs. The
 * handler reports them in the results of those jobs, and submits the others. Thread: any. */
#pragma once

#include "base/map.h"
#include "net/rpc/rpc_code.h"

struct item_error {
    enum rpc_code code;
    char text[];
};

/* Zeroed memory is empty. */
struct item_errors {
    struct u64map by_position; /* position + 1 -> struct item_error, owned */
};

/* Returns a new error, which the caller frees, or NULL if out of memory. */
struct item_error *item_error_new(enum rpc_code code, const char *text);
/* Adds the error of @position, which must not have one. Returns 0 or -ENOMEM. */
int item_errors_add(struct item_errors *all, size_t position, enum rpc_code code,
                    const char *text) _must_check_;
/* Returns the error of @position, or NULL. */
const struct item_error *item_errors_get(const struct item_errors *all, size_t position);
void item_errors_done(struct item_errors *all);
