/* Describes what a command ran or granted, for its audit record. Thread: the loop. */
#include "core/fsm/access/access_internal.h"

#include "base/hex.h"
#include "core/fsm/schedules/schedules_shared.h"
#include "core/fsm/store.h"
#include "core/fsm/workflows/approval.h"
#include "core/fsm/workflows/workflows_shared.h"
#include "lib/job/job_id.h"

#include "chronos/v1/notify.pb-c.h"

#include <inttypes.h>
#include <stdio.h>

#define BODY(x) CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_##x
/* Once the list is long, values are cut shorter, so that all declared parameters fit. */
#define VALUE_BYTES_MAX 512
#define LATE_VALUE_BYTES_MAX 40
#define LONG_LIST_BYTES 2048
#define LIST_BYTES_MAX 6144

struct list {
    struct buf *out;
    int error;
    const char *prefix; /* of each name, or NULL */
};

/* Appends the line NAME=VALUE, or only the name if @value is NULL. */
static void add_line(struct list *l, struct slice name, const struct slice *value) {
    const size_t start = l->out->len;
    const size_t max = start < LONG_LIST_BYTES ? VALUE_BYTES_MAX : LATE_VALUE_BYTES_MAX;
    const struct slice shown = value ? text_cut(*value, max) : slice_of_text("");

    if (l->error < 0 || start > LIST_BYTES_MAX || name.len == 0)
        return;
    l->error = buf_printf(l->out, "%s%.*s%s%.*s%s\n", l->prefix ? l->prefix : "",
                          (int) text_cut(name, FSM_AUDIT_OBJECT_BYTES_MAX).len, name.data,
                          value ? "=" : "", (int) shown.len,
                          shown.len > 0 ? (const char *) shown.data : "",
                          value && value->len > max ? "..." : "");
    for (size_t i = start; i + 1 < l->out->len; i++)
        l->out->data[i] = l->out->data[i] < ' ' ? '?' : l->out->data[i];
    if (l->error == 0 && l->out->len > LIST_BYTES_MAX)
        l->error = buf_append_str(l->out, "...\n");
}

static void add(struct list *l, const char *name, struct slice value) {
    if (value.len > 0)
        add_line(l, slice_of_text(name), &value);
}

static void add_number(struct list *l, const char *name, int64_t n) {
    char text[24];

    (void) snprintf(text, sizeof(text), "%" PRId64, n);
    add(l, name, slice_of_text(n != 0 ? text : ""));
}

/* Adds a line for each bit in @mask. @words has the names of bit 1 and the following bits. */
static void add_bits(struct list *l, const char *name, uint32_t mask, const char *words) {
    for (mask >>= 1; *words != '\0'; mask >>= 1) {
        const size_t len = strcspn(words, " ");

        add(l, name, slice_of(words, mask & 1U ? len : 0));
        words += len + (words[len] == ' ');
    }
}

static void add_grant(struct list *l, struct slice encoded, int64_t ttl_ms) {
    struct record_token t;

    if (record_decode(&record_shape_token, encoded, &t, NULL) < 0)
        return;
    add_bits(l, "role", 1U << t.role % 32, "viewer submitter operator admin worker");
    add(l, "queues", t.queues);
    add(l, "schedules", t.schedules);
    add_bits(l, "allow", t.rights, "shell user env run work approve");
    add_bits(l, "kind", t.kinds, "command task http container");
    add_number(l, "ttl_ms", ttl_ms);
}

static void add_rule(struct list *l, struct slice encoded) {
    struct record_login_rule rule;

    if (record_decode(&record_shape_login_rule, encoded, &rule, NULL) < 0)
        return;
    add_grant(l, rule.grant, rule.ttl_ms);
    add(l, "no_tokens", slice_of_text(rule.no_tokens ? "true" : ""));
    add(l, "issuer", rule.issuer);
    add(l, "audience", rule.audience);
    for (size_t start = 0, i = 0; rule.claims.len > 0 && i <= rule.claims.len; i++) {
        if (i < rule.claims.len && rule.claims.data[i] != '\n')
            continue;
        add(l, "claim", slice_of(rule.claims.data + start, i - start));
        start = i + 1;
    }
}

