/* Shared by the parts of `chronos inspect`. Thread: the caller's. */
#pragma once

#include "base/disk.h"
#include "lib/args/args.h"
#include "cli/call/common.h"

struct disk_posix;

struct inspect_values {
    uint32_t output;
    uint64_t limit;
    uint64_t first;
};

#define INSPECT_OUTPUT_OPTION CLI_OUTPUT_OPTION_AT(offsetof(struct inspect_values, output))

extern const struct arg_command cmd_inspect_wal;
extern const struct arg_command cmd_inspect_state;

/* Open a data directory to look at. Returns 0, or the exit code after printing why. */
int inspect_open(const char *dir, struct disk_posix **ret, struct disk *ret_disk) _must_check_;
/* Print the reason; returns the exit code. */
int inspect_fail(const char *dir, int rc, const struct errtext *why) _must_check_;
