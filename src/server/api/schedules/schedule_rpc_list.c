/* ListSchedules: filters and pages of schedules by name; listing.h does the rest.
 * Thread: the loop's. */
#include "server/api/listing.h"
#include "server/api/schedules/schedule_rpc.h"

#include "base/patterns.h"
#include "core/fsm/schedules/schedule_names.h"
#include "server/api/access/access.h"
#include "server/api/schedules/schedule_page.h"
#include "lib/job/job_payload.h"

#include <stdlib.h>
#include <string.h>
#include <xxhash.h>

#define CLOCK_EVERY 8 /* each may be decoded and searched */
#define SOONEST_MAX 100UL
#define SKIPS_PER_RECORD 64 /* skipping this many schedules costs as much as reading one */
#define FEW_TIES 512 /* reading this many schedules is faster than searching the index of names */

struct schedule_rpc_list {
    struct listing l;   /* first */
    struct arena arena; /* owns req */
    Chronos__V1__ListSchedulesRequest *req;
    char cron_worker[FSM_WORKER_ID_BYTES_MAX + 1]; /* see schedule_rpc_list(); may be empty */
    uint64_t filter_hash;
    struct overdue_rule overdue; /* of the current slice */
    struct schedule_page next;   /* where the scan goes on; name "" = from the beginning */
    /* With soonest_first: the schedules that run next, in order, and one spare element. */
    struct soonest {
        int64_t at_ms;
        uint64_t seq;
        char name[FSM_SCHEDULE_NAME_BYTES_MAX + 1];
    } soonest[SOONEST_MAX + 1];
    size_t soonest_count;
    uint64_t rank_from; /* the number of the next schedule to rank */
    /* Names are not in memory, so the first pass only counts the schedules that may tie for the
     * last place. A second pass reads them all if they are few, or else the first ones by name. */
    enum { RANK_TIMES, RANK_TIES_BY_NUMBER, RANK_TIES_BY_NAME } pass;
    size_t ties; /* the count for the time tie_ms */
    int64_t tie_ms;
    size_t hint;          /* for ticks_earliest_ms() */
    struct u64map causes; /* with brief_repeats: the hashes of the causes on the page */
    /* Each schedule in the caller's scope has one of these name bits, unless there are none. */
    uint64_t scope_bits[PATTERNS_LIST_KEYS_MAX];
    size_t scope_bits_count;
};

static_assert(SCHEDULE_PAGE_TEXT_BYTES <= LISTING_TOKEN_TEXT_BYTES, "a token fits into the answer");

static void list_free(struct listing *base) {
    struct schedule_rpc_list *l = CONTAINER_OF(base, struct schedule_rpc_list, l);

    u64map_done(&l->causes);
    arena_done(&l->arena);
    free(l);
}

static void list_token(const struct listing *base, char ret[LISTING_TOKEN_TEXT_BYTES]) {
    const struct schedule_rpc_list *l = CONTAINER_OF(base, const struct schedule_rpc_list, l);
    struct schedule_page next = l->next;

    next.filter_hash = l->filter_hash;
    if (!l->req->soonest_first)
        schedule_page_format(&next, ret);
}

/* ---- filters --------------------------------------------------------------------------------- */

bool schedule_rpc_has_labels(const Chronos__V1__ScheduleSpec *spec,
                             Chronos__V1__ListSchedulesRequest__LabelsEntry *const *labels,
                             size_t count) {
    for (size_t i = 0; i < count; i++) {
        bool found = false;

        for (size_t k = 0; k < spec->n_labels && !found; k++)
            found = strcmp(labels[i]->key, spec->labels[k]->key) == 0 &&
                    strcmp(labels[i]->value, spec->labels[k]->value) == 0;
        if (!found)
            return false;
    }
    return true;
}

