/* Simulated receivers of notifications. They sometimes fail, lose their response, reject a
 * notification, have an outage or ask for no more. At the end, each receiver must have received
 * exactly the events that the model expects, alone, in groups or as a count. Only as many may be
 * missing as its notifier has counted as lost, and none of those may be a state change.
 * Single-threaded. */
#include "sim/checkers/checker_model.h"
#include "sim/faults/topology.h"
#include "sim/models/schedule_model.h"

#include "lib/job/job_id.h"

#include <stdlib.h>
#include <string.h>

#define FAILS_PERMILLE 200
#define RARE_FAILS_PERMILLE 20
#define LOST_ANSWER_PERMILLE 300 /* failed sends that the receiver accepted anyway */
#define REFUSED_PERMILLE 20
#define GONE_PERMILLE 10
#define OUTAGE_PERMILLE 30
#define ALWAYS_REJECTED_ONE_IN 8 /* messages, in every second world */
#define TEXT_BYTES 128

static_assert(SIM_NOTIFIERS == JM_NOTIFIERS, "each notifier has one receiver");

struct sim_received {
    uint64_t id;
    struct jm_message message;
    bool member;      /* it is not the first event of its group */
    bool of_schedule; /* it is an event that may be collected with others of the same cause */
    bool is_circuit;
    uint64_t replaced; /* earlier events of the same kind that it counts */
};

void sim_notices_done(struct world *w) {
    for (unsigned i = 0; i < SIM_NOTIFIERS; i++) {
        u64map_done(&w->receivers[i].by_id);
        free(w->receivers[i].messages);
    }
}

/* ---- the receivers --------------------------------------------------------------------------- */

/* Copies the string value of the JSON member @name, or "". Returns false if there is none. */
static bool read_member(struct slice body, const char *name, char ret[TEXT_BYTES]) {
    char start[32];
    size_t len = (size_t) snprintf(start, sizeof(start), "\"%s\": \"", name), n = 0;
    const char *at = memmem(body.data, body.len, start, len);

    for (; at && n < TEXT_BYTES - 1 && at[len + n] != '"'; n++)
        ret[n] = at[len + n];
    ret[n] = '\0';
    return at != NULL;
}

/* Returns the position of @text in @body, or NULL. */
static const uint8_t *find(struct slice body, const char *text) {
    return memmem(body.data, body.len, text, strlen(text));
}

/* Reads the event with the id @id from the JSON text @object. */
static struct sim_received read_event(struct slice object, const char *id, int event,
                                      bool circuit) {
    char *rest = NULL, text[TEXT_BYTES], subject[TEXT_BYTES];
    uint64_t index = strtoull(id + strlen("msg_"), &rest, 10);
    struct sim_received x = {.id = index << 16 | (strtoull(rest + 1, NULL, 10) + 1),
                             .message = {.index = index, .event = event}};

    if (circuit) {
        (void) read_member(object, "queue", text);
        x.message.subject =
            jm_circuit_key(jm_text_hash(text),
                           read_member(object, "limit_key", subject) ? jm_text_hash(subject) : 0);
        x.message.state_change = true;
        x.is_circuit = true;
    } else if (event != FSM_NOTICE_APPROVAL && read_member(object, "schedule", text)) {
        const bool single_run = find(object, "\"single_run\": true") != NULL;

        x.message.subject = single_run ? MODEL_SINGLE_RUN(jm_text_hash(text)) : jm_text_hash(text);
        x.message.state_change =
            !single_run && (event == FSM_NOTICE_BROKEN || event == FSM_NOTICE_FIXED);
        x.of_schedule = !single_run && event <= FSM_NOTICE_LONG;
    } else if (read_member(object, "alarm", text)) {
        (void) read_member(object, "subject", subject);
        x.message.subject = jm_alarm_key(text, subject);
        x.message.state_change = true;
    } else if (read_member(object, "job_id", text) && job_id_parse(text, &x.message.subject) != 0) {
        x.message.event = 0;
    }
    return x;
}

static void record(struct world *w, struct sim_receiver *r, struct sim_received x) {
    r->messages =
        jm_room(w->checker.model->jobs, r->messages, r->count, &r->cap, sizeof(*r->messages));
    if (r->count < r->cap)
        r->messages[r->count++] = x;
}

/* Returns the start of the member after the one at @at, or @end. */
static const uint8_t *next_member(const uint8_t *at, const uint8_t *end) {
    const uint8_t *next = find(slice_of(at, (size_t) (end - at)), "}, {");

    return next ? next + 1 : end;
}

