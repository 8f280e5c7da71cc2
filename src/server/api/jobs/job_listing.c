#include "server/api/jobs/job_listing.h"

#include "core/fsm/index/find.h"
#include "core/fsm/jobs/batch_view.h"
#include "lib/secrets/masked.h"
#include "server/api/access/access.h"
#include "server/api/access/redact.h"
#include "server/api/page_token.h"

#include <errno.h>
#include <stdlib.h>

#define SEARCH_MS_MAX 500 /* for one page of a search that has to read every candidate */
#define ITEM_ARENA_BYTES_MAX (8UL * 1024 * 1024)

static_assert(PAGE_TOKEN_TEXT_BYTES <= LISTING_TOKEN_TEXT_BYTES, "a token fits into the answer");

void job_listing_free(struct listing *base) {
    struct job_listing *l = CONTAINER_OF(base, struct job_listing, base);

    job_filter_done(&l->filter);
    free(l);
}

void job_listing_token(const struct listing *base, char ret[LISTING_TOKEN_TEXT_BYTES]) {
    const struct job_listing *l = CONTAINER_OF(base, const struct job_listing, base);

    if (l->next_seq > 0)
        page_token_format(&(struct page_token){.ascending = l->filter.ascending,
                                               .next_seq = l->next_seq,
                                               .filter_hash = job_filter_hash(&l->filter),
                                               .first_index = base->index},
                          ret);
}

static bool has_password(const struct fsm_label *labels, size_t count) {
    for (size_t i = 0; i < count; i++)
        if (masked_label_has_password(labels[i].key, labels[i].value))
            return true;
    return false;
}

/* Returns 1 if the job @seq, which the filter has selected, also matches in the form that the
 * caller sees. Otherwise a search could confirm the guess of a password. Returns 0 if it does not
 * match, or a negative error. */
static int matches_masked(const struct job_listing *l, uint64_t seq, struct record_job rec,
                          bool is_item) {
    _cleanup_(arena_done) struct arena own = {.max_bytes = ITEM_ARENA_BYTES_MAX};
    struct job_filter f = l->filter;
    int r;

    if (access_sees_values(l->token) ||
        (!f.command_contains && !f.error_contains && !f.input_matches &&
         !has_password(f.labels, f.labels_count) && !has_password(f.params, f.params_count)))
        return 1;
    f.cause = 0; /* masking can change the cause */
    r = redact_job(l->base.call, seq, &rec, &own);
    if (r < 0)
        return r;
    return is_item ? job_filter_finds(&f, &rec) : job_filter_apply(&f, &rec) == JOB_FILTER_TAKE;
}

/* Returns 1 if one of the first FSM_ITEMS_SEEN_MAX failed items of the step @seq matches, 0 if none
 * does, or a negative error. */
static int search_items(const struct job_listing *l, uint64_t seq, const struct record_job *step) {
    struct fsm *f = replica_fsm(l->base.api->replica);
    const uint32_t total = fsm_batch_of(step).total;
    _cleanup_(arena_done) struct arena own = {.max_bytes = ITEM_ARENA_BYTES_MAX};
    struct fsm_slots slots = {.batch = seq};
    int r = 0;

    for (uint32_t i = 0, failed = 0; r >= 0 && i < total && failed < FSM_ITEMS_SEEN_MAX; i++) {
        struct record_job item;
        struct fsm_slot slot;

        r = fsm_batch_slot(f, &slots, i, &slot);
        if (r != 0 || slot.state != CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED)
            continue;
        failed++;
        arena_clear(&own);
        if ((r = fsm_read_job_flat(f, slot.seq, &own, &item)) == 0 &&
            job_filter_finds(&l->filter, &item) &&
            (r = matches_masked(l, slot.seq, item, /* is_item= */ true)) > 0)
            return 1;
    }
    return MIN(r, 0);
}

/* Returns true if @rec keeps a schedule failing whose former name now belongs to another one. */
static bool is_of_former_holder(const struct job_listing *l, const struct record_job *rec) {
    const struct fsm_schedule *s =
        l->holder != 0 && record_is_open_failure(rec)
            ? fsm_schedule_by_seq(replica_fsm(l->base.api->replica), record_job_schedule(rec))
            : NULL;

    return s && s->seq != l->holder && s->broken;
}

static int on_record(void *arg, uint64_t seq, const struct record_job *rec) {
    struct job_listing *l = arg;
    const enum job_filter_verdict verdict = job_filter_apply(&l->filter, rec);
    int r = 0;

    if (verdict == JOB_FILTER_STOP)
        return 1;
    if (verdict != JOB_FILTER_SKIP && access_sees_job(l->token, rec) &&
        !is_of_former_holder(l, rec))
        r = verdict == JOB_FILTER_ITEMS ? search_items(l, seq, rec)
                                        : matches_masked(l, seq, *rec, /* is_item= */ false);
    if (r > 0)
        r = l->add(l, seq, rec);
    if (r > 0) /* the first job of the next page */
        l->next_seq = seq;
    if (r != 0)
        return r;
    l->next_seq = l->filter.ascending ? seq + 1 : seq - 1;
    return listing_pause(&l->base);
}

