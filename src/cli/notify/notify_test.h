/* Tests a notifier. Thread: the caller's. */
#pragma once

#include "common/client/client.h"

/* Sends a test notification through the notifier @name and waits for the result. Returns 0 if it
 * was delivered, or the exit code after printing the error. */
int notify_test(struct client *c, const char *name) _must_check_;
