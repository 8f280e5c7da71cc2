/* main(): the tree of commands. Each command lives in its own folder; this file only names them. */
#include "cli/bench/bench_main.h"
#include "lib/args/args.h"
#include "cli/host/cmd_backup.h"
#include "cli/commands.h"
#include "crontab/commands.h"
#include "crontab/mirror/mirror.h"
#include "cli/help/complete.h"
#include "cli/job/cli_job.h"
#include "common/config/config.h"
#include "cli/help/manual.h"
#include "server/cmd_server.h"
#include "platform/crypto/join_token.h"
#include "platform/os/crash.h"
#include "platform/os/log_sink.h"
#include "platform/os/standard_files.h"
#include "worker/http/http.h"
#include "worker/worker_main.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* A crash waits at most this long for the log lines that precede its report. */
#define CRASH_DRAIN_MS 20000

/* The log of a server or a worker. Its thread and the crash handler use it until the exit. */
static struct log_sink stderr_sink;

static int run_completion(void *values, char **rest, size_t rest_count);
static int run_manual(void *values, char **rest, size_t rest_count);

static const struct arg_command cmd_completion = {
    .name = "completion",
    .summary = "print the shell completion script",
    .positional = "bash|zsh|fish",
    .details =
        "The script completes commands, options and values, and queries the cluster for the\n"
        "names of jobs, schedules, queues and workers. The package installs it. To load it\n"
        "manually, see the examples.",
    .examples =
        "  source <(chronos completion bash)\n"
        "  source <(chronos completion zsh)\n"
        "  chronos completion fish | source",
    .run = run_completion,
};

static const struct arg_command cmd_manual = {
    .name = "manual",
    .summary = "write the man pages to a directory",
    .positional = "DIR",
    .details = "The pages contain the --help texts. The package and \"make install\" install them.",
    .examples = "  chronos manual /usr/local/share/man/man1",
    .run = run_manual,
};

static int run_server(int argc, char **argv) {
    return cmd_server(argc, argv, &stderr_sink);
}

static int run_worker(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    return worker_main(values, &stderr_sink);
}

/* The table lives in cli/; the function is here, where the layers meet. */
static struct arg_command server_command(void) {
    struct arg_command out = config_server_command;

    out.main = run_server;
    return out;
}

/* `chronos worker` runs a worker; its subcommands, which are clients, are in cli/. */
static struct arg_command worker_group(void) {
    struct arg_command out = worker_command;

    out.summary = "run a worker, or list and manage workers";
    out.common = "list node join data-dir slots label";
    out.children = cmd_worker_children;
    out.run = run_worker;
    return out;
}

#define ROOT_DETAILS                                                                               \
    "Chronos runs jobs on a cluster of Linux hosts, immediately or on a cron schedule.\n"          \
    "Any node accepts any request, and acknowledged jobs survive the loss of a minority\n"         \
    "of the nodes.\n\n"                                                                            \
    "\"run\", \"ls\" and \"logs\" are short for \"job submit\", \"job list\" and \"job logs\".\n"  \
    "Global options may precede the command. -h after a command prints its short help.\n\n"        \
    "Exit codes:\n"                                                                                \
    "  0 success, 1 failure, 2 usage error, 3 not found, 4 unavailable, 5 outcome unknown"