/* A join token has no name, so the start of its hash identifies it. */
static void add_join_token(struct list *l, struct slice hash, uint32_t uses, int64_t ttl_ms) {
    char id[9] = "";

    if (hash.len == FSM_JOIN_HASH_BYTES)
        (void) hex_encode(hash.data, sizeof(id) / 2, id);
    add(l, "token", slice_of_text(id));
    add_number(l, "uses", uses);
    add_number(l, "ttl_ms", ttl_ms);
}

/* The names are indexed by the field numbers of NotifyRule. */
static void add_notify_rule(struct list *l, const struct item_set_notifier *s, uint32_t level) {
    static const char *const names[] = {"", "to", "when", "after", "remind_ms", "output_to"};
    const uint64_t off = CHRONOS__V1__QUEUE_ALARM_POLICY__QUEUE_ALARM_POLICY_OFF;
    struct wire_field f;

    add(l, "queues", s->queue);
    add(l, "deleted", slice_of_text(s->rule.len == 0 ? "true" : ""));
    for (struct wire_reader r = wire_reader_of(s->rule); wire_next(&r, &f) == 0;)
        if (f.number == FIELD_NOTIFY_RULE_QUEUE_ALARMS && level >= FSM_ALARM_ASIDE_LEVEL)
            add(l, "queue_alarms", slice_of_text(f.value == off ? "off" : "on"));
        else if (f.number < ARRAY_LEN(names) && f.type == WIRE_LEN)
            add(l, names[f.number], f.bytes);
        else if (f.number < ARRAY_LEN(names))
            add_number(l, names[f.number], (int64_t) f.value);
}

/* Undeclared parameters are environment variables, whose values may be secret. */
static void add_params(struct list *l, struct slice params) {
    struct wire_reader r = wire_reader_of(params);
    struct wire_field f;
    bool is_declared = false;

    while (wire_next(&r, &f) == 0)
        is_declared = is_declared || (f.number == FIELD_RUN_PARAMS_DECLARED && f.value != 0);
    for (r = wire_reader_of(params); wire_next(&r, &f) == 0;) {
        const struct slice value = f.type == WIRE_LEN ? wire_find(f.bytes, 2) : (struct slice){0};

        if (f.number == FIELD_RUN_PARAMS_PARAMS && f.type == WIRE_LEN)
            add_line(l, wire_find(f.bytes, 1), is_declared ? &value : NULL);
    }
}

static void add_decision(struct list *l, const struct item_decide_approval *s, uint32_t level) {
    add(l, "reason", s->reason);
    add(l, "value", s->value);
    if (level >= FSM_CONTROL_LEVEL)
        add(l, "results", s->results_digest);
}

int audit_run_values(struct fsm *f, uint64_t seq, struct buf *out, struct record_job *ret) {
    uint8_t key[RECORD_JOB_KEY_BYTES];
    struct list l = {.out = out};
    const int r = store_read_existing(f, record_job_key(seq, key), &record_shape_job, ret);

    if (r < 0)
        return r;
    add(&l, FSM_AUDIT_WORKFLOW, ret->schedule);
    add_number(&l, "revision", (int64_t) ret->schedule_revision);
    add(&l, "started_by", ret->submitted_by);
    add(&l, "second_person", slice_of_text(fsm_approval_of(ret).second_person ? "true" : ""));
    l.prefix = "param.";
    add_params(&l, ret->params);
    return l.error;
}

static void add_cancelled(struct list *l, struct fsm *f, uint64_t seq) {
    uint8_t key[RECORD_JOB_KEY_BYTES];
    char run[JOB_ID_BYTES_MAX];
    struct record_job job;
    const int r = store_read_flat(f, record_job_key(seq, key), &record_shape_job, &job);

    l->error = MIN(r, 0);
    if (r != 0 || job.run_first == 0)
        return;
    job_id_format(job.run_first, run);
    add(l, "cancelled.step", job.step);
    add(l, FSM_AUDIT_CANCELLED_RUN, slice_of_text(run));
    add(l, FSM_AUDIT_CANCELLED_WORKFLOW, job.schedule);
}

