/* Writes the entries of level 6 for notification rules, hosts, private calendars and logins. */
#include "golden/level_6/level_6.h"

#include "core/fsm/access/audit.h"
#include "core/fsm/access/hosts.h"
#include "core/fsm/access/logins.h"
#include "core/fsm/calendars/calendars.h"

#include "chronos/v1/calendar_service.pb-c.h"

/* A rule for a pattern sends the events of QUEUE to NOTIFIER. A second rule is deleted again. */
void write_notify_rules(struct writer *w) {
    Chronos__Internal__V1__SetNotifier set = CHRONOS__INTERNAL__V1__SET_NOTIFIER__INIT;
    size_t bytes;

    put_ok(w, "set_notifier", cmd_set_notifier(FSM_NOTIFIER_CREATE, NOTIFIER, NULL, w->now_ms));
    set.action = FSM_NOTIFIER_RULE;
    set.rule = pb_binary("\x0a\x04" NOTIFIER);
    set.queue = pb_text("team-*");
    assert_string_equal(
        put_audited(w, "set_pattern", "SetNotifyRule", COMMAND(SET_NOTIFIER, set, 0))->values,
        "queues=team-*\nto=team\n");
    bytes = fsm_notify_queue_rules(w->x.f).len;
    set.queue = pb_text("other-*");
    put_ok(w, "set_pattern", COMMAND(SET_NOTIFIER, set, w->now_ms));
    assert_true(fsm_notify_queue_rules(w->x.f).len > bytes);
    set.rule.len = 0;
    put_ok(w, "delete_pattern", COMMAND(SET_NOTIFIER, set, w->now_ms));
    assert_int_equal(fsm_notify_queue_rules(w->x.f).len, bytes);
}

/* A host joins with a scoped token, is limited and is revoked, which invalidates the token. */
void write_hosts(struct writer *w) {
    static uint8_t hash[FSM_JOIN_HASH_BYTES] = "the hash of a join token",
                   key[FSM_JOIN_KEY_BYTES] = "a public key";
    Chronos__Internal__V1__PutJoinToken token = CHRONOS__INTERNAL__V1__PUT_JOIN_TOKEN__INIT;
    Chronos__Internal__V1__UseJoinToken use = CHRONOS__INTERNAL__V1__USE_JOIN_TOKEN__INIT;
    Chronos__Internal__V1__SetHost set = CHRONOS__INTERNAL__V1__SET_HOST__INIT;
    Chronos__Internal__V1__RegisterWorkerItem hello = registration("web1", "");
    const struct slice id = slice_of_text("web1");

    token.hash = use.hash = (ProtobufCBinaryData){.data = hash, .len = sizeof(hash)};
    token.kind = use.kind = FSM_JOIN_WORKER;
    token.ttl_ms = 900000;
    token.uses = 3;
    token.queues = pb_text("team-*");
    (void) put_audited(w, "put_scoped_join_token", "CreateJoinToken",
                       COMMAND(PUT_JOIN_TOKEN, token, 0));
    use.key = (ProtobufCBinaryData){.data = key, .len = sizeof(key)};
    use.worker_id = pb_text("host");
    put_expecting(w, "join_id_taken", FSM_REFUSED, COMMAND(USE_JOIN_TOKEN, use, w->now_ms));
    use.worker_id = set.worker_id = pb_text("web1");
    assert_string_equal(put_audited(w, "join", "Join", COMMAND(USE_JOIN_TOKEN, use, 0))->detail,
                        "team-*");
    assert_int_equal(fsm_host_find(w->x.f, id)->generation, fsm_applied_index(w->x.f));
    put_expecting(w, "register_before_join", FSM_STALE,
                  COMMAND_OF(REGISTER_WORKER, RegisterWorker, hello, w->now_ms));
    hello.applied_index = fsm_applied_index(w->x.f);
    write_worker(w, hello);
    set.queues = pb_text(QUEUE);
    (void) put_audited(w, "limit_host", "LimitHost", COMMAND(SET_HOST, set, 0));
    assert_string_equal(fsm_host_find(w->x.f, id)->token.queues, QUEUE);
    assert_true(worker(w, "web1")->lost);
    set.revoke = true;
    (void) put_audited(w, "revoke_host", "RevokeHost", COMMAND(SET_HOST, set, 0));
    assert_int_equal(fsm_host_find(w->x.f, id)->token.revoked_ms, w->now_ms);
    set.revoke = false;
    put_expecting(w, "limit_revoked", FSM_REFUSED, COMMAND(SET_HOST, set, w->now_ms));
    use.worker_id = set.worker_id = pb_text("web2");
    put_expecting(w, "join_exposed", FSM_REFUSED, COMMAND(USE_JOIN_TOKEN, use, w->now_ms));
    put_ok(w, "limit_unknown", COMMAND(SET_HOST, set, w->now_ms));
    assert_true(fsm_host_is_valid(w->x.f, slice_of_text("web2"), 0));
}

