/* Shared by the parts of `chronos cluster`. Thread: the caller's. */
#pragma once

#include "lib/args/args.h"
#include "cli/call/common.h"

#include "chronos/v1/cluster_service.pb-c.h"

extern const struct arg_command cmd_cluster_add;
extern const struct arg_command cmd_cluster_remove;
extern const struct arg_command cmd_cluster_promote;
extern const struct arg_command cmd_cluster_demote;
extern const struct arg_command cmd_cluster_replace;
extern const struct arg_command cmd_cluster_transfer;
extern const struct arg_command cmd_cluster_drain;
extern const struct arg_command cmd_cluster_undrain;
extern const struct arg_command cmd_cluster_pause;
extern const struct arg_command cmd_cluster_resume;
extern const struct arg_command cmd_cluster_retention;
extern const struct arg_command cmd_cluster_join_token;
extern const struct arg_command cmd_worker_drain;
extern const struct arg_command cmd_worker_undrain;
extern const struct arg_command cmd_worker_hosts, cmd_worker_limit, cmd_worker_revoke;

/* Adds a cell with the comma-separated @names, or with @if_none. */
void cluster_add_names(struct table *t, char *const *names, size_t count, const char *if_none);
/* Prints the table of workers. */
void cluster_print_workers(const Chronos__V1__GetClusterStatusResponse *s);

/* A node id from the command line. Returns 0, or the exit code after printing why. */
int cluster_parse_node(const char *text, uint64_t *ret) _must_check_;
/* Returns false if @s shows that other reads would fail, for lack of a leader or of an upgrade. */
bool cluster_serves_reads(const Chronos__V1__GetClusterStatusResponse *s);
