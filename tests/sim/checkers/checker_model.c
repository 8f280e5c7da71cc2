/* Checkers by the model of jobs: everything that a client, a worker or a watcher is told, and now
 * and then the whole state of a node, is what the model says at that index. See checker_model.h.
 * Thread: one. */
#include "sim/checkers/checker_model.h"

#include "base/codec.h"
#include "sim/models/schedule_model.h"

#include <stdlib.h>
#include <string.h>

#define ENTRY_HEAD_BYTES 16 /* what the node puts before a command */
#define ORIGIN_ID_SHIFT 48  /* the head ends with a number whose top bits are the proposing node */
#define PAUSES_PER_COMPARISON 8
#define SAMPLE_EVERY 64   /* applied entries of a node: some jobs */
#define COMPARE_EVERY 256 /* all jobs, and everything counted anew (J17) */
#define SAMPLE_JOBS 12
#define ARENA_BYTES (64UL << 20)

/* Reads the size of a finished job from the node that has just applied its end. */
static uint64_t weigh(void *arg, uint64_t seq) {
    struct checker_model *c = arg;
    Chronos__Internal__V1__JobRecord *rec = NULL;

    if (fsm_read_job(replica_fsm(c->applier->replica), seq, &c->arena, &rec) != 0) {
        c->lost = true;
        return 0;
    }
    if (c->jobs->level >= 2 && rec->bytes <= rec->spec.len + rec->output_tail.len)
        sim_fail(c->world, "job %llu counts for only %llu bytes", (unsigned long long) seq,
                 (unsigned long long) rec->bytes);
    return rec->bytes;
}

struct checker_model *checker_model_new(struct world *w) {
    struct checker_model *c = calloc(1, sizeof(*c));

    if (!c)
        return NULL;
    c->world = w;
    c->rng = rng_seed(w->o.seed ^ 0x6d6f64656cULL);
    arena_init(&c->arena, ARENA_BYTES);
    history_init(&c->history);
    c->recording = w->records_history;
    c->jobs = job_model_new(&w->node_options.fsm);
    if (!c->jobs)
        return checker_model_free(c);
    c->jobs->weigh = sim_has(w, SIM_RETENTION) && sim_has(w, SIM_SIZE_LIMITS) ? weigh : NULL;
    c->jobs->weigh_arg = c;
    c->jobs->schedules = w->checker.schedules;
    w->checker.schedules->job_model = c->jobs;
    return c;
}

struct checker_model *checker_model_free(struct checker_model *c) {
    struct u64map_slot *x;
    size_t pos = 0;

    if (!c)
        return NULL;
    while ((x = u64map_next(&c->entries, &pos)))
        bytes_unref(x->value);
    u64map_done(&c->entries);
    c->jobs = job_model_free(c->jobs);
    free(c->answers);
    arena_done(&c->arena);
    history_done(&c->history);
    free(c);
    return NULL;
}

/* Nothing more can be compared. */
static bool blind(const struct world *w) {
    return w->checker.model->lost || w->failed || w->no_memory;
}

const struct job_model *checker_model_at(const struct world *w, uint64_t index) {
    const struct job_model *m = w->checker.model->jobs;

    return !blind(w) && m->index == index ? m : NULL;
}

/* ---- what is committed ----------------------------------------------------------------------- */

void checker_model_entry(struct world *w, const struct raft_entry *e) {
    struct checker_model *c = w->checker.model;
    uint64_t key = checker_entry_key(e->index, e->term);

    if (e->type == RAFT_ENTRY_NOOP || e->index <= c->jobs->index || u64map_get(&c->entries, key))
        return;
    if (u64map_put(&c->entries, key, bytes_ref(e->data)) < 0)
        w->no_memory = true;
    if (e->type == RAFT_ENTRY_COMMAND && e->data->len > ENTRY_HEAD_BYTES)
        checker_note_declaration(
            w, key, slice_of(e->data->data + ENTRY_HEAD_BYTES, e->data->len - ENTRY_HEAD_BYTES));
}

static bool apply_config(struct world *w, uint64_t index, uint64_t key) {
    const struct raft_config *config = u64map_get(&w->checker.configs, key);
    uint64_t ids[RAFT_NODES_MAX];

    for (size_t i = 0; i < config->count; i++)
        ids[i] = config->members[i].id;
    return job_model_config(w->checker.model->jobs, index, ids, config->count);
}

static void answers_check(struct world *w);

