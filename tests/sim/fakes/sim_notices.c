/* Simulated receivers of notifications. They sometimes fail, lose their response, reject a
 * notification or ask for no more. At the end, each receiver must have received exactly the
 * notifications that the model expects, in order, except for as many as its notifier has counted as
 * lost. Single-threaded. */
#include "sim/checkers/checker_model.h"
#include "sim/models/schedule_model.h"

#include "lib/domain/job_id.h"

#include <stdlib.h>
#include <string.h>

#define FAILS_PERMILLE 200
#define LOST_ANSWER_PERMILLE 300 /* failed sends that the receiver accepted anyway */
#define REFUSED_PERMILLE 20
#define GONE_PERMILLE 10

STATIC_ASSERT(SIM_NOTIFIERS == JM_NOTIFIERS, "each notifier has one receiver");

struct sim_received {
    uint64_t id;
    struct jm_message message;
};

void sim_notices_done(struct world *w) {
    for (unsigned i = 0; i < SIM_NOTIFIERS; i++) {
        u64map_done(&w->receivers[i].by_id);
        free(w->receivers[i].messages);
    }
}

/* ---- the receivers --------------------------------------------------------------------------- */

/* Copies the string value of the JSON member @name. Returns false if there is none. */
static bool read_member(struct slice body, const char *name, char ret[32]) {
    char start[32];
    size_t len = (size_t) snprintf(start, sizeof(start), "\"%s\": \"", name), n = 0;
    const char *at = memmem(body.data, body.len, start, len);

    for (; at && n < 31 && at[len + n] != '"'; n++)
        ret[n] = at[len + n];
    ret[n] = '\0';
    return at != NULL;
}

static struct jm_message read_message(struct slice body, uint64_t index) {
    struct jm_message x = {.index = index};
    char text[32];

    if (read_member(body, "type", text))
        x.event = jm_event_of(strchr(text, '.') ? strchr(text, '.') + 1 : text);
    if (read_member(body, "schedule", text))
        x.subject = jm_text_hash(text);
    else if (read_member(body, "job_id", text) && job_id_parse(text, &x.subject) != 0)
        x.event = 0;
    return x;
}

static void receive(struct world *w, struct sim_receiver *r, const struct env_message *m) {
    char *rest = NULL, name[32];
    uint64_t index = strtoull(m->id + strlen("msg_"), &rest, 10);
    uint64_t id = index << 16 | (strtoull(rest + 1, NULL, 10) + 1);
    bool repeated = u64map_get(&r->by_id, id) != NULL;

    sim_count(w, repeated ? SIM_STAT_NOTICES_REPEATED : SIM_STAT_NOTICES);
    if (!checker_remember(w, &r->by_id, id, job_model_hash(m->body.data, m->body.len)))
        sim_fail(w, "the id %s has two messages", m->id);
    if (repeated)
        return;
    if (read_member(m->body, "schedule", name))
        sim_count(w, SIM_STAT_NOTICES_OF_SCHEDULES);
    r->messages =
        jm_room(w->checker.model->jobs, r->messages, r->count, &r->cap, sizeof(*r->messages));
    if (r->count < r->cap)
        r->messages[r->count++] =
            (struct sim_received){.id = id, .message = read_message(m->body, index)};
}

static enum env_sent_code draw_answer(struct world *w) {
    if (w->healing)
        return ENV_SENT_OK;
    if (rng_chance(&w->rng, FAILS_PERMILLE))
        return ENV_SENT_FAILED;
    if (rng_chance(&w->rng, REFUSED_PERMILLE))
        return ENV_SENT_REFUSED;
    return rng_chance(&w->rng, GONE_PERMILLE) ? ENV_SENT_GONE : ENV_SENT_OK;
}

static int send(void *ctx, const struct env_message *m, env_sent_fn done, void *arg) {
    struct sim_node *n = ctx;
    struct world *w = n->world;
    const struct sim_letter letter = {
        .done = done, .arg = arg, .address_hash = jm_text_hash(m->url), .answer = draw_answer(w)};
    unsigned free_slot = SIM_LETTERS;

    for (unsigned i = 0; i < SIM_LETTERS; i++) {
        if (!n->letters[i].done)
            free_slot = i;
        else if (n->letters[i].address_hash == letter.address_hash)
            sim_fail(w, "node %u sends more than one message to a notifier at a time", n->slot + 1);
    }
    ASSERT(free_slot < SIM_LETTERS);
    if (letter.answer == ENV_SENT_OK || rng_chance(&w->rng, LOST_ANSWER_PERMILLE))
        receive(w, &w->receivers[strstr(m->url, jm_notifier_names[0]) ? 0 : 1], m);
    n->letters[free_slot] = letter;
    sim_push(w, rng_range(&w->rng, NS_PER_MS, 100 * NS_PER_MS), SIM_SENT, n->slot, free_slot,
             n->life, NULL);
    return 0;
}

