/* Helpers that terminate a command on an unrecoverable error.
 *
 * If memory runs out, a command prints an error and exits with EXIT_CODE_FAILED, so its code needs
 * no error path for that case. Do not use these helpers in code that a running server calls: there
 * the request must fail and the node must continue. Thread: any. */
#pragma once

#include "base/defs.h"

/* Returns @p. If @p is NULL, reports that memory ran out and exits. */
void *must_have(void *p) __attribute__((returns_nonnull));
/* Reports the error and exits if @r is negative. Use it for functions that fail only if memory runs
 * out, a size limit is exceeded or standard output cannot be written. */
void must_do(int r);
/* Appends formatted text to a struct buf, and exits on failure. */
#define must_print(out, ...) must_do(buf_printf(out, __VA_ARGS__))