static void trace_entry(struct world *w, uint64_t index, const struct bytes *b) {
    char text[200];
    int64_t now_ms;

    if (!w->o.trace || !b || b->len <= ENTRY_HEAD_BYTES)
        return;
    fsm_command_describe(slice_of(b->data + ENTRY_HEAD_BYTES, b->len - ENTRY_HEAD_BYTES), text,
                         sizeof(text), &now_ms);
    sim_trace(w, "entry %llu is committed: %s", (unsigned long long) index, text);
}

static void count_removed(struct world *w, uint64_t index) {
    const struct job_model *m = w->checker.model->jobs;
    const struct jm_output *o = job_model_output(m, index);

    if (o->kind != CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_REMOVE_JOBS)
        return;
    for (size_t i = 0; i < o->results; i++)
        sim_count(w, m->results[o->first_result + i].code == FSM_OK ? SIM_STAT_JOBS_REMOVED
                                                                    : SIM_STAT_REMOVALS_REFUSED);
}

/* Returns false if every item of the entry was rejected. */
static bool was_accepted(const struct job_model *m, uint64_t index) {
    const struct jm_output *o = job_model_output(m, index);

    for (size_t i = 0; i < o->results; i++)
        if (m->results[o->first_result + i].code == FSM_OK)
            return true;
    return o->results == 0;
}

/* Below FEATURE_LEVEL_MIN, today's program adds only what the rise of the level needs. */
static void check_working(struct world *w, const Chronos__Internal__V1__LogCommand *c,
                          uint64_t term) {
    const uint32_t level = w->checker.model->jobs->level;

    if (level < FEATURE_LEVEL_MIN && !u64map_get(&w->checker.old_terms, term) &&
        c->body_case != SIM_BODY(SET_NODE) && c->body_case != SIM_BODY(STEP_CLOCK) &&
        c->body_case != SIM_BODY(SET_FEATURE_LEVEL) && c->body_case != SIM_BODY(SET_FIRST_LEVEL))
        sim_fail(w, "the cluster does work at feature level %u", level);
}

/* R28: a forwarded proposal is applied at most once, unless it is REPLICA_RETRY_SAFE. */
static void check_once(struct world *w, uint64_t origin, uint64_t index) {
    if (u64map_get(&w->checker.unrepeatable, origin) &&
        !checker_remember(w, &w->checker.applied_at, origin, index << 1))
        sim_fail(w, "entry %llu: a proposal of node %llu is applied twice",
                 (unsigned long long) index, (unsigned long long) (origin >> ORIGIN_ID_SHIFT));
}

/* Applies the next entry to the model. */
static void advance(struct world *w) {
    struct checker_model *c = w->checker.model;
    uint64_t index = c->jobs->index + 1;
    uint64_t term = index < w->checker.committed_cap ? w->checker.committed[index].term : 0;
    uint64_t key = checker_entry_key(index, term);
    Chronos__Internal__V1__LogCommand *command = NULL;
    struct bytes *b = u64map_del(&c->entries, key);
    bool ok;

    if (term == 0 || !u64map_get(&w->checker.entry_content, key)) {
        c->lost = true;
        return;
    }
    if (u64map_get(&w->checker.configs, key)) {
        ok = apply_config(w, index, key);
    } else {
        trace_entry(w, index, b);
        arena_clear(&c->arena);
        if (b && b->len > ENTRY_HEAD_BYTES)
            command = chronos__internal__v1__log_command__unpack(
                arena_pb(&c->arena), b->len - ENTRY_HEAD_BYTES, b->data + ENTRY_HEAD_BYTES);
        if (b && !command)
            sim_fail(w, "entry %llu: malformed command", (unsigned long long) index);
        if (command) {
            check_working(w, command, term);
            check_once(w, get_le64(b->data + 8), index);
        }
        w->checker.schedules->term = term;
        w->checker.schedules->origin = command ? get_le64(b->data + 8) >> ORIGIN_ID_SHIFT : 0;
        ok = job_model_apply(c->jobs, index, command);
        if (ok)
            count_removed(w, index);
        if (ok && command && w->o.observe && was_accepted(c->jobs, index))
            w->o.observe(w->o.observe_arg, &command->base);
    }
    bytes_unref(b);
    if (c->jobs->no_memory)
        w->no_memory = true;
    else if (!ok)
        sim_fail(w, "entry %llu: %s", (unsigned long long) index, c->jobs->wrong);
}

void checker_model_advance(struct world *w, const struct sim_node *n) {
    w->checker.model->applier = n;
    while (!blind(w) && w->checker.model->jobs->index < replica_applied(n->replica))
        advance(w);
    answers_check(w);
}

