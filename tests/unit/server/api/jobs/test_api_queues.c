/* Goal: the service of queues over a real replica and real gRPC: checks that name the field,
 * answers that show what is so now, pages. Method: see api_world.h. */
#include "unit/server/api/api_world.h"

#include "chronos/v1/queue_service.pb-c.h"

#define QUEUE "/chronos.v1.QueueService/"

static char *text(const char *s) {
    return (char *) (uintptr_t) s;
}

static void expect(struct world *w, const char *method, const ProtobufCMessage *m,
                   enum rpc_code code, const char *words) {
    struct answer a;
    char path[100];

    (void) snprintf(path, sizeof(path), QUEUE "%s", method);
    call(w, path, m, 8000, &a);
    if (a.code != code || !strstr(a.message, words))
        fail_msg("%s: code %d \"%s\"; %d with \"%s\" was expected", method, (int) a.code, a.message,
                 (int) code, words);
    free(a.data);
}

static bool is_level_two(void *arg) {
    return fsm_feature_level(replica_fsm(((struct world *) arg)->replica)) >= 2;
}

/* Goal: what cannot be is refused with the field's name. */
static void test_checks(void **state) {
    Chronos__V1__SetQueueRequest set = CHRONOS__V1__SET_QUEUE_REQUEST__INIT;
    Chronos__V1__PauseQueueRequest pause = CHRONOS__V1__PAUSE_QUEUE_REQUEST__INIT;
    Chronos__V1__GetQueueRequest get = CHRONOS__V1__GET_QUEUE_REQUEST__INIT;
    Chronos__V1__ListQueuesRequest list = CHRONOS__V1__LIST_QUEUES_REQUEST__INIT;
    Chronos__V1__QueueSettings settings = CHRONOS__V1__QUEUE_SETTINGS__INIT;
    Chronos__V1__Rate rate = CHRONOS__V1__RATE__INIT;
    char *fields[] = {text("max_runing")};
    struct world *w = world_new(1, 1000, 256);

    (void) state;
    os_test_run_until(&w->loop, is_level_two, w);
    set.name = text("q");
    expect(w, "SetQueue", &set.base, RPC_INVALID_ARGUMENT, "settings: is missing");
    set.settings = &settings;
    settings.rate = &rate;
    expect(w, "SetQueue", &set.base, RPC_INVALID_ARGUMENT, "settings.rate.starts: must be 1");
    rate.starts = 1;
    rate.period_ms = 999;
    expect(w, "SetQueue", &set.base, RPC_INVALID_ARGUMENT,
           "settings.rate.period_ms: must be 1,000");
    settings.rate = NULL;
    set.fields = fields;
    set.n_fields = 1;
    expect(w, "SetQueue", &set.base, RPC_INVALID_ARGUMENT,
           "fields: each must be one of max_running");
    set.n_fields = 0;
    set.name = text("a b");
    expect(w, "SetQueue", &set.base, RPC_INVALID_ARGUMENT, "name: must consist of");
    expect(w, "GetQueue", &get.base, RPC_INVALID_ARGUMENT, "name: is missing");
    pause.name = text("q");
    pause.until_ms = 5;
    expect(w, "PauseQueue", &pause.base, RPC_INVALID_ARGUMENT, "until_ms: must be in the future");
    list.page_size = 1001;
    expect(w, "ListQueues", &list.base, RPC_INVALID_ARGUMENT, "page_size: must be at most 1,000");
    world_free(w);
}

static void pause_queue(struct world *w, const char *name, const char *reason) {
    Chronos__V1__PauseQueueRequest req = CHRONOS__V1__PAUSE_QUEUE_REQUEST__INIT;
    Chronos__V1__SetQueueResponse *resp;
    struct answer a;

    req.name = text(name);
    req.reason = text(reason);
    call(w, QUEUE "PauseQueue", &req.base, 8000, &a);
    if (a.code != RPC_OK)
        fail_msg("PauseQueue: %s", a.message);
    resp = chronos__v1__set_queue_response__unpack(NULL, a.len, a.data);
    assert_non_null(resp);
    assert_string_equal(resp->queue->name, name);
    assert_string_equal(resp->queue->pause_reason, reason);
    assert_true(resp->queue->paused && resp->index > 0);
    chronos__v1__set_queue_response__free_unpacked(resp, NULL);
    free(a.data);
}

/* Goal: all queues come, by name, each once, however small the pages are. */
static void test_pages(void **state) {
    Chronos__V1__ListQueuesRequest req = CHRONOS__V1__LIST_QUEUES_REQUEST__INIT;
    static const char *const names[] = {"a", "b", "c", "d", "e"};
    struct world *w = world_new(1, 1000, 256);
    char token[FSM_QUEUE_BYTES_MAX + 1] = "";
    size_t seen = 0;

    (void) state;
    os_test_run_until(&w->loop, is_level_two, w);
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        pause_queue(w, names[(i * 3) % ARRAY_LEN(names)], "why");
    req.page_size = 2;
    do {
        Chronos__V1__ListQueuesResponse *resp;
        struct answer a;

        req.page_token = token;
        call(w, QUEUE "ListQueues", &req.base, 8000, &a);
        assert_int_equal(a.code, RPC_OK);
        resp = chronos__v1__list_queues_response__unpack(NULL, a.len, a.data);
        assert_non_null(resp);
        assert_in_range(resp->n_queues, 1, 2);
        for (size_t i = 0; i < resp->n_queues; i++)
            assert_string_equal(resp->queues[i]->name, names[seen++]);
        (void) snprintf(token, sizeof(token), "%s", resp->next_page_token);
        chronos__v1__list_queues_response__free_unpacked(resp, NULL);
        free(a.data);
    } while (token[0] != '\0');
    assert_int_equal(seen, ARRAY_LEN(names));
    world_free(w);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_checks),
        cmocka_unit_test(test_pages),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