/* Returns true if the host, the image or the payload contains @text, ignoring case. */
static bool job_mentions(const Chronos__V1__JobSpec *job, const char *text) {
    char *const *words;
    size_t count = job_payload_words(job, &words);
    _cleanup_(buf_done) struct buf line = {.max = (size_t) 2 * SCHEMA_JOB_SPEC_BYTES_MAX};
    bool found;
    int r = 0;

    if (strcasestr(job->host, text) || (job->container && strcasestr(job->container->image, text)))
        return true;
    for (size_t i = 0; r == 0 && i < count; i++)
        r = buf_printf(&line, "%s ", words[i]);
    found = r == 0 && buf_append(&line, "", 1) == 0 && strcasestr((const char *) line.data, text);
    return found;
}

static bool mentions(const Chronos__V1__ScheduleSpec *spec, const char *text) {
    if (strcasestr(spec->name, text) || strcasestr(spec->description, text))
        return true;
    for (size_t i = 0; i < spec->n_steps; i++)
        if (strcasestr(spec->steps[i]->name, text) || job_mentions(spec->steps[i]->job, text))
            return true;
    return spec->n_steps == 0 && job_mentions(spec->job, text);
}

/* What can be told before the definition is decoded. */
static bool wanted_by_state(struct schedule_rpc_list *l, const struct fsm_schedule *s) {
    if ((l->req->only_alarmed && !s->alarmed) || (l->req->only_by_host && s->host == 0))
        return false;
    if (((l->req->only_broken && !s->broken) || (l->req->only_unwell && s->health == 0)) &&
        overdue_of(&l->overdue, s).since_ms == 0)
        return false;
    return !l->req->only_paused || fsm_schedule_paused(replica_fsm(l->l.api->replica), s,
                                                       replica_wall(l->l.api->replica).ms);
}

static bool wanted(const struct schedule_rpc_list *l, const Chronos__V1__Schedule *v) {
    int64_t before_ms = l->req->next_before_ms;

    if (before_ms != 0 && (v->next_run_ms == 0 || v->next_run_ms >= before_ms))
        return false;
    if (l->req->cause[0] && strcmp(v->health->cause, l->req->cause) != 0)
        return false;
    if (l->cron_worker[0] && !cron_entry_is_of(v->spec, l->cron_worker))
        return false;
    return schedule_rpc_has_labels(v->spec, l->req->labels, l->req->n_labels) &&
           mentions(v->spec, l->req->search);
}

static uint64_t hash_filters(const Chronos__V1__ListSchedulesRequest *req) {
    uint64_t h =
        XXH3_64bits_withSeed(req->name_prefix, strlen(req->name_prefix),
                             (req->only_paused ? 1UL : 0) + (req->only_alarmed ? 2UL : 0) +
                                 (req->only_broken ? 4UL : 0) + (req->only_unwell ? 8UL : 0));

    h = XXH3_64bits_withSeed(req->name_contains, strlen(req->name_contains), h);
    if (req->search[0] != '\0')
        h = XXH3_64bits_withSeed(req->search, strlen(req->search), ~h);
    if (req->cause[0] != '\0')
        h = XXH3_64bits_withSeed(req->cause, strlen(req->cause), h + 1);
    h = XXH3_64bits_withSeed(&req->next_before_ms, sizeof(req->next_before_ms), h);
    for (size_t i = 0; i < req->n_labels; i++) {
        h = XXH3_64bits_withSeed(req->labels[i]->key, strlen(req->labels[i]->key), h);
        h = XXH3_64bits_withSeed(req->labels[i]->value, strlen(req->labels[i]->value), h);
    }
    return h;
}

/* ---- the scan -------------------------------------------------------------------------------- */

static bool is_before(const struct soonest *x, int64_t at_ms, const char *name) {
    return x->at_ms != at_ms ? x->at_ms < at_ms : strcmp(x->name, name) < 0;
}

static void rank(struct schedule_rpc_list *l, int64_t at_ms, uint64_t seq, const char *name) {
    struct soonest *x = l->soonest + l->soonest_count;

    for (size_t i = 0; i < l->soonest_count; i++)
        if (l->soonest[i].seq == seq)
            return;
    for (; x > l->soonest && !is_before(x - 1, at_ms, name); x--)
        *x = x[-1];
    *x = (struct soonest){.at_ms = at_ms, .seq = seq};
    (void) snprintf(x->name, sizeof(x->name), "%s", name);
    l->soonest_count += l->soonest_count < MIN(l->l.page_size, SOONEST_MAX);
}

