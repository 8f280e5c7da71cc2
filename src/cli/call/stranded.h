/* Warns about the future work that cannot run after a worker or a secret has been removed. The
 * searches have a time limit, and their failure does not fail the command. Thread: the caller's. */
#pragma once

#include "cli/call/common.h"

/* The result of a search. It starts zeroed. */
struct stranded {
    struct buf names; /* the first few, separated by commas */
    size_t count;
    bool is_incomplete;
};

/* A change that takes work away from a worker. */
struct stranded_change {
    const char *worker;
    const struct arg_list *queues; /* the patterns that it may still serve, or NULL for none */
    bool keeps_entries;            /* its host continues to start its crontab entries */
};

void stranded_done(struct stranded *s);

/* Finds the schedules that will be unable to run after @change, which has not been made yet: those
 * that name the worker as their host, and those whose queue no other worker serves. Returns 0, or
 * the exit code after printing an error in the options of the connection. */
int stranded_find_schedules(const struct cli_common *common, const struct stranded_change *change,
                            struct stranded *ret) _must_check_;
void stranded_warn_schedules(const struct stranded *s, const char *worker);

/* Warns about the pending jobs that use the deleted @secret. */
void stranded_warn_secret(const struct cli_common *common, const char *secret);
