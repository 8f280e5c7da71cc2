/* Goal: the access annotations of the methods in proto/ are safe, and the defaults that apply uses
 * do not change by accident.
 * Method: check rules that hold for every row of the generated table. */
#include "server/api/api_methods.h"
#include "base/words.h"

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

static bool is_of(const struct api_method *m, const char *service) {
    return strcmp(m->service->short_name, service) == 0;
}

static bool is_among(const struct api_method *m, const char *names) {
    return words_have(names, ' ', m->name, strlen(m->name));
}

static void test_roles_are_safe(void **state) {
    (void) state;
    for (size_t i = 0; i < api_methods_count; i++) {
        const struct api_method *m = &api_methods[i];
        /* The secret in the request authenticates a machine that joins. */
        bool is_join = strcmp(m->name, "Join") == 0;

        /* The identity provider authenticates these callers. */
        if (is_among(m, "GetSignOn StartSignOn FinishSignOn ExchangeIdToken")) {
            assert_int_equal(m->right, API_ANYBODY);
            continue;
        }
        /* These affect only the caller's own session. */
        if (is_among(m, "CopySession SwitchSession EndSession")) {
            assert_int_equal(m->right, API_VIEWER);
            continue;
        }
        assert_int_equal(m->right == API_ANYBODY, is_join || is_of(m, "Health"));
        if (m->access == STATUS_WRITE && !is_join)
            assert_true(m->right > API_VIEWER || m->scope == scope_decision); /* a separate right */
        /* These give access to all data: tokens, backups and the membership. */
        if ((is_of(m, "AccessService") && strcmp(m->name, "GetCaller") != 0) ||
            strstr(m->name, "Backup") || strstr(m->name, "Node") || strstr(m->name, "Token"))
            assert_int_equal(m->right, API_ADMIN);
        /* A scoped token may change only objects that a scope function checks. */
        if (m->access == STATUS_WRITE && !is_join && m->right != API_WORKER)
            assert_true(m->scope != scope_none);
        if (m->right == API_ADMIN)
            assert_null(m->scope);
    }
}

/* Nodes of different versions must agree on these values. A change needs a new feature level. */
static void test_replicated_defaults(void **state) {
    (void) state;
    assert_int_equal(SCHEMA_JOB_SPEC_RUN_TIMEOUT_MS_DEFAULT, 300000);
    assert_int_equal(SCHEMA_JOB_SPEC_KILL_GRACE_MS_DEFAULT, 10000);
    assert_int_equal(SCHEMA_RETRY_TIMES_DEFAULT, 2);
    assert_int_equal(SCHEMA_RETRY_DELAY_MS_DEFAULT, 10000);
    assert_int_equal(SCHEMA_RETRY_FACTOR_MILLI_DEFAULT, 2000);
    assert_int_equal(SCHEMA_RETRY_MAX_DELAY_MS_DEFAULT, 300000);
    assert_int_equal(SCHEMA_RETENTION_ENDED_MS_INITIAL, 604800000);
    assert_int_equal(SCHEMA_RETENTION_FAILED_MS_INITIAL, 2592000000);
    assert_int_equal(SCHEMA_RETENTION_RUNS_MS_INITIAL, 2592000000);
    assert_int_equal(SCHEMA_RETENTION_LAST_RUNS_INITIAL, 100);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_roles_are_safe),
        cmocka_unit_test(test_replicated_defaults),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
