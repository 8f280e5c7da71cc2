/* Messages as each kind of receiver wants them: docs/operations.md shows examples. Pure. */
#pragma once

#include "base/arena.h"
#include "base/env.h"

#include "chronos/internal/v1/notify.pb-c.h"

#define NOTICE_BODY_BYTES_MAX ((size_t) 20 * 1000)

/* What is sent for @x to @n at @now_ms, in @a. 0, -ENOMEM, ERR_LIMIT. */
int notice_write(const Chronos__Internal__V1__NotifierRecord *n,
                 const Chronos__Internal__V1__NoticeRecord *x, int64_t now_ms, int64_t steps_ms,
                 struct arena *a, struct env_message *ret) _must_check_;
