/* Who may come in, as all nodes agree on it.
 *
 * Goal: a token is good until it is revoked or has expired, whatever happens to the clock; a
 * cluster that asks for tokens cannot lose its last admin; the table stays bounded; all of it
 * survives a restart, and no description of a command shows a secret. Method: commands against a
 * state machine over the store in memory, which recounts itself after each step. */
#include "unit/core/fsm/schedule_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

static uint8_t secret[FSM_TOKEN_SECRET_BYTES] = "only a hash ever comes here";

static struct bytes *encode(const Chronos__Internal__V1__SetAccess *body, int64_t now_ms) {
    Chronos__Internal__V1__LogCommand cmd = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;

    cmd.body_case = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_SET_ACCESS;
    cmd.set_access = (Chronos__Internal__V1__SetAccess *) (uintptr_t) body;
    return fixture_encode(&cmd, now_ms);
}

/* With a token unless @id is NULL. */
static enum fsm_code set(struct fixture *x, enum fsm_access access, const char *id,
                         const char *name, enum fsm_role role, int64_t ttl_ms) {
    Chronos__Internal__V1__SetAccess body = CHRONOS__INTERNAL__V1__SET_ACCESS__INIT;
    Chronos__Internal__V1__TokenRecord t = CHRONOS__INTERNAL__V1__TOKEN_RECORD__INIT;
    enum fsm_code code;

    t.id = (char *) (uintptr_t) id;
    t.name = (char *) (uintptr_t) name;
    t.role = role;
    t.queues = (char *) (uintptr_t) (role == FSM_ROLE_ADMIN ? "" : "billing ops");
    t.secret.data = secret;
    t.secret.len = sizeof(secret);
    t.revoked_ms = 77; /* means nothing */
    body.access = access;
    body.token = id ? &t : NULL;
    body.ttl_ms = ttl_ms;
    code = fixture_do(x, encode(&body, x->now_ms));
    fsm_check_invariants(x->f);
    return code;
}

static enum fsm_code revoke(struct fixture *x, const char *id) {
    Chronos__Internal__V1__SetAccess body = CHRONOS__INTERNAL__V1__SET_ACCESS__INIT;
    enum fsm_code code;

    body.revoke = (char *) (uintptr_t) id;
    code = fixture_do(x, encode(&body, x->now_ms));
    fsm_check_invariants(x->f);
    return code;
}

static const struct fsm_token *find(const struct fixture *x, const char *id) {
    return fsm_token_find(x->f, slice_of(id, strlen(id)));
}

static void test_last_admin(void **state) {
    uint8_t none[16], after[16];
    struct fixture x;

    (void) state;
    fixture_init(&x, NULL);
    x.now_ms = 1000;
    assert_int_equal(fsm_access(x.f), FSM_ACCESS_UNSAID);
    assert_int_equal(set(&x, FSM_ACCESS_TOKENS, NULL, NULL, 0, 0), FSM_REFUSED);
    fsm_digest(x.f, none);
    /* Neither one that expires nor an operator keeps the door. */
    assert_int_equal(set(&x, FSM_ACCESS_TOKENS, "a0", "soon", FSM_ROLE_ADMIN, 1000), FSM_REFUSED);
    assert_int_equal(set(&x, FSM_ACCESS_TOKENS, "a0", "op", FSM_ROLE_OPERATOR, 0), FSM_REFUSED);
    fsm_digest(x.f, after);
    assert_memory_equal(none, after, 16);
    assert_null(fsm_token_first(x.f));
    assert_int_equal(set(&x, FSM_ACCESS_TOKENS, "a1", "admin", FSM_ROLE_ADMIN, 0), FSM_OK);
    assert_true(x.out->access_changed && x.out->results[0].changed);
    assert_int_equal(fsm_access(x.f), FSM_ACCESS_TOKENS);
    assert_int_equal(revoke(&x, "a1"), FSM_REFUSED);
    assert_non_null(strstr(x.out->results[0].reason, "last token of an admin"));
    assert_int_equal(revoke(&x, "none"), FSM_NOT_FOUND);
    assert_int_equal(set(&x, 0, "a2", "second", FSM_ROLE_ADMIN, 0), FSM_OK);
    assert_int_equal(revoke(&x, "a1"), FSM_OK);
    assert_true(x.out->results[0].changed);
    assert_int_equal(revoke(&x, "a1"), FSM_OK);
    assert_false(x.out->results[0].changed);
    assert_int_equal(revoke(&x, "a2"), FSM_REFUSED);
    assert_int_equal(set(&x, FSM_ACCESS_OPEN, NULL, NULL, 0, 0), FSM_OK);
    assert_int_equal(revoke(&x, "a2"), FSM_OK);
    fixture_done(&x);
}

