#include "cli/job/job_filter.h"

#include "cli/field_options.h"

#define AT(field) offsetof(struct job_filter, field)

static const struct arg_option options[] = {
    {"label", 'l', ARG_LIST, "KEY=VALUE", "only jobs with this label", NULL, NULL, AT(labels), 0,
     0},
    {"queue", 'q', ARG_STRING, "NAME", "only jobs of this queue", NULL, NULL, AT(queue), 0, 0},
    {"schedule", 0, ARG_STRING, "NAME", "only runs of this schedule", NULL, NULL, AT(schedule), 0,
     0},
    {"contains", 0, ARG_STRING, "TEXT", "only jobs with this text in the command or name", NULL,
     NULL, AT(contains), 0, 0},
    {"since", 0, ARG_STRING, "TIME", "only jobs created at or after: 15m (ago), 03:00, 2026-07-01",
     NULL, NULL, AT(since), 0, 0},
    {"until", 0, ARG_STRING, "TIME", "only jobs created before", NULL, NULL, AT(until), 0, 0},
};

static bool option_at(size_t i, struct arg_option *ret) {
    if (i >= ARRAY_LEN(options))
        return false;
    *ret = options[i];
    return true;
}

const struct arg_group job_filter_options = {"Which jobs", option_at};

static const struct schedule_field labels = {
    .key = "labels",
    .kind = SCHEDULE_MAP,
    .offset = offsetof(Chronos__V1__ListJobsRequest, labels),
    .count_offset = offsetof(Chronos__V1__ListJobsRequest, n_labels),
    .entry = &chronos__v1__list_jobs_request__labels_entry__descriptor,
};

static char *text(const char *s) {
    return (char *) (uintptr_t) (s ? s : ""); /* packing reads only */
}

int job_filter_fill(const struct job_filter *f, Chronos__V1__ListJobsRequest *req,
                    struct arena *arena) {
    req->queue = text(f->queue);
    req->command_contains = text(f->contains);
    req->schedule = text(f->schedule);
    for (size_t i = 0; i < f->labels.count; i++)
        if (field_options_pair("label", &labels, &req->base, f->labels.items[i], arena) != 0)
            return EXIT_CODE_USAGE;
    if (f->since && cli_time("since", f->since, /* ahead= */ false, &req->created_after_ms) != 0)
        return EXIT_CODE_USAGE;
    return f->until ? cli_time("until", f->until, /* ahead= */ false, &req->created_before_ms) : 0;
}

/* A node of an older release would leave the labels out, and find all jobs. */
int job_filter_check(struct client *c, const Chronos__V1__ListJobsRequest *req) {
    struct client_error e;
    uint32_t level = 0;

    if (req->n_labels == 0)
        return 0;
    if (client_feature_level(c, &level, &e) != 0)
        return cli_fail("list", &e);
    if (level >= 2)
        return 0;
    e = (struct client_error){.code = RPC_FAILED_PRECONDITION};
    (void) snprintf(e.message, sizeof(e.message),
                    "not all nodes of the cluster can search for labels yet; upgrade them first");
    return cli_fail("list", &e);
}