bool checker_model_stepped(const struct world *w, uint64_t after, uint64_t upto) {
    for (uint64_t i = after + 1; i <= upto; i++) {
        const struct jm_output *o = job_model_output(w->checker.model->jobs, i);

        if (!o || o->kind == CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_STEP_CLOCK)
            return true;
    }
    return false;
}

/* ---- answers --------------------------------------------------------------------------------- */

static bool same_result(const struct jm_result *a, const struct jm_result *b) {
    if (a->code != b->code || a->schedule_seq != b->schedule_seq || a->node_id != b->node_id)
        return false;
    return a->code == FSM_KEY_CONFLICT ||
           (a->seq == b->seq && a->more == b->more && a->unique_held == b->unique_held);
}

static void check_result(struct world *w, const struct checker_answer *a) {
    const struct job_model *m = w->checker.model->jobs;
    const struct jm_output *o = job_model_output(m, a->index);
    const struct jm_result *is = &a->result, *must;

    if (o->results != a->items) {
        sim_fail(w, "entry %llu has %zu results, must have %zu", (unsigned long long) a->index,
                 a->items, o->results);
        return;
    }
    must = &m->results[o->first_result + a->item];
    if (is->longer_pause != must->longer_pause)
        sim_fail(w, "entry %llu has the effect %d on a longer pause, must have %d",
                 (unsigned long long) a->index, (int) is->longer_pause, (int) must->longer_pause);
    if (!same_result(is, must))
        sim_fail(w,
                 "entry %llu was answered code %d job %llu+%llu schedule %llu in item %zu, must be "
                 "code %d job %llu+%llu schedule %llu",
                 (unsigned long long) a->index, is->code, (unsigned long long) is->seq,
                 (unsigned long long) is->more, (unsigned long long) is->schedule_seq, a->item,
                 must->code, (unsigned long long) must->seq, (unsigned long long) must->more,
                 (unsigned long long) must->schedule_seq);
}

static void check_seen(struct world *w, const struct checker_answer *a) {
    const struct jm_version *v = job_model_at(w->checker.model->jobs, a->seq, a->index);

    if (a->there != (v != NULL))
        sim_fail(w, "node %u: a read at %llu shows job %llu %s", a->node + 1,
                 (unsigned long long) a->index, (unsigned long long) a->seq,
                 a->there ? "before it is made" : "missing");
    else if (v && (v->state != a->state || v->attempt != a->attempt || v->token != a->token ||
                   v->cancel != a->cancel))
        sim_fail(w,
                 "node %u: a read at %llu shows job %llu in state %d attempt %u token %llu "
                 "cancel=%d, must be state %d attempt %u token %llu cancel=%d",
                 a->node + 1, (unsigned long long) a->index, (unsigned long long) a->seq, a->state,
                 a->attempt, (unsigned long long) a->token, (int) a->cancel, v->state, v->attempt,
                 (unsigned long long) v->token, (int) v->cancel);
}

static void check_answer(struct world *w, const struct checker_answer *a) {
    if (a->kind == ANSWER_RESULT)
        check_result(w, a);
    else
        check_seen(w, a);
}

static void answers_check(struct world *w) {
    struct checker_model *c = w->checker.model;
    size_t kept = 0;

    for (size_t i = 0; i < c->answers_count && !blind(w); i++) {
        if (c->answers[i].index <= c->jobs->index)
            check_answer(w, &c->answers[i]);
        else
            c->answers[kept++] = c->answers[i];
    }
    if (!blind(w))
        c->answers_count = kept;
}

static void answers_add(struct world *w, struct checker_answer a) {
    struct checker_model *c = w->checker.model;
    struct checker_answer *grown;

    if (blind(w))
        return;
    if (a.index <= c->jobs->index) {
        check_answer(w, &a);
        return;
    }
    if (c->answers_count == c->answers_cap) {
        size_t cap = MAX(c->answers_cap * 2, (size_t) 32);

        grown = realloc(c->answers, cap * sizeof(*grown));
        if (!grown) {
            w->no_memory = true;
            return;
        }
        c->answers = grown;
        c->answers_cap = cap;
    }
    c->answers[c->answers_count++] = a;
}

