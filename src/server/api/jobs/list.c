/* ListJobs: pages of jobs; job_listing.h does the scan. `index` is the one from before the first
 * record of the first page was read, so a watch that begins there misses nothing.
 * Thread: the loop's. */
#include "server/api/access/redact.h"
#include "server/api/jobs/convert.h"
#include "server/api/jobs/job_listing.h"

#include <stdlib.h>

struct api_list {
    struct job_listing jobs; /* first */
    bool with_output;
};

static int add_job(struct job_listing *jobs, uint64_t seq, const struct record_job *rec) {
    const struct api_list *l = CONTAINER_OF(jobs, struct api_list, jobs);
    struct api *a = jobs->base.api;
    struct record_job shown = *rec;
    struct slice job;
    int r = redact_job(jobs->base.call, &shown, &a->scratch);

    if (r < 0)
        return r;
    if (!l->with_output)
        shown.output_tail = slice_of(NULL, 0);
    r = convert_job(seq, &shown, convert_facts_of(a->replica, seq), &a->scratch, &job);
    return r < 0 ? r : listing_add(&jobs->base, job);
}

void handle_list_jobs(struct api_call *call, void *request) {
    const Chronos__V1__ListJobsRequest *req = request;
    struct api_list *l;

    l = job_listing_new(call, &job_listing_kind, sizeof(*l));
    if (!l)
        return;
    l->jobs.base.page_size = req->page_size;
    l->jobs.add = add_job;
    l->with_output = req->with_output;
    job_listing_start(&l->jobs, req);
}