/* The words of similar tools, for which the most similar spelling would be a wrong guess. */
static const char *const synonyms[][2] = {
    {"log,tail,output,schedule logs,workflow logs", "job logs"},
    {"get,describe,show", "job get"},
    {"kill,stop", "job cancel"},
    {"workflow run,workflow trigger", "schedule trigger"},
    {"add,every,submit --cron,submit --every,submit --tz,submit --timezone", "schedule create"},
    {"submit,exec", "run"},
    {"list,ps,jobs", "ls"},
    {"start,up,init,agent", "dev"},
    {"dashboard,ui,web", "the dashboard at a node's address, such as http://127.0.0.1:7400/"},
    {"upgrade,cluster upgrade",
     "the installation of a newer package, and then \"chronos cluster finalize\""},
    {"cluster hold", "the server's setting cluster.hold_level"},
    {"downgrade,cluster downgrade", "the installation of the old package during a held upgrade"},
    {"backup restore", "the command \"chronos restore\""},
    {"run,add,create,new,start", "submit"},
    {"run,start", "trigger"},
    {"new,add", "create"},
    {"new,add,create,edit,update", "set"},
    {"edit,set,change", "update"},
    {"disable,stop,suspend", "pause"},
    {"enable,unpause", "resume"},
    {"delete,remove,rm", "revoke"},
    {"remove,rm", "delete"},
    {"kill,stop,abort,delete,remove,rm", "cancel"},
    {"show,describe,inspect,info,status,view", "get"},
    {"ls,ps,get,show", "list"},
    {"--server,--addr,--endpoint,--url", "--address"},
    {"--failed,--running,--pending,--completed,--cancelled,--status", "--state"},
    {"--format", "--output"},
    {"--retries,--attempts", "--retry"},
    {"--schedule,--at,--interval", "--cron"},
    {"--priority", "--head-start"},
    {"--timezone,--tz", "--local"},
    {NULL, NULL},
};

static const struct arg_alias shortcuts[] = {
    {"run", &cmd_job_submit}, {"ls", &cmd_job_list}, {"logs", &cmd_job_logs}, {NULL, NULL}};

static const char *const topics[][2] = {
    {"Work", "job workflow calendar queue secret notify cron migrate-cron"},
    {"Cluster", "setup host server worker cluster check backup restore recover"},
    {"Access", "login logout auth token audit credentials"},
    {NULL, NULL},
};

/* --timeout is not global, because some commands use that name for the time limit of a job. */
static const struct arg_option global_options[] = {CLI_ADDRESS_OPTION, CLI_OUTPUT_OPTION,
                                                   CLI_LOCAL_OPTION, CLI_UTC_OPTION};

/* What describes the very tree it stands in cannot go through a constant of it. */
static bool describe(const struct arg_command *root, int argc, char **argv, int *ret_code) {
    const char *const *words = (const char *const *) (uintptr_t) argv + 4;

    if (strcmp(argv[1], "manual") == 0 && argc == 3 && argv[2][0] && argv[2][0] != '-') {
        *ret_code = manual_write(root, argv[2]);
        return true;
    }
    if (strcmp(argv[1], "completion") != 0)
        return false;
    if (strcmp(argv[2], "words") == 0 && argc > 4 && strcmp(argv[3], "--") == 0) {
        complete_words(root, words, (size_t) argc - 4, stdout);
        return true;
    }
    return argc == 3 && complete_script(argv[2], stdout);
}

static int dispatch(int argc, char **argv) {
    char version[] = "version";
    int code = EXIT_CODE_OK;
    const struct arg_command server = server_command(), worker = worker_group();
    const struct arg_command *const children[] = {
        &cmd_dev,        &cmd_status,       &cmd_why,         &cmd_job,     &cmd_schedule,
        &cmd_workflow,   &cmd_calendar,     &cmd_queue,       &cmd_secret,  &cmd_notify,
        &cmd_cron,       &cmd_migrate_cron, &cmd_setup,       &cmd_host,    &server,
        &worker,         &cmd_cluster,      &cmd_check,       &cmd_backup,  &cmd_restore,
        &cmd_recover,    &cmd_login,        &cmd_logout,      &cmd_auth,    &cmd_token,
        &cmd_login_rule, &cmd_audit,        &cmd_credentials, &cmd_inspect, &bench_command,
        &cmd_version,    &cmd_completion,   &cmd_manual,      &cmd_support, NULL};
    const struct arg_command root = {
        .name = "chronos",
        .summary = "a distributed job scheduler",
        .details = ROOT_DETAILS,
        .examples =
            "  chronos dev\n"
            "  chronos run --follow -- echo hello\n"
            "  chronos schedule create tick --every 5m -- echo tock",
        .common = "dev run ls logs schedule status why",
        .topics = topics,
        ARG_OPTIONS(global_options, struct cli_common),
        .aliases = shortcuts,
        .children = children,
        .synonyms = synonyms,
    };

    if (argc >= 3 && describe(&root, argc, argv, &code))
        return code;
    if (argc == 2 && strcmp(argv[1], "--version") == 0)
        argv[1] = version;
    return args_dispatch(&root, argc, argv);
}

