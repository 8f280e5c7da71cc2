/* Goal: the table of methods says of each method of the schemas all that is asked of a row, and
 * nothing twice.
 * Method: the rows are compared with the services that protobuf-c made of the schemas. */
#include "server/api/api_methods.h"

#include "chronos/v1/access_service.pb-c.h"
#include "chronos/v1/cluster_service.pb-c.h"
#include "chronos/v1/job_service.pb-c.h"
#include "chronos/v1/join_service.pb-c.h"
#include "chronos/v1/notify_service.pb-c.h"
#include "chronos/v1/queue_service.pb-c.h"
#include "chronos/v1/schedule_service.pb-c.h"
#include "chronos/v1/worker_service.pb-c.h"
#include "grpc/health/v1/health.pb-c.h"
#include "grpc/reflection/v1/reflection.pb-c.h"
#include "grpc/reflection/v1alpha/reflection.pb-c.h"

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

static size_t rows_of(const ProtobufCServiceDescriptor *service, const char *name) {
    size_t n = 0;

    for (size_t i = 0; i < api_methods_count; i++)
        n += api_methods[i].service == service && strcmp(api_methods[i].name, name) == 0;
    return n;
}

/* Goal: what the schemas promise is served, and only that. */
static void test_all_are_served_once(void **state) {
    static const ProtobufCServiceDescriptor *const services[] = {
        &chronos__v1__job_service__descriptor,
        &chronos__v1__schedule_service__descriptor,
        &chronos__v1__queue_service__descriptor,
        &chronos__v1__access_service__descriptor,
        &chronos__v1__cluster_service__descriptor,
        &chronos__v1__join_service__descriptor,
        &chronos__v1__notify_service__descriptor,
        &chronos__v1__worker_service__descriptor,
        &grpc__health__v1__health__descriptor,
        &grpc__reflection__v1__server_reflection__descriptor,
        &grpc__reflection__v1alpha__server_reflection__descriptor,
    };
    size_t n = 0;

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(services); i++)
        for (unsigned k = 0; k < services[i]->n_methods; k++, n++)
            assert_int_equal(rows_of(services[i], services[i]->methods[k].name), 1);
    assert_int_equal(n, api_methods_count);
}

/* Goal: each row says who may call it, and looking is never enough to change something. */
static void test_each_needs_a_right(void **state) {
    (void) state;
    for (size_t i = 0; i < api_methods_count; i++) {
        const struct api_method *m = &api_methods[i];

        assert_int_not_equal(m->right, API_NOBODY);
        /* A newcomer has no right but the secret in its request. */
        if (m->access == STATUS_WRITE && strcmp(m->name, "Join") != 0)
            assert_true(m->right > API_VIEWER);
    }
}

/* Goal: a call finds somebody to handle it, whatever its kind. */
static void test_each_has_a_handler(void **state) {
    (void) state;
    for (size_t i = 0; i < api_methods_count; i++) {
        const struct api_method *m = &api_methods[i];

        assert_true(m->kind == RPC_BIDI_STREAM ? m->on_message != NULL : m->on_call != NULL);
        assert_int_equal(m->request_bytes_max > 0, m->long_field != NULL);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_all_are_served_once),
        cmocka_unit_test(test_each_needs_a_right),
        cmocka_unit_test(test_each_has_a_handler),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