/* A private calendar stays private when an edit does not specify its sharing. */
void write_calendar(struct writer *w) {
    Chronos__Internal__V1__SetCalendar set = CHRONOS__INTERNAL__V1__SET_CALENDAR__INIT;
    Chronos__Internal__V1__CalendarRecord *rec;
    const struct calendar *c;

    set.name = pb_text("team-days");
    set.weekdays = 1;
    set.sharing = CHRONOS__V1__CALENDAR_SHARING__CALENDAR_SHARING_PRIVATE;
    put_ok(w, "set_private_calendar", COMMAND(SET_CALENDAR, set, w->now_ms));
    set.weekdays = 3;
    set.sharing = 0;
    put_ok(w, "edit_private_calendar", COMMAND(SET_CALENDAR, set, w->now_ms));
    c = calendars_find(fsm_calendars(w->x.f), slice_of_text(set.name));
    assert_int_equal(fsm_read_calendar(w->x.f, c, &w->x.arena, &rec), 0);
    assert_true(rec->is_private);
}

/* A rule forbids tokens. The audit record of its first session expires when the second starts. */
void write_logins(struct writer *w) {
    static uint8_t hash[FSM_TOKEN_SECRET_BYTES] = "the hash of another secret";
    Chronos__Internal__V1__SetLoginRule set = CHRONOS__INTERNAL__V1__SET_LOGIN_RULE__INIT;
    Chronos__Internal__V1__LoginRuleRecord rule = CHRONOS__INTERNAL__V1__LOGIN_RULE_RECORD__INIT;
    Chronos__Internal__V1__TokenRecord grant = CHRONOS__INTERNAL__V1__TOKEN_RECORD__INIT;
    Chronos__Internal__V1__StartSession start = CHRONOS__INTERNAL__V1__START_SESSION__INIT;
    Chronos__Internal__V1__SessionRecord session = CHRONOS__INTERNAL__V1__SESSION_RECORD__INIT;
    Chronos__Internal__V1__AuditRecord *audit;

    grant.role = FSM_ROLE_ADMIN;
    rule.grant = &grant;
    rule.claims = pb_text("groups=admins");
    rule.no_tokens = true;
    set.name = session.rule = session.matched = pb_text("admins");
    set.rule = &rule;
    audit = put_audited(w, "set_no_tokens", "CreateLoginRule", COMMAND(SET_LOGIN_RULE, set, 0));
    assert_string_equal(audit->values, "role=admin\nno_tokens=true\nclaim=groups=admins\n");
    assert_true(fsm_login_rule_find(w->x.f, slice_of_text("admins"))->no_tokens);
    session.id = pb_text("s3");
    session.secret = (ProtobufCBinaryData){.data = hash, .len = sizeof(hash)};
    session.person = pb_text("admin@example.com");
    session.matched_index = fsm_applied_index(w->x.f);
    start.session = &session;
    start.ttl_ms = 3600000;
    (void) put_audited(w, "start_session", "Login", COMMAND(START_SESSION, start, 0));
    w->now_ms += FSM_AUDIT_KEEP_MS + 1;
    session.id = pb_text("s4");
    (void) put_audited(w, "start_session", "Login", COMMAND(START_SESSION, start, 0));
    assert_int_equal(fsm_read_audit(w->x.f, FSM_AUDIT_SESSIONS + 1, &w->x.arena, &audit),
                     FSM_READ_NOT_FOUND);
}
