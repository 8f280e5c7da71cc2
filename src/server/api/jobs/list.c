/* ListJobs: pages of jobs; job_listing.h does the scan. `index` is the one from before the first
 * record of the first page was read, so a watch that begins there misses nothing.
 * Thread: the loop's. */
#include "server/api/access/redact.h"
#include "server/api/jobs/convert.h"
#include "server/api/jobs/job_listing.h"

#include <errno.h>
#include <stdlib.h>

struct api_list {
    struct job_listing jobs; /* first */
    bool with_output;
};

/* Removes the output of @rec and of its earlier attempts. Returns 0 or -ENOMEM. */
static int omit_output(struct record_job *rec, struct arena *arena) {
    struct wire_reader items = wire_reader_of(rec->earlier);
    struct wire_field item;
    uint8_t *begin, *p;

    rec->output_tail = slice_of(NULL, 0);
    if (rec->earlier.len == 0)
        return 0;
    p = begin = arena_alloc(arena, rec->earlier.len);
    if (!p)
        return -ENOMEM;
    while (wire_next(&items, &item) == 0 && item.type == WIRE_LEN) {
        item.bytes.len = wire_bytes_below(item.bytes, FIELD_EARLIER_ATTEMPT_OUTPUT_TAIL);
        p = wire_put_bytes(p, item.number, item.bytes);
    }
    rec->earlier = slice_of(begin, (size_t) (p - begin));
    return 0;
}

static int add_job(struct job_listing *jobs, uint64_t seq, const struct record_job *rec) {
    const struct api_list *l = CONTAINER_OF(jobs, struct api_list, jobs);
    struct api *a = jobs->base.api;
    struct record_job shown = *rec;
    struct convert_facts facts = convert_facts_of(a->replica, seq);
    struct slice job;
    int r = redact_job(jobs->base.call, seq, &shown, &a->scratch);
    const struct record_job whole = shown;

    facts.with_output = &whole;
    if (r == 0)
        r = redact_progress(jobs->base.call, seq, rec, &facts.progress, &a->scratch);
    if (r == 0 && !l->with_output)
        r = omit_output(&shown, &a->scratch);
    if (r < 0)
        return r;
    r = convert_job(seq, &shown, facts, &a->scratch, &job);
    return r < 0 ? r : listing_add(&jobs->base, job);
}

void handle_list_jobs(struct api_call *call, void *request) {
    const Chronos__V1__ListJobsRequest *req = request;
    struct api_list *l;

    if (req->group_by_error) {
        failure_groups_list(call, req);
        return;
    }
    l = job_listing_new(call, &job_listing_kind, sizeof(*l));
    if (!l)
        return;
    l->jobs.base.page_size = req->page_size;
    l->jobs.add = add_job;
    l->with_output = req->with_output;
    job_listing_start(&l->jobs, req);
}