static void test_expiry_and_restart(void **state) {
    const struct fsm_token *t;
    struct fixture x;

    (void) state;
    fixture_init(&x, NULL);
    x.now_ms = 5000;
    assert_int_equal(set(&x, 0, "t1", "ci", FSM_ROLE_SUBMITTER, 1000), FSM_OK);
    assert_int_equal(set(&x, 0, "t2", "ci", FSM_ROLE_SUBMITTER, 0), FSM_NAME_TAKEN);
    assert_int_equal(set(&x, 0, "t1", "other", FSM_ROLE_SUBMITTER, 0), FSM_NAME_TAKEN);
    assert_int_equal(set(&x, 0, "t2", "", FSM_ROLE_SUBMITTER, 0), FSM_REFUSED);
    assert_int_equal(set(&x, 0, "t2", "nobody", 0, 0), FSM_REFUSED);
    assert_int_equal(set(&x, 0, "t2", "long", 1, FSM_TOKEN_TTL_MS_MAX + 1), FSM_REFUSED);
    fixture_restart(&x);
    t = find(&x, "t1");
    assert_non_null(t);
    assert_string_equal(t->name, "ci");
    assert_string_equal(t->queues, "billing ops");
    assert_string_equal(t->schedules, "");
    assert_int_equal(t->created_ms, 5000);
    assert_int_equal(t->revoked_ms, 0);
    assert_memory_equal(t->secret, secret, sizeof(secret));
    assert_true(fsm_token_good(x.f, t, 5999));
    assert_false(fsm_token_good(x.f, t, 6000));
    x.now_ms = 6000;
    assert_int_equal(set(&x, 0, "t2", "ci", FSM_ROLE_SUBMITTER, 0), FSM_OK); /* its name is free */
    assert_int_equal(revoke(&x, "t2"), FSM_OK);
    fixture_restart(&x);
    assert_false(fsm_token_good(x.f, find(&x, "t2"), 6000));
    fixture_done(&x);
}

/* Goal: setting the clock back makes no token good again. */
static void test_clock_set_back(void **state) {
    struct fixture x;

    (void) state;
    fixture_init(&x, NULL);
    x.now_ms = 50000;
    assert_int_equal(set(&x, 0, "t1", "ci", FSM_ROLE_SUBMITTER, 1000), FSM_OK);
    x.now_ms = 52000 - 40000;
    fixture_ok(&x, cmd_step_clock(-40000, x.now_ms));
    assert_false(fsm_token_good(x.f, find(&x, "t1"), x.now_ms));
    fixture_done(&x);
}

/* Goal: there is room for 1,000; then the one that was revoked first goes, and never a good one. */
static void test_bound(void **state) {
    struct fixture x;
    char id[16], name[32];

    (void) state;
    fixture_init(&x, NULL);
    x.now_ms = 1000;
    for (unsigned i = 0; i < FSM_TOKENS_MAX; i++) {
        Chronos__Internal__V1__SetAccess body = CHRONOS__INTERNAL__V1__SET_ACCESS__INIT;
        Chronos__Internal__V1__TokenRecord t = CHRONOS__INTERNAL__V1__TOKEN_RECORD__INIT;

        (void) snprintf(id, sizeof(id), "t%u", i);
        (void) snprintf(name, sizeof(name), "name%u", i);
        t.id = id;
        t.name = name;
        t.role = FSM_ROLE_VIEWER;
        t.secret.data = secret;
        t.secret.len = sizeof(secret);
        body.token = &t;
        assert_int_equal(fixture_do(&x, encode(&body, 1000)), FSM_OK);
    }
    assert_int_equal(set(&x, 0, "more", "more", FSM_ROLE_VIEWER, 0), FSM_REFUSED);
    x.now_ms = 2000;
    assert_int_equal(revoke(&x, "t7"), FSM_OK);
    x.now_ms = 3000;
    assert_int_equal(revoke(&x, "t3"), FSM_OK);
    assert_int_equal(set(&x, 0, "more", "more", FSM_ROLE_VIEWER, 0), FSM_OK);
    assert_null(find(&x, "t7"));
    assert_non_null(find(&x, "t3"));
    fixture_done(&x);
}

/* Goal: what operators and logs are shown of the command has neither secret nor hash. */
static void test_description(void **state) {
    Chronos__Internal__V1__SetAccess body = CHRONOS__INTERNAL__V1__SET_ACCESS__INIT;
    Chronos__Internal__V1__TokenRecord t = CHRONOS__INTERNAL__V1__TOKEN_RECORD__INIT;
    struct bytes *b;
    char text[256];
    int64_t now_ms;

    (void) state;
    t.id = (char *) (uintptr_t) "t1";
    t.secret.data = secret;
    t.secret.len = sizeof(secret);
    body.access = FSM_ACCESS_TOKENS;
    body.token = &t;
    b = encode(&body, 5);
    fsm_command_describe(bytes_slice(b), text, sizeof(text), &now_ms);
    assert_string_equal(text, "SetAccess tokens a new token");
    (void) bytes_unref(b);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_last_admin),     cmocka_unit_test(test_expiry_and_restart),
        cmocka_unit_test(test_clock_set_back), cmocka_unit_test(test_bound),
        cmocka_unit_test(test_description),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