/* Adds only the name and the health of @v to the page. */
static int add_brief(struct schedule_rpc_list *l, const Chronos__V1__Schedule *v) {
    Chronos__V1__ScheduleSpec spec = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    Chronos__V1__Schedule brief = CHRONOS__V1__SCHEDULE__INIT;

    spec.name = v->spec->name;
    brief.spec = &spec;
    brief.health = v->health;
    return listing_add_message(&l->l, &brief.base);
}

/* If the schedule matches, adds it to the page or, with @only_rank, to l->soonest. */
static int take(struct schedule_rpc_list *l, const struct fsm_schedule *s,
                const Chronos__Internal__V1__ScheduleRecord *rec, bool only_rank) {
    Chronos__V1__Schedule *v;
    int r;

    if (!wanted_by_state(l, s) ||
        !memmem(rec->job.data, rec->job.len, l->cron_worker, strlen(l->cron_worker)))
        return 0;
    r = schedule_rpc_view(l->l.call, s, rec, &l->l.api->scratch, &v);
    if (r < 0)
        return r;
    if (!wanted(l, v))
        return 0;
    if (only_rank && v->next_run_ms != 0)
        rank(l, v->next_run_ms, s->seq, rec->name);
    if (only_rank)
        return 0;
    if (l->req->brief_repeats && v->health->cause[0]) {
        const uint64_t cause = XXH3_64bits(v->health->cause, strlen(v->health->cause));

        if (u64map_get(&l->causes, cause))
            return add_brief(l, v);
        r = u64map_put(&l->causes, cause, l);
    }
    if (r == 0 && l->req->with_recent)
        r = schedule_rpc_view_recent(l->l.call, rec, &l->l.api->scratch, v);
    return r < 0 ? r : listing_add_message(&l->l, &v->base);
}

static int on_record(void *arg, const struct fsm_schedule *s,
                     const Chronos__Internal__V1__ScheduleRecord *rec) {
    struct schedule_rpc_list *l = arg;
    size_t prefix = strlen(l->req->name_prefix);

    if (strncmp(rec->name, l->req->name_prefix, prefix) != 0)
        return 1; /* names are in order: none follows either */
    (void) snprintf(l->next.name, sizeof(l->next.name), "%s", rec->name);
    l->l.cursor_is_hidden = !access_sees_schedule(access_token(l->l.call), rec);
    if (listing_pause(&l->l))
        return 1; /* this one is the first of the next slice */
    return !l->l.cursor_is_hidden && strcasestr(rec->name, l->req->name_contains)
               ? take(l, s, rec, l->req->soonest_first)
               : 0;
}

static void list_begin(struct listing *l) {
    l->index = replica_applied(l->api->replica);
}

static void take_scope(struct schedule_rpc_list *l) {
    const struct fsm_token *t = access_token(l->l.call);
    const struct pattern_keys keys = patterns_list_keys(t ? t->queues : "");

    l->scope_bits_count = keys.count;
    for (size_t i = 0; i < keys.count; i++)
        l->scope_bits[i] = schedule_name_bits(keys.items[i]);
}

static bool may_be_in_scope(const struct schedule_rpc_list *l, const struct fsm_schedule *s) {
    for (size_t i = 0; i < l->scope_bits_count; i++)
        if (schedule_may_name(s, l->scope_bits[i]))
            return true;
    return l->scope_bits_count == 0;
}

static bool may_see(void *arg, uint64_t seq) {
    const struct schedule_rpc_list *l = arg;
    const struct fsm_schedule *s = fsm_schedule_by_seq(replica_fsm(l->l.api->replica), seq);

    return !s || may_be_in_scope(l, s);
}

