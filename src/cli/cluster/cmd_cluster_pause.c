/* `chronos cluster pause, resume`: all work stops, and goes on. */
#include "cli/cluster/cmd_cluster.h"

#include "cli/common.h"

#include "chronos/v1/cluster_service.pb-c.h"

struct pause_values {
    struct cli_common common;
    const char *reason;
};

static int set(const struct cli_common *common, const char *what,
               const Chronos__V1__SetWorkPauseRequest *req, const char *done, const char *already) {
    Chronos__V1__SetWorkPauseResponse *res = NULL;
    int r =
        cluster_call(common, what, "SetWorkPause", &req->base,
                     &chronos__v1__set_work_pause_response__descriptor, (ProtobufCMessage **) &res);

    if (r != EXIT_CODE_OK)
        return r;
    if (common->output == CLI_JSON)
        r = cli_print_message(&res->base);
    else
        printf("%s\n", res->changed ? done : already);
    protobuf_c_message_free_unpacked(&res->base, NULL);
    return r;
}

static int run_pause(void *values, char **rest, size_t rest_count) {
    const struct pause_values *v = values;
    Chronos__V1__SetWorkPauseRequest req = CHRONOS__V1__SET_WORK_PAUSE_REQUEST__INIT;

    (void) rest;
    ASSERT(rest_count == 0);
    req.on = true;
    req.reason = (char *) (uintptr_t) v->reason; /* packing reads only */
    return set(&v->common, "cluster pause", &req,
               "All work is paused: no job is assigned, no schedule fires. What runs goes on.",
               "All work was paused already.");
}

static int run_resume(void *values, char **rest, size_t rest_count) {
    const struct cli_common *common = values;
    const Chronos__V1__SetWorkPauseRequest req = CHRONOS__V1__SET_WORK_PAUSE_REQUEST__INIT;

    (void) rest;
    ASSERT(rest_count == 0);
    return set(common, "cluster resume", &req, "Work goes on.", "Work was not paused.");
}

static const struct arg_option pause_options[] = {
    {"reason", 0, ARG_TEXT, "TEXT", "shown by \"cluster status\" and \"why\"", "", NULL,
     offsetof(struct pause_values, reason), 0, 0},
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_cluster_pause = {
    .name = "pause",
    .summary = "assign no job and fire no schedule until resume",
    .details =
        "Jobs are still taken and wait. What runs goes on. Ticks that are due meanwhile are\n"
        "recorded as paused and not run later.",
    .examples = "  chronos cluster pause --reason 'database upgrade'",
    .options = pause_options,
    .options_count = ARRAY_LEN(pause_options),
    .values_bytes = sizeof(struct pause_values),
    .run = run_pause,
};

static const struct arg_option resume_options[] = {CLI_COMMON_OPTIONS};

const struct arg_command cmd_cluster_resume = {
    .name = "resume",
    .summary = "let the work of a paused cluster go on",
    .details = "Also after \"chronos restore --paused\".",
    .examples = "  chronos cluster resume",
    .options = resume_options,
    .options_count = ARRAY_LEN(resume_options),
    .values_bytes = sizeof(struct cli_common),
    .run = run_resume,
};
