#include "cli/commands.h"
#include "cli/call/common.h"

extern const char chronos_commit[] __attribute__((weak)); /* test programs lack it */

static const struct arg_option options[] = {CLI_OUTPUT_OPTION};

static int run(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    const struct cli_common *common = values;

    if (common->output == CLI_JSON)
        cli_print_object(AS_STRING("version", CHRONOS_VERSION),
                         AS_STRING("commit", chronos_commit));
    else
        printf("chronos %s (commit %s)\n", CHRONOS_VERSION, chronos_commit);
    return EXIT_CODE_OK;
}

const struct arg_command cmd_version = {
    .name = "version",
    .summary = "print the version and the commit",
    .examples = "  chronos version\n  chronos version -o json",
    ARG_OPTIONS(options, struct cli_common),
    .run = run,
};