int audit_cancelled_values(struct fsm *f, const struct apply *a, uint64_t seq, struct buf *out) {
    const struct listed_approval *x = a->cancelled.first;
    struct list l = {.out = out};

    if (!x && seq > 0 && f->feature_level >= FSM_CONTROL_LEVEL)
        add_cancelled(&l, f, seq);
    for (; x && l.error == 0 && out->len <= LIST_BYTES_MAX; x = x->next)
        add_cancelled(&l, f, x->seq);
    return l.error;
}

/* Adds the revision and the approval steps of the schedule @seq, if it has any such step. */
static void add_approval_steps(struct list *l, struct fsm *f, uint64_t seq) {
    struct record_schedule rec;
    struct workflow w;
    const int r = schedules_peek(f, seq, &rec);

    l->error = MIN(r, 0);
    if (r != 0 || !rec.workflow || !workflow_read(f, rec.spec, &w))
        return;
    for (size_t i = 0; i < w.graph.count; i++) {
        if (w.graph.is_approval[i] && l->out->len == 0)
            add_number(l, "revision", (int64_t) fsm_revision(f, rec.earlier_revisions));
        if (w.graph.is_approval[i])
            add(l, w.steps[i].second_person ? "second_person" : "approval", w.graph.names[i]);
    }
}

int audit_values(struct fsm *f, Chronos__Internal__V1__LogCommand__BodyCase kind,
                 const union record_item *i, const struct fsm_result *res, struct buf *out) {
    const bool names_run = (kind == BODY(DECIDE_APPROVAL) && res->code != FSM_NOT_FOUND) ||
                           (kind == BODY(RERUN_WORKFLOW) && res->code == FSM_OK);
    struct list l = {.out = out};
    struct record_job job;

    buf_clear(out);
    if (kind == BODY(RUN_SCHEDULE))
        add_params(&l, i->run_schedule.params);
    else if (kind == BODY(DECIDE_APPROVAL))
        add_decision(&l, &i->decide_approval, f->feature_level);
    else if (kind == BODY(PUT_SCHEDULE) && res->code == FSM_OK &&
             f->feature_level >= FSM_CONTROL_LEVEL)
        add_approval_steps(&l, f, res->schedule_seq);
    else if (kind == BODY(SET_ACCESS))
        add_grant(&l, i->set_access.token, i->set_access.ttl_ms);
    else if (kind == BODY(SET_LOGIN_RULE))
        add_rule(&l, i->set_login_rule.rule);
    else if (kind == BODY(SET_NOTIFIER) && i->set_notifier.action == FSM_NOTIFIER_RULE)
        add_notify_rule(&l, &i->set_notifier, f->feature_level);
    else if (kind == BODY(PUT_JOIN_TOKEN))
        add_join_token(&l, i->put_join_token.hash, i->put_join_token.uses,
                       i->put_join_token.ttl_ms);
    else if (kind == BODY(USE_JOIN_TOKEN))
        add_join_token(&l, i->use_join_token.hash, 0, 0);
    return l.error == 0 && names_run && f->feature_level >= FSM_CONTROL_LEVEL
               ? audit_run_values(f, res->job_seq, out, &job)
               : l.error;
}

uint64_t audit_created_job(const struct fsm *f, Chronos__Internal__V1__LogCommand__BodyCase kind,
                           const struct fsm_result *res) {
    for (size_t i = 0; kind == BODY(RUN_SCHEDULE) && i < f->output.ticks_count; i++)
        if (f->ticks[i].schedule_seq == res->schedule_seq && f->ticks[i].fired &&
            !f->ticks[i].waiting && f->ticks[i].ordinal >= res->first_ordinal)
            return f->ticks[i].job_seq;
    return kind == BODY(SUBMIT_JOB) || kind == BODY(RERUN_WORKFLOW) || kind == BODY(DECIDE_APPROVAL)
               ? res->job_seq
               : 0;
}