void checker_model_answered(struct world *w, const struct replica_proposed *res) {
    const struct fsm_longer_pause *longer = &res->output->longer_pause;
    const enum jm_longer_pause longer_pause = !longer->reason ? JM_PAUSE_NOT_LONGER
                                              : longer->kept  ? JM_PAUSE_KEPT
                                                              : JM_PAUSE_SHORTENED;

    for (size_t i = 0; i < res->output->results_count; i++) {
        const struct fsm_result *r = &res->output->results[i];

        answers_add(w, (struct checker_answer){.index = res->index,
                                               .kind = ANSWER_RESULT,
                                               .item = res->item + i,
                                               .items = MAX(res->items, res->output->results_count),
                                               .result = {.code = (int) r->code,
                                                          .seq = r->job_seq,
                                                          .more = r->more_jobs,
                                                          .schedule_seq = r->schedule_seq,
                                                          .node_id = r->node_id,
                                                          .unique_held = r->unique_held,
                                                          .longer_pause = longer_pause}});
    }
}

void checker_model_read(struct world *w, struct sim_node *n, uint64_t seq) {
    Chronos__Internal__V1__JobRecord *rec = NULL;
    struct checker_answer a = {
        .index = replica_applied(n->replica), .kind = ANSWER_JOB, .node = n->slot, .seq = seq};

    arena_clear(&w->arena);
    if (fsm_read_job(replica_fsm(n->replica), seq, &w->arena, &rec) == 0) {
        a.there = true;
        a.state = (int) rec->state;
        a.attempt = rec->attempt;
        a.token = rec->fencing_token;
        a.cancel = rec->cancel_requested;
    }
    answers_add(w, a);
}

/* ---- workers --------------------------------------------------------------------------------- */

/* J10, J11: what a worker is given was committed, for it and this life of it, or for an earlier one
 * that never began it. */
void checker_model_started(struct world *w, const struct sim_worker *wk, uint64_t seq,
                           uint32_t attempt, uint64_t token) {
    const struct jm_version *v;

    if (blind(w))
        return;
    if (token > w->checker.committed_count)
        sim_fail(w, "worker %s was given job %llu by entry %llu, committed is %llu", wk->id,
                 (unsigned long long) seq, (unsigned long long) token,
                 (unsigned long long) w->checker.committed_count);
    if (token > w->checker.model->jobs->index)
        return; /* the node stopped before the models saw the entry */
    v = job_model_at(w->checker.model->jobs, seq, token);
    if (!v || v->index != token || v->token != token || v->attempt != attempt || !v->worker ||
        strcmp(v->worker->id, wk->id) != 0 ||
        (!wk->tells_gone && v->incarnation != wk->incarnation))
        sim_fail(w, "worker %s was given attempt %u of job %llu by entry %llu, which says: %s %u",
                 wk->id, attempt, (unsigned long long) seq, (unsigned long long) token,
                 v && v->worker ? v->worker->id : "nobody", v ? v->attempt : 0);
}

/* J12: what a worker is told about its report is what the report came to. */
void checker_model_reported(struct world *w, const char *worker, uint64_t seq, uint64_t token,
                            int outcome, bool stale) {
    unsigned bits;

    if (blind(w) || w->checker.model->jobs->index < w->checker.committed_count)
        return;
    bits = job_model_report(w->checker.model->jobs, seq, token, outcome);
    if (!(bits & (stale ? JM_REPORT_STALE : JM_REPORT_TAKEN)))
        sim_fail(w,
                 "worker %s was told that outcome %d of job %llu with token %llu is %s, which no "
                 "entry says",
                 worker, outcome, (unsigned long long) seq, (unsigned long long) token,
                 stale ? "stale" : "taken");
}

/* ---- transitions ----------------------------------------------------------------------------- */

static bool same_event(const struct jm_event *x, const struct fsm_event *e) {
    return x->seq == e->job_seq && x->from == (int) e->from && x->to == (int) e->to &&
           x->attempt == e->attempt && x->token == e->fencing_token &&
           x->cancel == e->cancel_requested && x->kill == e->kill &&
           x->failure_reason == (int) e->failure_reason && x->exit_code == e->exit_code &&
           x->term_signal == e->term_signal && x->released == e->released_attempts &&
           strcmp(x->worker ? x->worker->id : "", e->worker_id) == 0;
}

