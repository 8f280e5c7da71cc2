/* ListJobs: filters and pages of jobs; listing.h does the rest. `index` is the one from before the
 * first record of the first page was read, so a watch that begins there misses nothing.
 * Thread: the loop's. */
#include "server/api/listing.h"

#include "server/api/access/access.h"
#include "server/api/jobs/convert.h"
#include "server/api/jobs/job_filter.h"
#include "server/api/page_token.h"
#include "core/fsm/index/find.h"
#include "lib/domain/job_id.h"

#include <errno.h>
#include <stdlib.h>

#define CLOCK_EVERY 64

struct api_list {
    struct listing l; /* first */
    struct job_filter filter;
    bool with_output;
    uint64_t next_seq;             /* where the scan goes on */
    const struct fsm_token *token; /* the caller's, during a slice */
};

STATIC_ASSERT(PAGE_TOKEN_TEXT_BYTES <= LISTING_TOKEN_TEXT_BYTES, "a token fits into the answer");

static void list_free(struct listing *base) {
    struct api_list *l = CONTAINER_OF(base, struct api_list, l);

    job_filter_done(&l->filter);
    free(l);
}

static void list_token(const struct listing *base, char ret[LISTING_TOKEN_TEXT_BYTES]) {
    const struct api_list *l = CONTAINER_OF(base, const struct api_list, l);

    if (l->next_seq > 0)
        page_token_format(&(struct page_token){.ascending = l->filter.ascending,
                                               .next_seq = l->next_seq,
                                               .filter_hash = job_filter_hash(&l->filter),
                                               .first_index = base->index},
                          ret);
}

/* ---- the scan -------------------------------------------------------------------------------- */

static int add_job(struct api_list *l, uint64_t seq, const struct record_job *rec) {
    struct api *a = l->l.api;
    struct record_job shown = *rec;
    struct slice job;
    int r = access_hide_values(l->token, &shown.spec, &a->scratch);

    if (r < 0)
        return r;
    if (!l->with_output)
        shown.output_tail = slice_of(NULL, 0);
    r = convert_job(seq, &shown, convert_facts_of(replica_fsm(a->replica), seq), &a->scratch, &job);
    return r < 0 ? r : listing_add(&l->l, job);
}

static int on_record(void *arg, uint64_t seq, const struct record_job *rec) {
    struct api_list *l = arg;
    int r;

    switch (job_filter_apply(&l->filter, rec)) {
    case JOB_FILTER_STOP:
        return 1;
    case JOB_FILTER_TAKE:
        if (!access_sees_job(l->token, rec))
            break;
        r = add_job(l, seq, rec);
        if (r > 0)
            l->next_seq =
                seq; /* the first of the next page; only now it is known that there is one */
        if (r != 0)
            return r;
        break;
    case JOB_FILTER_SKIP:
        break;
    }
    l->next_seq = l->filter.ascending ? seq + 1 : seq - 1;
    return listing_pause(&l->l);
}

static void list_begin(struct listing *base) {
    struct api_list *l = CONTAINER_OF(base, struct api_list, l);
    struct api *a = base->api;
    struct fsm *f = replica_fsm(a->replica);
    uint64_t at;

    if (base->index != 0)
        return;
    base->index = replica_applied(a->replica);
    l->next_seq = l->filter.ascending ? 1 : fsm_next_seq(f);
    /* What cannot be read here is read again, and told, by the scan. */
    if (l->filter.ascending && l->filter.created_after_ms > 0 &&
        fsm_first_created(f, l->filter.created_after_ms, &at) == 0)
        l->next_seq = at;
    if (!l->filter.ascending && l->filter.created_before_ms < INT64_MAX &&
        fsm_first_created(f, l->filter.created_before_ms, &at) == 0)
        l->next_seq = at;
}

static int list_scan(struct listing *base) {
    struct api_list *l = CONTAINER_OF(base, struct api_list, l);
    struct api *a = base->api;
    uint64_t at = l->next_seq;
    struct fsm_query q;
    int r;

    if (at == 0)
        return 0;
    l->token = access_token(base->call);
    job_filter_query(&l->filter, &q);
    r = fsm_find_jobs(replica_fsm(a->replica), &q, &at, l->filter.ascending, &a->scratch, on_record,
                      l);
    if (r == FSM_FIND_MORE) {
        l->next_seq = at;
        base->outcome = LISTING_MORE;
    }
    return MIN(r, 0);
}

static void list_fail(struct listing *l, int r) {
    if (r == -ENOSPC || r == -EDQUOT) /* what is not in the store yet is not in order */
        api_fail_because(l->call, RPC_UNAVAILABLE, RPC_REASON_DISK_FULL,
                         "this node cannot list jobs while its disk is full; ask another node");
    else
        api_fail_read(l->call, "a job", r);
}

static const struct listing_kind list_kind = {.begin = list_begin,
                                              .scan = list_scan,
                                              .fail = list_fail,
                                              .token = list_token,
                                              .free = list_free,
                                              .clock_every = CLOCK_EVERY};

/* ---- the call -------------------------------------------------------------------------------- */

/* 0; 1 with a text for INVALID_ARGUMENT; -ENOMEM. */
static int list_init(struct api_list *l, const Chronos__V1__ListJobsRequest *req,
                     struct errtext *reterr) {
    struct page_token token;
    int r;

    if (req->page_size > LISTING_PAGE_SIZE_MAX) {
        errtext_set(reterr, "page_size: must be at most %d", LISTING_PAGE_SIZE_MAX);
        return 1;
    }
    r = job_filter_init(&l->filter, req, reterr);
    if (r != 0)
        return r;
    l->l.page_size = req->page_size == 0 ? LISTING_PAGE_SIZE_DEFAULT : req->page_size;
    l->with_output = req->with_output;
    if (req->page_token[0] == '\0')
        return 0;
    if (page_token_parse(req->page_token, &token) != 0) {
        errtext_set(reterr, "page_token: is not the next_page_token of an earlier answer");
        return 1;
    }
    if (token.filter_hash != job_filter_hash(&l->filter) ||
        token.ascending != l->filter.ascending) {
        errtext_set(reterr, "page_token: belongs to a request with other filters or order");
        return 1;
    }
    l->next_seq = token.next_seq;
    l->l.index = MAX(token.first_index, 1UL);
    return 0;
}

void list_on_call(struct api_call *call, void *request) {
    const Chronos__V1__ListJobsRequest *req = request;
    struct api_list *l;
    struct errtext e;
    int r;

    if (!listing_allowed(call))
        return;
    l = calloc(1, sizeof(*l));
    if (!l) {
        api_fail_memory(call);
        return;
    }
    listing_init(&l->l, &list_kind, call);
    r = list_init(l, req, &e);
    if (r == 0) {
        listing_start(&l->l, req->consistency);
        return;
    }
    if (r > 0)
        api_fail(call, RPC_INVALID_ARGUMENT, "%s", e.s);
    else
        api_fail_memory(call);
    listing_free(&l->l);
}
