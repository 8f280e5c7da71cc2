/* The commands that work on crontabs. */
#pragma once

#include "lib/args/args.h"

extern const struct arg_command cmd_cron;
extern const struct arg_command cmd_host;
extern const struct arg_command cmd_migrate_cron;
extern const struct arg_command cmd_schedule_export;
extern const struct arg_command cmd_schedule_import;