void job_listing_begin(struct listing *base) {
    struct job_listing *l = CONTAINER_OF(base, struct job_listing, base);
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

/* Jobs keep the name that their schedule had. A search for failures must nevertheless find those
 * that keep a renamed schedule failing. Returns 0 or a negative error. */
static int find_renamed(struct api *a, struct job_listing *l) {
    struct fsm *f = replica_fsm(a->replica);
    struct fsm_run runs[FSM_SCHEDULE_RUNS_MAX];
    Chronos__Internal__V1__ScheduleRecord *rec;
    const struct fsm_schedule *s;
    int r = fsm_schedule_find(f, slice_of_text(l->filter.schedule), &s);

    l->holder = r == 0 ? s->seq : 0;
    arena_clear(&a->scratch);
    if (r != 0 || !s->broken || (r = fsm_read_schedule(f, s->seq, &a->scratch, &rec)) != 0 ||
        rec->updated_at_ms == rec->created_at_ms)
        return MIN(r, 0);
    if (rec->open_failures > 0)
        l->filter.renamed = s->seq;
    /* This search cannot use the index of names, so it needs a failed run with another name. */
    for (size_t i = fsm_schedule_runs(rec, runs); r >= 0 && i > 0 && l->filter.renamed == 0; i--) {
        struct record_job job;

        arena_clear(&a->scratch);
        if (runs[i - 1].state == CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED &&
            (r = fsm_read_job_flat(f, runs[i - 1].job_seq, &a->scratch, &job)) == 0 &&
            !slice_is(job.schedule, l->filter.schedule))
            l->filter.renamed = s->seq;
    }
    return MIN(r, 0);
}

int job_listing_scan(struct listing *base) {
    struct job_listing *l = CONTAINER_OF(base, struct job_listing, base);
    struct api *a = base->api;
    uint64_t at = l->next_seq;
    struct fsm_query q;
    int r;

    if (at == 0)
        return 0;
    if (l->filter.schedule &&
        (l->filter.open_failures ||
         l->filter.states == 1U << CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED) &&
        (r = find_renamed(a, l)) < 0)
        return r;
    l->token = access_token(base->call);
    job_filter_query(&l->filter, &q);
    q.queue_patterns = l->token ? l->token->queues : NULL;
    r = fsm_find_jobs(replica_fsm(a->replica), &q, &at, l->filter.ascending, &a->scratch, on_record,
                      l);
    if (r == FSM_FIND_MORE) {
        l->next_seq = at;
        base->outcome = LISTING_MORE;
    }
    return MIN(r, 0);
}

void job_listing_fail(struct listing *base, int r) {
    if (r == -ENOSPC || r == -EDQUOT) /* what is not in the store yet is not in order */
        api_fail_because(
            base->call, RPC_UNAVAILABLE, RPC_REASON_DISK_FULL,
            "this node cannot list jobs while its disk is full; retry at another node");
    else
        api_fail_read(base->call, "a job", r);
}

/* Returns 0, 1 with a message for INVALID_ARGUMENT, or -ENOMEM. */
static int take_request(struct job_listing *l, const Chronos__V1__ListJobsRequest *req,
                        struct errtext *reterr) {
    struct page_token token;
    int r = job_filter_init(&l->filter, req, reterr);

    if (r != 0)
        return r;
    if (l->filter.error_contains || l->filter.input_matches || l->filter.search_inputs ||
        req->group_by_error)
        l->base.ms_max = MIN(l->base.ms_max, (uint64_t) SEARCH_MS_MAX);
    if (req->page_token[0] == '\0')
        return 0;
    if (page_token_parse(req->page_token, &token) != 0) {
        errtext_set(reterr, "page_token: is not the next_page_token of an earlier response");
        return 1;
    }
    if (token.filter_hash != job_filter_hash(&l->filter) ||
        token.ascending != l->filter.ascending) {
        errtext_set(reterr,
                    "page_token: belongs to a request with different filters or a different order");
        return 1;
    }
    l->next_seq = token.next_seq;
    l->base.index = MAX(token.first_index, 1UL);
    return 0;
}

const struct listing_kind job_listing_kind = {.begin = job_listing_begin,
                                              .scan = job_listing_scan,
                                              .fail = job_listing_fail,
                                              .token = job_listing_token,
                                              .free = job_listing_free,
                                              .clock_every = JOB_LISTING_CLOCK_EVERY};

void *job_listing_new(struct api_call *call, const struct listing_kind *kind, size_t bytes) {
    struct job_listing *l;

    if (!listing_allowed(call))
        return NULL;
    l = calloc(1, bytes);
    if (l)
        listing_init(&l->base, kind, call);
    else
        api_fail_memory(call);
    return l;
}

void job_listing_start(struct job_listing *l, const Chronos__V1__ListJobsRequest *req) {
    struct errtext e;
    int r = take_request(l, req, &e);

    if (r == 0) {
        listing_start(&l->base, req->consistency);
        return;
    }
    if (r > 0)
        api_fail(l->base.call, RPC_INVALID_ARGUMENT, "%s", e.s);
    else
        api_fail_memory(l->base.call);
    listing_free(&l->base);
}