/* Both are reached only with words that describe() does not take. */
static int run_completion(void *values, char **rest, _unused_ size_t rest_count) {
    (void) values;
    fprintf(stderr, "chronos completion: unsupported shell \"%.32s\"; use bash, zsh or fish\n",
            rest[0]);
    return EXIT_CODE_USAGE;
}

static int run_manual(void *values, char **rest, _unused_ size_t rest_count) {
    (void) values;
    fprintf(stderr, "chronos manual: invalid directory name; use \"chronos manual ./%.128s\"\n",
            rest[0]);
    return EXIT_CODE_USAGE;
}

/* Before the constructors of the libraries, some of which open descriptors of their own: only the
 * functions of .preinit_array run earlier (System V ABI, initialization functions). */
static void before_libraries(int argc, char **argv, char **envp) {
    (void) argc, (void) argv, (void) envp;
    if (standard_files_open() < 0)
        _exit(EXIT_CODE_FAILED);
}
__attribute__((section(".preinit_array"),
               used)) static void (*const preinit)(int, char **, char **) = before_libraries;

/* Output that is lost is a failure: whoever redirects it to a full disk would take it for whole. Of
 * a reader that has gone nobody wants to be told (chronos job list | head -1). */
static int end_output(int code) {
    int r = standard_output_end();

    if (r == 0)
        return code;
    if (r != -EPIPE && code == EXIT_CODE_OK)
        (void) fprintf(stderr, "chronos: standard output: %s\n", strerror(-r));
    return code == EXIT_CODE_OK ? EXIT_CODE_FAILED : code;
}

/* What a join token has of secrets would stand in the list of processes for as long as this one
 * runs. The words themselves go on as copies. */
static void hide_tokens(int argc, char **argv) {
    for (int i = 1; i < argc; i++) {
        char *begin = strstr(argv[i], JOIN_TOKEN_PREFIX), *copy = begin ? strdup(argv[i]) : NULL;

        if (!copy)
            continue;
        argv[i] = copy;
        memset(begin + strlen(JOIN_TOKEN_PREFIX), '*', strlen(begin + strlen(JOIN_TOKEN_PREFIX)));
    }
}

static void on_fatal_signal(_unused_ int sig, siginfo_t *info, _unused_ void *context) {
    const bool is_drained = log_queue_drain(&stderr_sink.queue, CRASH_DRAIN_MS);

    crash_report(is_drained ? STDERR_FILENO : -1, info);
}

int main(int argc, char **argv) {
    static char signal_stack[CRASH_STACK_BYTES];
    int code;

    crash_install(on_fatal_signal, signal_stack);
    /* A closed pipe is an error of write(2), not the end of the process. */
    (void) signal(SIGPIPE, SIG_IGN);
    if (argc < 1)
        return EXIT_CODE_USAGE;
    if (argc == 4 && strcmp(argv[1], HTTP_HELPER_COMMAND) == 0)
        http_helper_main(argv[2], argv[3]);
    if (argc == 3 && strcmp(argv[1], CRON_MIRROR_COMMAND) == 0)
        return mirror_main(argv[2]);
    hide_tokens(argc, argv);
    code = end_output(dispatch(argc, argv));
    log_sink_drain(&stderr_sink);
    return code;
}