void checker_model_told(struct world *w, const struct sim_node *n, uint64_t after, uint64_t upto,
                        const struct replica_event *events, size_t count) {
    const struct job_model *m = w->checker.model->jobs;
    const struct jm_output *first, *last;
    size_t must;

    if (blind(w) || upto <= after || upto > m->index)
        return;
    first = job_model_output(m, after + 1);
    last = job_model_output(m, upto);
    must = last->first_event + last->events - first->first_event;
    if (must != count)
        sim_fail(w, "node %u tells %zu transitions after %llu up to %llu, there are %zu",
                 n->slot + 1, count, (unsigned long long) after, (unsigned long long) upto, must);
    for (size_t i = 0; i < count && !w->failed; i++) {
        const struct jm_event *x = &m->events[first->first_event + i];
        const struct fsm_event *e = &events[i].event;

        if (!same_event(x, e) || events[i].index <= after || events[i].index > upto)
            sim_fail(w,
                     "node %u at %llu: job %llu goes from %d to %d attempt %u token %llu reason "
                     "%d kill=%d released=%llu, must be job %llu from %d to %d attempt %u token "
                     "%llu reason %d kill=%d released=%llu",
                     n->slot + 1, (unsigned long long) events[i].index,
                     (unsigned long long) e->job_seq, (int) e->from, (int) e->to, e->attempt,
                     (unsigned long long) e->fencing_token, (int) e->failure_reason, (int) e->kill,
                     (unsigned long long) e->released_attempts, (unsigned long long) x->seq,
                     x->from, x->to, x->attempt, (unsigned long long) x->token, x->failure_reason,
                     (int) x->kill, (unsigned long long) x->released);
    }
}

/* ---- states ---------------------------------------------------------------------------------- */

static bool same_text(const char *s, uint64_t hash) {
    return job_model_hash(s, strlen(s)) == hash;
}

/* Who could not start it. The one whose word ended the job stands in the job itself. */
static bool same_refusals(const struct jm_job *j, const Chronos__Internal__V1__JobRecord *r) {
    size_t n = 0;

    for (size_t i = 0; r->earlier && i < r->earlier->n_items; i++)
        n += r->earlier->items[i]->end == CHRONOS__V1__ATTEMPT_END__ATTEMPT_END_REFUSED;
    return n == j->refusals ||
           (n + 1 == j->refusals &&
            r->failure_reason == CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_START);
}

/* The name of the first field that differs; NULL: none does. */
static const char *difference(const struct jm_job *j, const Chronos__Internal__V1__JobRecord *r) {
    if ((int) r->state != j->state)
        return "state";
    if (r->attempt != j->attempt || r->fencing_token != j->token ||
        r->max_attempts != j->max_attempts)
        return "attempt or token";
    if (strcmp(r->worker_id, j->worker ? j->worker->id : "") != 0)
        return "worker";
    if (r->cancel_requested != j->cancel || r->kill != j->kill)
        return "cancel";
    if ((int) r->failure_reason != j->failure_reason || r->exit_code != j->exit_code ||
        r->term_signal != j->term_signal)
        return "result";
    if (r->lost_attempts != j->lost || r->released_attempts != j->released ||
        r->interruptions != j->interruptions)
        return "counts of attempts";
    if (!same_refusals(j, r))
        return "refusals";
    if (r->created_at_ms != j->created_ms || r->started_at_ms != j->started_ms ||
        r->finished_at_ms != j->finished_ms || r->report_delay_ms != j->report_delay_ms)
        return "times";
    if (r->created_index != j->created_index || r->updated_index != j->updated_index)
        return "indices";
    if (r->schedule_seq != j->schedule_seq || r->schedule_generation != j->generation ||
        r->tick_s != j->tick_s || (int) r->tick_reason != j->tick_reason)
        return "tick";
    if (job_model_hash(r->spec.data, r->spec.len) != j->spec.hash ||
        !same_text(r->queue, j->queue_hash))
        return "spec or queue";
    if (r->scoped_keys != j->scoped || r->again_job != j->repeated_run ||
        r->open_run != j->open_run || r->awaits_overlap != j->awaits_overlap)
        return "scope or retry state";
    if (r->host_attempt != j->host_attempt || r->host_run != j->host_run)
        return "start by the host";
    if (r->extra_retries != j->extra_retries)
        return "number of extra retries";
    if (r->own_values != j->own_values)
        return "own values";
    if (r->member_error &&
        (r->failure_reason != CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_MEMBERS ||
         r->member_error->failure_reason == 0))
        return "error of a member";
    if (r->dismissed != j->dismissed ||
        r->rerun != (j->state == JM_STATE(FAILED) && j->run && j->run->marks_steps))
        return "resolution of the failure";
    return NULL;
}

/* What waits for its time, and how often it failed. */
static bool same_times(const struct job_model *m, const struct jm_job *j,
                       const Chronos__Internal__V1__JobRecord *r) {
    int64_t starts_ms = r->run_at_ms ? r->run_at_ms : r->wait_until_ms;

    starts_ms += r->wait_until_ms ? m->steps_ms : 0;
    return starts_ms == j->starts_ms && r->failures == j->failures &&
           (r->queue_until_ms ? r->queue_until_ms + m->steps_ms : 0) == j->queue_ends_ms &&
           (r->end_by_ms < 0) == (j->over && j->state <= JM_STATE(RUNNING)) &&
           (r->end_by_ms < 0 || (r->end_by_ms ? r->end_by_ms + m->steps_ms : 0) == j->ends_ms) &&
           r->retry_of == j->retry_of && r->retried_as == j->retried_as;
}