static int list_scan(struct listing *base) {
    struct schedule_rpc_list *l = CONTAINER_OF(base, struct schedule_rpc_list, l);
    char from[SCHEDULE_PAGE_NAME_BYTES_MAX + 1];

    if (l->req->only_by_host &&
        !fsm_schedule_next_by_host(replica_fsm(base->api->replica), &(size_t){0}))
        return 0;
    memcpy(from, l->next.name, sizeof(from));
    l->overdue = overdue_rule_of(base->api->replica);
    if ((l->req->only_broken || l->req->only_unwell) && !overdue_is_possible(&l->overdue))
        return fsm_scan_unwell(replica_fsm(base->api->replica), slice_of(from, strlen(from)),
                               &base->api->scratch, on_record, l);
    return fsm_scan_wanted(replica_fsm(base->api->replica), slice_of(from, strlen(from)),
                           &base->api->scratch, may_see, on_record, l);
}

/* Returns the last of the schedules that run next, or NULL if the page is not full. */
static const struct soonest *last_place(const struct schedule_rpc_list *l) {
    const size_t size = MIN(l->l.page_size, SOONEST_MAX);

    return l->soonest_count == size ? &l->soonest[size - 1] : NULL;
}

/* Returns true if the current pass must read @s. Counts the ties. */
static bool may_rank(struct schedule_rpc_list *l, const struct fsm_schedule *s) {
    const struct replica *r = l->l.api->replica;
    const int64_t earliest_ms = ticks_earliest_ms(r, s, &l->hint), now_ms = l->overdue.now_ms;
    const struct soonest *last = last_place(l);

    if (earliest_ms == INT64_MAX || (last && earliest_ms > last->at_ms) || !may_be_in_scope(l, s) ||
        (fsm_schedule_paused(replica_fsm(r), s, now_ms) &&
         schedule_rpc_pause_end_ms(replica_fsm(r), s, now_ms) == 0))
        return false;
    if (!last || earliest_ms < last->at_ms)
        return l->pass == RANK_TIMES;
    l->ties = earliest_ms == l->tie_ms ? l->ties + 1 : 1;
    l->tie_ms = earliest_ms;
    return l->pass != RANK_TIMES;
}

/* Ranks the schedules in the order of their numbers, and reads only those that may be next. */
static int rank_by_number(struct schedule_rpc_list *l) {
    struct api *a = l->l.api;
    struct fsm *f = replica_fsm(a->replica);
    const struct fsm_schedule *s = fsm_schedule_by_seq(f, l->rank_from);
    Chronos__Internal__V1__ScheduleRecord *rec;
    size_t skips = 0;
    int r = 0;

    for (s = s ? s : fsm_schedule_first(f); r == 0 && s; s = s->next) {
        if (s->seq < l->rank_from) /* the next one was deleted between two slices */
            continue;
        l->rank_from = s->seq;
        if (!may_rank(l, s)) {
            r = ++skips % SKIPS_PER_RECORD == 0 && listing_pause(&l->l);
            continue;
        }
        arena_clear(&a->scratch);
        r = fsm_read_schedule(f, s->seq, &a->scratch, &rec);
        if (r == 0)
            r = l->pass == RANK_TIMES || !is_before(last_place(l), l->tie_ms, rec->name)
                    ? on_record(l, s, rec)
                    : listing_pause(&l->l);
    }
    return MIN(r, 0);
}

static bool may_tie(void *arg, uint64_t seq) {
    struct schedule_rpc_list *l = arg;
    const struct fsm_schedule *s = fsm_schedule_by_seq(replica_fsm(l->l.api->replica), seq);

    return s && may_rank(l, s);
}

static int on_tie(void *arg, const struct fsm_schedule *s,
                  const Chronos__Internal__V1__ScheduleRecord *rec) {
    return strcmp(rec->name, last_place(arg)->name) >= 0 ? 1 : on_record(arg, s, rec);
}