/* Records the members of a group after the first. @list starts with the first, and @body_hash
 * identifies the group. Returns their number. */
static uint64_t receive_members(struct world *w, struct sim_receiver *r, struct slice list,
                                uint64_t body_hash, int event, bool circuit) {
    const uint8_t *end = find(list, "]"), *at = next_member(list.data, end);
    uint64_t count = 0;

    for (; at < end; count++) {
        const uint8_t *next = next_member(at, end);
        struct slice object = slice_of(at, (size_t) (next - at));
        struct sim_received x;
        char id[TEXT_BYTES];

        (void) read_member(object, "id", id);
        x = read_event(object, id, event, circuit);
        x.member = true;
        if (u64map_get(&r->by_id, x.id))
            sim_fail(w, "the event %s is in two messages, or twice in one", id);
        (void) checker_remember(w, &r->by_id, x.id, body_hash);
        record(w, r, x);
        sim_count(w, SIM_STAT_NOTICES_GROUPED);
        at = next;
    }
    return count;
}

/* If a notification reports the end of a workflow's run, checks that it names the deciding step,
 * or no step if the run has completed. */
static void check_step(struct world *w, struct slice body, const struct jm_message *x) {
    const struct job_model *m = checker_model_at(w, w->checker.model->jobs->index);
    char text[TEXT_BYTES], step[TEXT_BYTES], run_id[JOB_ID_BYTES_MAX] = "";
    const struct jm_job *j, *decider;
    uint64_t seq;

    if (!m || !read_member(body, "job_id", text) || job_id_parse(text, &seq) != 0 ||
        (x->event != FSM_NOTICE_BROKEN && x->event != FSM_NOTICE_FIXED &&
         x->event != FSM_NOTICE_FINISHED))
        return;
    /* A stall names an open job, whose run the same entry may go on to cancel. */
    if (x->event == FSM_NOTICE_BROKEN && find(body, "\"stall_reason\": "))
        return;
    j = job_model_find(m, seq);
    if (!j || !j->run || j->run->state == 0 || j->run->last->ended_index != x->index)
        return;
    decider = job_model_find(m, j->run->deciding_seq);
    if (decider) {
        job_id_format(j->run->first, run_id);
        sim_count(w, SIM_STAT_NOTICES_OF_STEPS);
    }
    (void) read_member(body, "step", step);
    (void) read_member(body, "run_id", text);
    if (strcmp(step, decider ? decider->step->name : "") != 0 || strcmp(text, run_id) != 0)
        sim_fail(w, "the notification about run %llu names the wrong step \"%s\" or run \"%s\"",
                 (unsigned long long) j->run->first, step, text);
}

/* Returns true if the feature level allowed the entry of @x to collect events by their cause. */
static bool is_at_causes_level(const struct world *w, const struct jm_message *x) {
    const struct job_model *m = w->checker.model->jobs;

    return m->level >= FSM_NOTICE_CAUSES_LEVEL && x->index > m->level_10_index;
}

/* Checks that the jobs in a group of one cause are in one queue, and that failed runs have one exit
 * code. @list starts with the first member. */
static void check_cause(struct world *w, struct slice own, struct slice list,
                        const struct jm_message *x) {
    const int event = x->event;
    const struct job_model *m = checker_model_at(w, w->checker.model->jobs->index);
    const bool has_failed = event == FSM_NOTICE_BROKEN && !find(own, "\"stall_reason\": ");
    const uint8_t *end = find(list, "]");
    const struct jm_job *first = NULL;
    long first_code = 0;

    sim_count(w, SIM_STAT_NOTICES_OF_ONE_CAUSE);
    if (event > FSM_NOTICE_LONG || !find(own, "\"schedule\": ") || find(own, "\"single_run\": "))
        sim_fail(w, "events of kind %d were collected by their cause", event);
    if (m && !is_at_causes_level(w, x))
        sim_fail(w, "events were collected by their cause below their feature level");
    for (const uint8_t *at = list.data, *next; m && has_failed && at < end; at = next) {
        const struct slice object = slice_of(at, (size_t) ((next = next_member(at, end)) - at));
        const uint8_t *found = find(object, "\"exit_code\": ");
        const long code = found ? strtol((const char *) found + 13, NULL, 10) : 0;
        char id[TEXT_BYTES];
        const struct jm_job *j;
        uint64_t seq;

        if (!read_member(object, "job_id", id) || job_id_parse(id, &seq) != 0 ||
            !(j = job_model_find(m, seq)))
            continue;
        if (first && (j->queue_hash != first->queue_hash ||
                      (code != first_code && find(own, "\"failure_reason\": \"EXIT_CODE\""))))
            sim_fail(w, "job %s is in a group of another cause", id);
        first = j;
        first_code = code;
    }
}