void sim_notices_env(struct sim_node *n, struct env *env) {
    memset(n->letters, 0, sizeof(n->letters)); /* sends in flight before the restart are lost */
    env->sender = (struct env_sender){.send = send, .ctx = n};
}

void sim_notices_sent(struct sim_node *n, unsigned letter) {
    struct sim_letter l = n->letters[letter];
    struct env_sent res = {.code = l.answer, .why = "simulated failure"};

    ASSERT(l.done);
    if (l.answer == ENV_SENT_FAILED && rng_chance(&n->world->rng, 300))
        res.retry_after_ms = 10000;
    n->letters[letter] = (struct sim_letter){0};
    l.done(l.arg, &res);
    sim_node_turn(n);
}

/* ---- final checks ---------------------------------------------------------------------------- */

bool sim_notices_settled(const struct sim_node *n) {
    const struct fsm_notifier *x = fsm_notifier_first(replica_fsm(n->replica));

    while (x && x->first == x->next)
        x = x->following;
    return !x;
}

static void fail_message(struct world *w, unsigned to, const struct jm_message *x,
                         const char *what) {
    sim_fail(w, "notifier %s: the message of entry %llu with event %d about %llu %s",
             jm_notifier_names[to], (unsigned long long) x->index, x->event,
             (unsigned long long) x->subject, what);
}

/* Marks the expected message that equals @x in @matched. Returns false if none is left. */
static bool match(const struct jm_notifier *expected, const struct jm_message *x, bool *matched) {
    for (size_t i = 0; i < expected->due_count; i++) {
        const struct jm_message *y = &expected->due[i];

        if (y->index == x->index && y->event == x->event && y->subject == x->subject &&
            !matched[i]) {
            matched[i] = true;
            return true;
        }
    }
    return false;
}

/* Messages of a deleted notifier may be missing. A former leader may send a lost message late. */
static void check_receiver(struct world *w, unsigned to, const struct jm_notifier *expected,
                           uint64_t lost) {
    const struct sim_receiver *r = &w->receivers[to];
    uint64_t since = expected->created_index ? expected->created_index : UINT64_MAX, newest = 0;
    bool *matched = sim_alloc(w, expected->due_count);

    for (const struct sim_received *x = r->messages; x < r->messages + r->count; x++) {
        const struct jm_message *m = &x->message;

        if (!match(expected, m, matched) &&
            !u64map_get(&expected->permitted, jm_message_key(m->index, m->event, m->subject)))
            fail_message(w, to, m, "was sent although no rule asks for it");
        checker_stall_message(w->checker.schedules, to, m);
        if (x->id < newest && m->index > since && lost == 0)
            fail_message(w, to, m, "came after a later one");
        newest = MAX(newest, x->id);
    }
    for (size_t i = 0, missing = 0; i < expected->due_count; i++)
        if (!matched[i] && expected->due[i].index > since && ++missing > lost)
            fail_message(w, to, &expected->due[i], "was never delivered");
}

void sim_notices_final(struct world *w, struct sim_node *n) {
    const struct job_model *m = checker_model_at(w, replica_applied(n->replica));
    struct fsm *f = replica_fsm(n->replica);

    for (unsigned i = 0; i < SIM_NOTIFIERS && m && !m->notify_unknown; i++) {
        const struct fsm_notifier *x = fsm_notifier_find(f, jm_notifier_names[i]);
        Chronos__Internal__V1__NotifierRecord *rec = NULL;

        arena_clear(&w->arena);
        if ((x ? x->number : 0) != m->notifiers[i].created_index ||
            (x && x->off != m->notifiers[i].off))
            sim_fail(w, "node %u: notifier %s differs from the model", n->slot + 1,
                     jm_notifier_names[i]);
        else if (!x || fsm_read_notifier(f, x->number, &w->arena, &rec) == 0)
            check_receiver(w, i, &m->notifiers[i], rec ? rec->lost : 0);
    }
}
