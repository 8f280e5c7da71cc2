/* Reports of crashes. A fatal signal logs the version, the build id and the return addresses, but
 * no contents of memory, and then takes its default action. Thread: any. */
#pragma once

#include "base/log.h"

#include <signal.h>

/* Installs @handler for the fatal signals, or else one that reports to standard error. @stack must
 * last as long as the calling thread. Later threads get their own automatically. */
#define CRASH_STACK_BYTES (48 * 1024)
void crash_install(void (*handler)(int, siginfo_t *, void *), char stack[CRASH_STACK_BYTES]);
/* Reports the signal to @fd, and delivers it again when the handler returns. Async-signal-safe. */
void crash_report(int fd, siginfo_t *info);
/* Returns true if the previous process in @dir did not stop in order. Call it before the start is
 * recorded. */
bool crash_has_happened(const char *dir);
/* Records in the data directory @dir that its process has started or has stopped in order. A start
 * logs a warning if the previous process did not stop. */
void crash_track(const char *dir, bool is_start, const struct logger *log);
