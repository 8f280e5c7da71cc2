/* An operator who wants to be told, and who receives the messages: in some worlds there are
 * notifiers, and their receivers fail now and then, or take a message and lose the answer.
 *
 * Checked is what a receiver relies on. One event has one id, whoever sends it and how often; new
 * messages come in the order of their events; and when all is healed each job that failed has been
 * told of. What failed is known from the model of jobs. Chance has a stream of its own. Thread:
 * one.
 */
#include "sim/checkers/checker_model.h"

#include "lib/domain/job_id.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define FAILS_PERMILLE 200
#define LOST_ANSWER_PERMILLE 300 /* of those that fail: the message was taken all the same */

static const char *const names[SIM_NOTIFIERS] = {"ops", "team"};

void sim_notices_done(struct world *w) {
    for (unsigned i = 0; i < SIM_NOTIFIERS; i++) {
        u64map_done(&w->receivers[i].by_id);
        u64map_done(&w->receivers[i].by_event);
    }
}

/* ---- the receivers --------------------------------------------------------------------------- */

/* The job that the message is about, with what became of it; 0: it is a test. */
static uint64_t event_key(const char *body) {
    static const char type[] = "\"type\": \"job.", job[] = "\"job_id\": \"";
    const char *t = strstr(body, type), *j = strstr(body, job);
    char id[JOB_ID_BYTES_MAX] = "";
    uint64_t seq = 0;

    if (!t || !j)
        return 0;
    (void) snprintf(id, sizeof(id), "%.*s", (int) strcspn(j + sizeof(job) - 1, "\""),
                    j + sizeof(job) - 1);
    return job_id_parse(id, &seq) == 0 ? seq << 8 | (uint8_t) t[sizeof(type) - 1] : 0;
}

static void receive(struct world *w, struct sim_receiver *r, const struct env_message *m) {
    char *body = calloc(1, m->body.len + 1);
    unsigned long long index = 0;
    unsigned ordinal = 0;
    uint64_t id, event;

    if (!body) {
        w->no_memory = true;
        return;
    }
    memcpy(body, m->body.data, m->body.len);
    event = event_key(body);
    if (sscanf(m->id, "msg_%llu_%u", &index, &ordinal) != 2 || index == 0)
        sim_fail(w, "a message has the id %s", m->id);
    id = index << 16 | (ordinal + 1);
    sim_count(w, u64map_get(&r->by_id, id) ? SIM_STAT_NOTICES_REPEATED : SIM_STAT_NOTICES);
    if (!u64map_get(&r->by_id, id) && id <= r->newest)
        sim_fail(w, "message %s comes behind one of a later event", m->id);
    r->newest = MAX(r->newest, id);
    if (!checker_remember(w, &r->by_id, id, job_model_hash(body, m->body.len)))
        sim_fail(w, "the id %s has two messages", m->id);
    if (event != 0 && !checker_remember(w, &r->by_event, event, id << 1))
        sim_fail(w, "job %llu has the message %s and another one", (unsigned long long) event >> 8,
                 m->id);
    free(body);
}

static int send(void *ctx, const struct env_message *m, env_sent_fn done, void *arg) {
    struct sim_node *n = ctx;
    struct world *w = n->world;
    unsigned to = strstr(m->url, names[0]) ? 0 : 1, i = 0;
    bool fails = !w->healing && rng_chance(&w->rng, FAILS_PERMILLE);

    while (i < SIM_NOTIFIERS && n->letters[i].done)
        i++;
    if (i == SIM_NOTIFIERS) {
        sim_fail(w, "node %u sends more than one message to a notifier at a time", n->slot + 1);
        return -ENOMEM;
    }
    if (!fails || rng_chance(&w->rng, LOST_ANSWER_PERMILLE))
        receive(w, &w->receivers[to], m);
    n->letters[i] = (struct sim_letter){.done = done, .arg = arg, .fails = fails};
    sim_push(w, rng_range(&w->rng, NS_PER_MS, 100 * NS_PER_MS), SIM_SENT, n->slot, i, n->life,
             NULL);
    return 0;
}

void sim_notices_env(struct sim_node *n, struct env *env) {
    memset(n->letters, 0, sizeof(n->letters)); /* those of its life before are lost */
    env->sender = (struct env_sender){.send = send, .ctx = n};
}

void sim_notices_sent(struct sim_node *n, unsigned letter) {
    struct sim_letter l = n->letters[letter];
    const struct env_sent res = {.code = l.fails ? ENV_SENT_FAILED : ENV_SENT_OK,
                                 .why = "as the simulator wants it"};

    ASSERT(l.done);
    n->letters[letter] = (struct sim_letter){0};
    l.done(l.arg, &res);
    sim_node_turn(n);
}

/* ---- the end --------------------------------------------------------------------------------- */

bool sim_notices_settled(const struct sim_node *n) {
    const struct fsm_notifier *x = fsm_notifier_first(replica_fsm(n->replica));

    while (x && x->first == x->next)
        x = x->following;
    return !x;
}

/* A run of a schedule, also one that is run again, is told with its schedule. */
static bool is_plain(const struct job_model *m, const struct jm_job *j) {
    while (j && j->schedule_seq == 0 && j->retry_of > 0)
        j = job_model_find(m, j->retry_of);
    return j && j->schedule_seq == 0;
}

/* It failed, and what it ran again had not. */
static bool breaks(const struct job_model *m, const struct jm_job *j) {
    const struct jm_job *old = j->retry_of > 0 ? job_model_find(m, j->retry_of) : NULL;

    return j->state == JM_STATE(FAILED) && !(old && old->state == JM_STATE(FAILED));
}

void sim_notices_final(struct world *w, struct sim_node *n) {
    const struct job_model *m = checker_model_at(w, replica_applied(n->replica));
    struct fsm *f = replica_fsm(n->replica);

    for (unsigned i = 0; i < SIM_NOTIFIERS && m; i++) {
        const struct fsm_notifier *x = fsm_notifier_find(f, names[i]);
        Chronos__Internal__V1__NotifierRecord *rec;
        struct u64map_slot *s;
        size_t pos = 0;

        arena_clear(&w->arena);
        if (!x || fsm_read_notifier(f, x->number, &w->arena, &rec) != 0 || rec->lost > 0)
            continue; /* its queue was full: some are lost, and counted */
        while ((s = u64map_next((struct u64map *) (uintptr_t) &m->jobs, &pos)) && !w->failed) {
            const struct jm_job *j = s->value;

            if (j->ended_index > x->number && breaks(m, j) && is_plain(m, j) &&
                !u64map_get(&w->receivers[i].by_event, j->seq << 8 | 'b'))
                sim_fail(w, "job %llu has failed, and %s was not told", (unsigned long long) j->seq,
                         names[i]);
        }
    }
}
