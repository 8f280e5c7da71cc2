/* ListRuns: pages of the runs of workflows. It scans the jobs like ListJobs, and takes the first
 * job of each run. Thread: the event loop. */
#include "server/api/jobs/job_listing.h"
#include "server/api/workflows/run_view.h"

#include "chronos/v1/schedule_service.pb-c.h"

struct run_list {
    struct job_listing jobs; /* first */
    Chronos__V1__JobState state;
};

static int add_run(struct job_listing *jobs, uint64_t seq, const struct record_job *rec) {
    const struct run_list *l = CONTAINER_OF(jobs, struct run_list, jobs);
    struct run_record record;
    Chronos__V1__Run *run;
    int r;

    if (rec->run_first != seq)
        return 0;
    r = run_view_read(jobs->base.api, seq, &record);
    if (r == 0)
        r = run_view_build(jobs->base.call, &record, /* with_results= */ false, &run);
    if (r != 0 || (l->state != 0 && run->state != l->state))
        return MIN(r, 0);
    return listing_add_message(&jobs->base, &run->base);
}

void handle_list_runs(struct api_call *call, void *request) {
    const Chronos__V1__ListRunsRequest *req = request;
    Chronos__V1__ListJobsRequest jobs = CHRONOS__V1__LIST_JOBS_REQUEST__INIT;
    struct run_list *l = job_listing_new(call, &job_listing_kind, sizeof(*l));

    if (!l)
        return;
    l->jobs.base.page_size = req->page_size;
    l->jobs.add = add_run;
    l->state = req->state;
    jobs.schedule = req->schedule;
    jobs.page_token = req->page_token;
    jobs.consistency = req->consistency;
    job_listing_start(&l->jobs, &jobs);
}