static bool same_job_result(struct world *w, struct sim_node *n, const struct jm_job *j,
                            const Chronos__Internal__V1__JobRecord *r) {
    struct record_job large = {.result_bytes = r->result_bytes};
    const int rc = fsm_load_result(replica_fsm(n->replica), j->seq, &large, &w->arena);
    char *text;

    if (rc < 0)
        return atlas_answers_loss(n, rc);
    if (r->result_bytes == 0)
        return j->result_hash == padding_hash(r->result);
    text = memcpy(sim_alloc(w, large.result.len + 1), large.result.data, large.result.len);
    return j->result_bytes == r->result_bytes && j->result_hash == padding_hash(text);
}

static void compare_job(struct world *w, struct sim_node *n, uint64_t seq) {
    const struct jm_job *known = job_model_find(w->checker.model->jobs, seq);
    const struct jm_job *j = known && !known->removed ? known : NULL;
    Chronos__Internal__V1__JobRecord *rec = NULL;
    const char *differs;
    int rc;

    arena_clear(&w->arena);
    rc = fsm_read_job(replica_fsm(n->replica), seq, &w->arena, &rec);
    if (atlas_answers_loss(n, rc))
        return;
    if (rc < 0 || (rc == 0) != (j != NULL)) {
        sim_fail(w, "node %u at %llu: job %llu is %s", n->slot + 1,
                 (unsigned long long) replica_applied(n->replica), (unsigned long long) seq,
                 rc < 0    ? "unreadable"
                 : rc == 0 ? (known ? "there, it was removed" : "there, nobody made it")
                           : "missing");
        return;
    }
    differs = j ? difference(j, rec) : NULL;
    if (j && !differs && !same_job_result(w, n, j, rec))
        differs = "the result";
    if (j && !differs && j->bad_response != (rec->result_error[0] != '\0'))
        differs = "the error of the result";
    if (j && !differs && !same_times(w->checker.model->jobs, j, rec))
        differs = "instants or failures";
    if (j && !differs)
        differs = checker_step_difference(w, j, rec);
    if (j && !differs)
        differs = checker_replace_difference(w->checker.model->jobs, j, rec);
    if (j && !differs)
        differs = checker_batch_difference(n, j, rec);
    if (j && !differs)
        differs = checker_family_difference(w->checker.model->jobs, j, rec);
    if (j && !differs && !checker_same_checkpoint(n, j, rec))
        differs = "the checkpoint";
    if (j && !differs)
        differs = model_period_problem(w->checker.schedules, j, rec->last_completed_s);
    if (differs)
        sim_fail(w,
                 "node %u at %llu: %s of job %llu: state %d attempt %u token %llu worker %s, must "
                 "be state %d attempt %u token %llu worker %s",
                 n->slot + 1, (unsigned long long) replica_applied(n->replica), differs,
                 (unsigned long long) seq, (int) rec->state, rec->attempt,
                 (unsigned long long) rec->fencing_token, rec->worker_id, j->state, j->attempt,
                 (unsigned long long) j->token, j->worker ? j->worker->id : "");
}

static void compare_workers(struct world *w, struct sim_node *n) {
    const struct job_model *m = w->checker.model->jobs;
    const struct fsm_worker *k = fsm_worker_first(replica_fsm(n->replica));

    for (const struct jm_worker *x = m->workers; x && !w->failed; x = x->next) {
        int64_t until_ms;

        if (!k || strcmp(k->id, x->id) != 0 || k->incarnation != x->incarnation ||
            k->node_id != x->node_id || k->slots != x->slots || k->running != x->running ||
            k->lost != x->lost || k->registered_index != x->registered_index ||
            k->hello != x->hello || k->directory != x->directory || k->start != x->start ||
            k->draining != job_model_drains(m, x, &until_ms) || k->drain_until_ms != until_ms ||
            k->own_draining != x->draining || k->own_drain_until_ms != x->drain_until_ms ||
            k->tells_gone != x->tells_gone || k->apart != x->old_process ||
            k->home_node_id != (strstr(x->abilities, "remote") ? x->host_node_id : 0) ||
            k->stopped != x->stopped || k->unslotted != x->unslotted ||
            (!k->apart && k->http_slots != jm_http_slots(m, x)) || k->ephemeral != x->ephemeral ||
            k->max_jobs - k->jobs_taken != x->jobs_left) {
            sim_fail(w, "node %u at %llu: worker %s is not as it must be (runs %u on %u slots)",
                     n->slot + 1, (unsigned long long) m->index, x->id, x->running, x->slots);
            return;
        }
        k = k->next;
    }
    if (k)
        sim_fail(w, "node %u: worker %s should not be there", n->slot + 1, k->id);
}