static void receive(struct world *w, struct sim_receiver *r, const struct env_message *m) {
    const uint8_t *counted = find(m->body, "\"count\": "), *list = find(m->body, "\"members\": [");
    uint64_t more = counted ? strtoull((const char *) counted + 9, NULL, 10) - 1 : 0;
    struct slice own = slice_of(m->body.data, list ? (size_t) (list - m->body.data) : m->body.len);
    const uint64_t body_hash = job_model_hash(m->body.data, m->body.len);
    char text[TEXT_BYTES];
    struct sim_received x;
    bool repeated, circuit;

    (void) read_member(own, "type", text);
    circuit = strncmp(text, "circuit.", 8) == 0;
    x = read_event(own, m->id, jm_event_of(strchr(text, '.') ? strchr(text, '.') + 1 : text),
                   circuit);
    repeated = u64map_get(&r->by_id, x.id) != NULL;
    sim_count(w, repeated ? SIM_STAT_NOTICES_REPEATED : SIM_STAT_NOTICES);
    if (!checker_remember(w, &r->by_id, x.id, body_hash))
        sim_fail(w, "the id %s has two messages", m->id);
    if (repeated)
        return;
    if (read_member(own, "schedule", text)) {
        sim_count(w, SIM_STAT_NOTICES_OF_SCHEDULES);
        check_step(w, own, &x.message);
    }
    if (!list && !x.message.state_change && read_member(own, "task", text))
        x.message.subject = JM_ROLLUP_SUBJECT(x.message.subject, more);
    else
        x.replaced = list ? 0 : more;
    if (find(own, "the details are sent only to the notifiers that the rule names"))
        x.message.text = JM_TEXT_WITHHELD;
    else if (find(own, "\"command\": ") || find(own, "\"output\": "))
        x.message.text = JM_TEXT_SENT;
    record(w, r, x);
    if (find(own, "\"same_cause\": true"))
        check_cause(w, own, slice_of(list, m->body.len - own.len), &x.message);
    if (list && receive_members(w, r, slice_of(list, m->body.len - own.len), body_hash,
                                x.message.event, circuit) != more)
        sim_fail(w, "the count of the group %s differs from its members", m->id);
}

static bool is_alarm_of_queue(const struct env_message *m) {
    const uint8_t *list = find(m->body, "\"members\": [");
    const struct slice own =
        list ? slice_of(m->body.data, (size_t) (list - m->body.data)) : m->body;

    return find(own, "\"type\": \"alarm.") && find(own, "\"queue\": ");
}

static enum env_sent_code draw_answer(struct world *w, struct sim_receiver *r,
                                      const struct env_message *m) {
    if (w->healing)
        return ENV_SENT_OK;
    /* Few events are collected by their cause while a receiver has a backlog. */
    if (w->topology == sim_topology_find("one-cause") && w->o.seed % 5 > 1)
        return rng_chance(&w->rng, RARE_FAILS_PERMILLE) ? ENV_SENT_FAILED : ENV_SENT_OK;
    if (w->o.seed % 3 == 0 && is_alarm_of_queue(m)) /* this receiver expects only failures */
        return ENV_SENT_FAILED;
    if (w->o.seed % 2 == 0 && jm_text_hash(m->id) % ALWAYS_REJECTED_ONE_IN == 0)
        return ENV_SENT_REFUSED;
    if (w->now_ns >= r->outage_end_ns && rng_chance(&w->rng, OUTAGE_PERMILLE)) {
        r->outage_end_ns = w->now_ns + rng_range(&w->rng, 1000, 10000) * NS_PER_MS;
        r->outage_answer = rng_chance(&w->rng, 500) ? ENV_SENT_REFUSED : ENV_SENT_FAILED;
    }
    if (w->now_ns < r->outage_end_ns && rng_chance(&w->rng, 800))
        return r->outage_answer;
    if (rng_chance(&w->rng, FAILS_PERMILLE))
        return ENV_SENT_FAILED;
    if (rng_chance(&w->rng, REFUSED_PERMILLE))
        return ENV_SENT_REFUSED;
    return rng_chance(&w->rng, GONE_PERMILLE) ? ENV_SENT_GONE : ENV_SENT_OK;
}