static int rank_all(struct schedule_rpc_list *l) {
    struct api *a = l->l.api;
    char from[SCHEDULE_PAGE_NAME_BYTES_MAX + 1];

    l->overdue = overdue_rule_of(a->replica);
    if (l->pass == RANK_TIMES) {
        const int r = rank_by_number(l);

        if (r < 0 || l->l.outcome != LISTING_END || l->ties == 0 ||
            l->tie_ms != last_place(l)->at_ms)
            return r;
        l->pass = l->ties <= FEW_TIES ? RANK_TIES_BY_NUMBER : RANK_TIES_BY_NAME;
        l->rank_from = 0;
        l->next.name[0] = '\0';
    }
    if (l->pass == RANK_TIES_BY_NUMBER)
        return rank_by_number(l);
    memcpy(from, l->next.name, sizeof(from));
    return fsm_scan_wanted(replica_fsm(a->replica), slice_of_text(from), &a->scratch, may_tie,
                           on_tie, l);
}

/* With soonest_first, the slices only rank the schedules, and the last one fills the only page. */
static int scan(struct listing *base) {
    struct schedule_rpc_list *l = CONTAINER_OF(base, struct schedule_rpc_list, l);
    struct fsm *f = replica_fsm(base->api->replica);
    int r;

    take_scope(l);
    r = l->req->soonest_first && !l->req->name_prefix[0] ? rank_all(l) : list_scan(base);
    base->cursor_is_hidden = base->cursor_is_hidden || l->req->soonest_first;
    for (size_t i = 0; r == 0 && base->outcome == LISTING_END && i < l->soonest_count; i++) {
        const struct fsm_schedule *s = fsm_schedule_by_seq(f, l->soonest[i].seq);
        Chronos__Internal__V1__ScheduleRecord *rec;

        arena_clear(&base->api->scratch);
        r = s ? fsm_read_schedule(f, s->seq, &base->api->scratch, &rec) : 0;
        if (s && r == 0 && access_sees_schedule(access_token(base->call), rec))
            r = take(l, s, rec, /* only_rank= */ false);
    }
    return MIN(r, 0);
}

static void list_fail(struct listing *l, int r) {
    schedule_rpc_fail_read(l->call, "a schedule", r);
}

static const struct listing_kind list_kind = {.begin = list_begin,
                                              .scan = scan,
                                              .fail = list_fail,
                                              .token = list_token,
                                              .free = list_free,
                                              .clock_every = CLOCK_EVERY};

/* ---- the call -------------------------------------------------------------------------------- */

/* 0; 1: the call was failed. */
static int list_check(struct schedule_rpc_list *l) {
    const Chronos__V1__ListSchedulesRequest *req = l->req;

    l->filter_hash = hash_filters(req);
    if (req->page_token[0] == '\0') {
        (void) snprintf(l->next.name, sizeof(l->next.name), "%s", req->name_prefix);
        return 0;
    }
    if (schedule_page_parse(req->page_token, &l->next) != 0) {
        api_fail(l->l.call, RPC_INVALID_ARGUMENT,
                 "page_token: is not the next_page_token of an earlier response");
        return 1;
    }
    if (l->next.filter_hash != l->filter_hash) {
        api_fail(l->l.call, RPC_INVALID_ARGUMENT,
                 "page_token: belongs to a request with different filters");
        return 1;
    }
    return 0;
}

void schedule_rpc_list(struct api_call *call, struct slice request, uint32_t page_size,
                       const char *cron_worker) {
    struct schedule_rpc_list *l;

    if (!listing_allowed(call))
        return;
    l = calloc(1, sizeof(*l));
    if (!l) {
        api_fail_memory(call);
        return;
    }
    listing_init(&l->l, &list_kind, call);
    l->l.page_size = page_size;
    (void) snprintf(l->cron_worker, sizeof(l->cron_worker), "%s", cron_worker);
    arena_init(&l->arena, 4 * call->served->method->request_bytes_max);
    l->req =
        chronos__v1__list_schedules_request__unpack(arena_pb(&l->arena), request.len, request.data);
    if (!l->req)
        api_fail_memory(call);
    else if (list_check(l) == 0) {
        listing_start(&l->l, l->req->consistency);
        return;
    }
    listing_free(&l->l);
}

void handle_list_schedules(struct api_call *call, void *request) {
    schedule_rpc_list(call, call->request,
                      ((const Chronos__V1__ListSchedulesRequest *) request)->page_size, "");
}