/* J17, J20 */
static void compare_counts(struct world *w, struct sim_node *n) {
    const struct job_model *m = w->checker.model->jobs;
    const struct fsm *f = replica_fsm(n->replica);

    for (int s = JM_STATE(PENDING); s <= JM_STATE(CANCELLED); s++)
        if (fsm_jobs_count(f, (Chronos__V1__JobState) s) != m->counts[s])
            sim_fail(w, "node %u at %llu: counts %llu jobs in state %d, there are %llu",
                     n->slot + 1, (unsigned long long) m->index,
                     (unsigned long long) fsm_jobs_count(f, (Chronos__V1__JobState) s), s,
                     (unsigned long long) m->counts[s]);
    if (fsm_next_seq(f) != m->next_seq || fsm_last_now_ms(f) != m->now_ms)
        sim_fail(w, "node %u at %llu: next job %llu at %lld ms, must be %llu at %lld ms",
                 n->slot + 1, (unsigned long long) m->index, (unsigned long long) fsm_next_seq(f),
                 (long long) fsm_last_now_ms(f), (unsigned long long) m->next_seq,
                 (long long) m->now_ms);
}

static void compare_access(struct world *w, const struct sim_node *n) {
    const char *differs = job_model_access_differs(w->checker.model->jobs, replica_fsm(n->replica));

    if (!differs)
        differs = job_model_secrets_differ(w->checker.model->jobs, replica_fsm(n->replica));
    if (differs)
        sim_fail(w, "node %u at %llu: who may come in: %s", n->slot + 1,
                 (unsigned long long) replica_applied(n->replica), differs);
    differs = jm_versions_differ(w->checker.model->jobs, replica_fsm(n->replica));
    if (differs)
        sim_fail(w, "node %u: the object \"%s\" has another version", n->slot + 1, differs);
}

/* J20 */
static void compare_demand(struct world *w, const struct sim_node *n) {
    const struct job_model *m = w->checker.model->jobs;
    const struct fsm *f = replica_fsm(n->replica);
    const struct fsm_queue *q;

    for (size_t pos = 0; (q = fsm_queue_next(f, &pos));) {
        const uint64_t expected = jm_demand(m, job_model_hash(q->name, strlen(q->name)));
        const uint64_t demand = fsm_queue_demand(f, q, m->now_ms);

        /* The rates of keys reduce the demand by an amount that depends on the node's clock. */
        if (q->rate_limited > 0 ? demand > expected : demand != expected)
            sim_fail(w, "node %u: the demand of queue %s is %llu, must be %llu", n->slot + 1,
                     q->name, (unsigned long long) demand, (unsigned long long) expected);
        if (demand < q->running + fsm_backlog_total(q, /* with_paused= */ true).ready)
            sim_count(w, SIM_STAT_DEMAND_LIMITED);
    }
}

static void compare_waiting(struct world *w, struct sim_node *n) {
    const struct fsm *f = replica_fsm(n->replica);
    uint64_t count = 0;

    compare_demand(w, n);
    for (const struct jm_job *j = w->checker.model->jobs->waiting; j; j = j->next) {
        const struct fsm_job *x = fsm_job_find(f, j->seq);
        const bool is_paused = jm_task_paused(w->checker.model->jobs, j);

        count += !is_paused;
        if (x && x->state == CHRONOS__V1__JOB_STATE__JOB_STATE_PENDING && x->holds == 0 &&
            fsm_backlog_of(x)->paused == is_paused && x->ready_ms == j->ready_ms &&
            (x->refusals != NULL) == (j->refusals > 0))
            continue;
        sim_fail(w, "node %u: job %llu does not wait as it must", n->slot + 1,
                 (unsigned long long) j->seq);
        return;
    }
    if (w->checker.model->jobs->schedules &&
        fsm_due_ms(f) > schedule_model_expiry_ms(w->checker.model->jobs->schedules))
        sim_fail(w, "no timer is set for the expiry of a deleted schedule");
    if (fsm_due_ms(f) > jm_task_pauses_due_ms(w->checker.model->jobs))
        sim_fail(w, "node %u: no timer ends the pause of a task", n->slot + 1);
    if (w->checker.model->jobs->schedules &&
        fsm_due_ms(f) > schedule_model_boots_due_ms(w->checker.model->jobs->schedules))
        sim_fail(w, "node %u: no timer starts a boot after its pause", n->slot + 1);
    if (fsm_ready_count(f) != count)
        sim_fail(w, "node %u: %llu jobs wait, must be %llu", n->slot + 1,
                 (unsigned long long) fsm_ready_count(f), (unsigned long long) count);
}

