/* The top-level CLI commands. main() adds them to its command tree. */
#pragma once

#include "lib/args/args.h"

extern const struct arg_command cmd_job;
extern const struct arg_command cmd_schedule;
extern const struct arg_command cmd_workflow;
extern const struct arg_command cmd_queue;
extern const struct arg_command cmd_why;
extern const struct arg_command cmd_check;
extern const struct arg_command cmd_audit;
extern const struct arg_command cmd_status;
extern const struct arg_command cmd_cluster;
extern const struct arg_command cmd_auth;
extern const struct arg_command cmd_token;
extern const struct arg_command cmd_login_rule;
extern const struct arg_command cmd_secret;
extern const struct arg_command cmd_calendar;
extern const struct arg_command cmd_notify;
extern const struct arg_command cmd_login;
extern const struct arg_command cmd_logout;
extern const struct arg_command cmd_setup;
extern const struct arg_command cmd_credentials;
extern const struct arg_command cmd_version;
extern const struct arg_command cmd_support;
extern const struct arg_command cmd_dev;
extern const struct arg_command *const cmd_worker_children[]; /* NULL-terminated */