static int send(void *ctx, const struct env_message *m, env_sent_fn done, void *arg) {
    struct sim_node *n = ctx;
    struct world *w = n->world;
    struct sim_receiver *r = &w->receivers[strstr(m->url, jm_notifier_names[0]) ? 0 : 1];
    const struct sim_letter letter = {.done = done,
                                      .arg = arg,
                                      .address_hash = jm_text_hash(m->url),
                                      .answer = draw_answer(w, r, m)};
    unsigned free_slot = SIM_LETTERS;

    for (unsigned i = 0; i < SIM_LETTERS; i++) {
        if (!n->letters[i].done)
            free_slot = i;
        else if (n->letters[i].address_hash == letter.address_hash)
            sim_fail(w, "node %u sends more than one message to a notifier at a time", n->slot + 1);
    }
    ASSERT(free_slot < SIM_LETTERS);
    if (letter.answer == ENV_SENT_OK || rng_chance(&w->rng, LOST_ANSWER_PERMILLE))
        receive(w, r, m);
    r->has_rejected |= letter.answer == ENV_SENT_REFUSED;
    r->has_failed_alarm |= letter.answer != ENV_SENT_OK && is_alarm_of_queue(m);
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

static bool is_reported(const Chronos__Internal__V1__AlarmsRecord *rec, const char *name,
                        const char *subject) {
    for (size_t i = 0; rec && i < rec->n_alarms; i++)
        if (strcmp(rec->alarms[i]->name, name) == 0 &&
            strcmp(rec->alarms[i]->subject, subject) == 0)
            return true;
    return false;
}

/* Returns true if the reported alarms of nodes and workers agree with the facts. A drained node or
 * worker may be down without an alarm, and so may a worker that has sent a goodbye. */
static bool alarms_settled(const struct sim_node *n) {
    Chronos__Internal__V1__AlarmsRecord *rec = NULL;
    struct fsm *f = replica_fsm(n->replica);
    char subject[TEXT_BYTES];
    struct arena a;
    bool agree;

    if (!fsm_notifier_first(f) || fsm_feature_level(f) < FSM_ALARMS_LEVEL)
        return true;
    arena_init(&a, (size_t) 1 << 20);
    (void) snprintf(subject, sizeof(subject), "node %u", n->slot + 1);
    agree = fsm_read_alarms(f, &a, &rec) >= 0 && !is_reported(rec, "dead", subject);
    for (const struct fsm_worker *x = fsm_worker_first(f); agree && x; x = x->next) {
        (void) snprintf(subject, sizeof(subject), "worker %s", x->id);
        agree = is_reported(rec, "worker_lost", subject)
                    ? x->lost
                    : !x->lost || x->draining || x->stopped || x->apart || !fsm_alarms_wanted(f);
    }
    arena_done(&a);
    return agree;
}

bool sim_notices_are_held(const struct sim_node *n) {
    for (const struct fsm_notifier *x = fsm_notifier_first(replica_fsm(n->replica)); x;
         x = x->following)
        for (size_t i = 0; i < FSM_NOTICE_CAUSES_MAX; i++)
            if (x->causes[i].held > 0)
                return true;
    return false;
}

bool sim_notices_settled(const struct sim_node *n) {
    const struct fsm_notifier *x = fsm_notifier_first(replica_fsm(n->replica));

    for (size_t i = 0; i < FSM_ROLLUPS_MAX; i++)
        if (fsm_rollups(replica_fsm(n->replica))[i].subject != 0)
            return false;
    while (x && x->first == x->next)
        x = x->following;
    /* A period without events need not end, because a schedule may keep starting new ones. */
    return !x && !sim_notices_are_held(n) && alarms_settled(n);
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
            (y->text == x->text || y->text == JM_TEXT_UNKNOWN || x->text == JM_TEXT_UNKNOWN) &&
            !matched[i]) {
            matched[i] = true;
            return true;
        }
    }
    return false;
}

/* Marks the expected events that @x has replaced. Returns the number that it counts in excess. */
static uint64_t match_replaced(const struct jm_notifier *expected, const struct sim_received *x,
                               bool *matched) {
    uint64_t left = x->replaced;

    for (size_t i = expected->due_count; left > 0 && i-- > 0;) {
        const struct jm_message *y = &expected->due[i];

        if (y->index <= x->message.index && y->event == x->message.event &&
            y->subject == x->message.subject && !matched[i]) {
            matched[i] = true;
            left--;
        }
    }
    return left;
}