static void compare_all(struct world *w, struct sim_node *n) {
    const struct job_model *m = w->checker.model->jobs;

    compare_waiting(w, n);
    for (uint64_t seq = 1; seq <= m->next_seq && !w->failed; seq++)
        compare_job(w, n, seq);
    if (atlas_state_intact(n))
        fsm_check_invariants(replica_fsm(n->replica));
    sim_count(w, SIM_STAT_STATES_COMPARED);
    checker_lists(w, n);
}

static void compare_some(struct world *w, struct sim_node *n) {
    struct checker_model *c = w->checker.model;

    compare_waiting(w, n);
    for (unsigned i = 0; i < SAMPLE_JOBS && !w->failed; i++)
        compare_job(w, n, rng_range(&c->rng, 1, c->jobs->next_seq));
}

/* Compares the jobs of the runs that have finished since the last call. Retention may remove them
 * before the next full comparison. */
static void compare_runs(struct world *w, struct sim_node *n) {
    struct checker_model *c = w->checker.model;

    for (; c->jobs->runs && c->steps_compared < c->jobs->events_count; c->steps_compared++) {
        const struct jm_event *e = &c->jobs->events[c->steps_compared];
        const struct jm_job *j = job_model_find(c->jobs, e->seq);

        if (e->to < JM_STATE(COMPLETED) || !j->run || j->run->last != j)
            continue;
        for (uint64_t i = 0; i < j->run->jobs && !w->failed; i++)
            compare_job(w, n, j->run->first + i);
        checker_approvals(w, n, j->run);
    }
}

void checker_model_node(struct world *w, struct sim_node *n) {
    struct checker_model *c = w->checker.model;
    uint64_t applied = replica_applied(n->replica);
    uint64_t before = n->seen_applied;

    checker_watch(w, n);
    if (blind(w) || c->jobs->index != applied)
        return;
    compare_workers(w, n);
    compare_counts(w, n);
    compare_access(w, n);
    compare_runs(w, n);
    checker_replace(w, n);
    for (const struct jm_batch *b = c->jobs->batches; b && applied > before; b = b->next)
        if (job_model_find(c->jobs, b->seq)->updated_index > before)
            compare_job(w, n, b->seq);
    if (applied >= c->compared_at[n->slot] + COMPARE_EVERY) {
        c->compared_at[n->slot] = applied;
        compare_all(w, n);
    } else if (fsm_write_back_is_paused(replica_fsm(n->replica)) &&
               rng_below(&c->rng, PAUSES_PER_COMPARISON) == 0) {
        sim_count(w, SIM_STAT_WRITE_BACK_READS);
        compare_all(w, n);
    } else if (applied / SAMPLE_EVERY != before / SAMPLE_EVERY) {
        compare_some(w, n);
    }
}

void checker_model_final(struct world *w, struct sim_node *n) {
    if (blind(w) || w->checker.model->jobs->index != replica_applied(n->replica))
        return;
    compare_workers(w, n);
    compare_counts(w, n);
    compare_access(w, n);
    compare_all(w, n);
    for (const struct jm_run *run = w->checker.model->jobs->runs; run; run = run->next)
        if (run->state == 0)
            checker_approvals(w, n, run);
}

/* R5 from the outside: what was answered is committed. */
void checker_model_end(struct world *w) {
    const struct checker_model *c = w->checker.model;

    if (c->lost)
        sim_count(w, SIM_STAT_JOB_MODELS_LOST);
    if (blind(w))
        return;
    for (size_t i = 0; i < SIM_STATS; i++)
        w->result->stats[i] += c->jobs->stats[i];
    for (size_t i = 0; i < c->answers_count; i++)
        if (c->answers[i].index > w->checker.committed_count)
            sim_fail(w, "somebody was answered by entry %llu, committed is %llu",
                     (unsigned long long) c->answers[i].index,
                     (unsigned long long) w->checker.committed_count);
    checker_history_judge(w);
}