/* Returns true if @x may have been held, because another schedule has had such an event before. */
static bool may_share_cause(const struct world *w, const struct sim_receiver *r,
                            const struct sim_received *x) {
    if (!x->of_schedule || !is_at_causes_level(w, &x->message))
        return false;
    for (const struct sim_received *y = r->messages; y < x; y++)
        if (y->of_schedule && y->id < x->id && y->message.event == x->message.event &&
            y->message.subject != x->message.subject)
            return true;
    return false;
}

/* Returns true if a message of another holder may have passed @x. Circuits are a holder of their
 * own. */
static bool may_be_passed(const struct world *w, const struct sim_receiver *r,
                          const struct sim_received *x) {
    for (const struct sim_received *y = r->messages; y < x; y++)
        if (y->id > x->id && is_at_causes_level(w, &x->message) &&
            (sim_has_teams(w) || y->is_circuit != x->is_circuit))
            return true;
    return false;
}

/* The state changes of one subject arrive in order. All messages do unless the receiver has
 * rejected one, or some were lost, combined, collected or passed. Only alarms are overtaken after
 * the alarm of a queue has failed. A former leader may send a lost message late. */
static void check_order(struct world *w, unsigned to, uint64_t since, uint64_t excused, bool all) {
    const struct sim_receiver *r = &w->receivers[to];
    const bool alarm_failed =
        r->has_failed_alarm || w->checker.model->jobs->notifiers[to].was_undecryptable;
    uint64_t newest = 0;

    for (const struct sim_received *x = r->messages; x < r->messages + r->count; x++)
        all = all && x->replaced == 0;
    for (const struct sim_received *x = r->messages; x < r->messages + r->count; x++) {
        const struct jm_message *m = &x->message;
        const bool is_alarm = m->event == FSM_NOTICE_ALARM || m->event == FSM_NOTICE_ALARM_CLEARED;

        if (!x->member && x->id < newest && m->index > since) {
            sim_count(w, SIM_STAT_NOTICES_OVERTAKING);
            if (all && !r->has_rejected && may_share_cause(w, r, x))
                sim_count(w, SIM_STAT_NOTICES_HELD);
            if (all && !r->has_rejected && !(is_alarm && alarm_failed) &&
                !may_share_cause(w, r, x) && !may_be_passed(w, r, x))
                fail_message(w, to, m, "came after a later one");
        }
        newest = x->member ? newest : MAX(newest, x->id);
        for (const struct sim_received *y = r->messages;
             m->state_change && m->index > excused && y < x; y++)
            if (y->message.state_change && y->message.subject == m->subject && y->id > x->id &&
                y->message.event != m->event)
                fail_message(w, to, m, "came after a later state change");
    }
}

/* Messages of a deleted notifier may be missing. */
static void check_receiver(struct world *w, unsigned to, const struct jm_notifier *expected,
                           uint64_t lost) {
    const struct sim_receiver *r = &w->receivers[to];
    uint64_t since = expected->created_index ? expected->created_index : UINT64_MAX;
    uint64_t excused = MAX(since, expected->excused_index);
    bool *matched = sim_alloc(w, expected->due_count);

    for (const struct sim_received *x = r->messages; x < r->messages + r->count; x++) {
        const struct jm_message *m = &x->message;

        if (!match(expected, m, matched) &&
            !u64map_get(&expected->permitted, jm_message_key(m->index, m->event, m->subject)))
            fail_message(w, to, m, "was sent although no rule asks for it in this form");
        checker_stall_message(w->checker.schedules, to, m);
    }
    for (const struct sim_received *x = r->messages; x < r->messages + r->count; x++) {
        if (x->replaced > 0)
            sim_count(w, SIM_STAT_NOTICES_COMBINED);
        /* The model only permits some messages about schedules, and cannot count them. */
        if (match_replaced(expected, x, matched) > 0 && x->message.event >= FSM_NOTICE_ALARM)
            fail_message(w, to, &x->message, "counts events that did not happen");
    }
    check_order(w, to, since, excused, /* all= */ lost == 0);
    for (size_t i = 0, missing = 0; i < expected->due_count; i++) {
        const struct jm_message *m = &expected->due[i];

        if (matched[i] || m->index <= since)
            continue;
        sim_count(w, SIM_STAT_NOTICES_LOST);
        if (++missing > lost || (m->state_change && m->index > excused))
            fail_message(w, to, m, "was never delivered");
    }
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
