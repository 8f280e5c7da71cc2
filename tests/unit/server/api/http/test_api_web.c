/* The methods over plain HTTP with JSON.
 *
 * Goal: requests become what a client of gRPC would have sent, and what is
 * wrong with them is said with its field; a client that reads events and comes again misses none
 * and gets none twice; who waits for a job is told of its end; pages of others are refused. Method:
 * the real api, a plain socket, all in one loop. */
#include "unit/server/api/plain_client.h"

#include "server/api/api_methods.h"
#include "server/api/http/pages.h"
#include "server/api/http/routes.h"

#define JSON "Content-Type: application/json\r\n"

/* ---- the table ------------------------------------------------------------------------------- */

/* Goal: nothing is shown because somebody forgot to say who may see it. */
static void test_every_page_needs_a_right(void **state) {
    (void) state;
    for (size_t i = 0; i < pages_count; i++)
        assert_int_not_equal(pages[i].right, API_NOBODY);
}

static void test_paths(void **state) {
    static const struct {
        const char *verb, *path, *method, *field, *verbs;
    } rows[] = {
        {"GET", "/v1/jobs", "ListJobs", "", NULL},
        {"POST", "/v1/jobs", "SubmitJob", "", NULL},
        {"PUT", "/v1/jobs", NULL, "", "GET, POST"},
        {"GET", "/v1/jobs/events", "WatchJobs", "", NULL},
        {"GET", "/v1/jobs/j1", "GetJob", "job_id=j1", NULL},
        {"DELETE", "/v1/jobs/j1", NULL, "", "GET"},
        {"PUT", "/v1/schedules/a%2Fb", "UpdateSchedule", "spec.name=a%2Fb", NULL},
        {"POST", "/v1/schedules/a%2Fb", NULL, "", "GET, PUT, DELETE"},
        {"POST", "/v1/GetJob", "GetJob", "", NULL},
        {"GET", "/v1/GetJobLogs", "GetJobLogs", "", NULL},
        {"GET", "/v1/GetJob", NULL, "", "POST"},
        {"POST", "/v1/Session", NULL, "", ""},
        {"GET", "/v1/jobs/", NULL, "", ""},
        {"GET", "/v1/jobs/j1/", NULL, "", ""},
        {"GET", "/v1", NULL, "", ""},
        {"GET", "", NULL, "", ""},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct route_match m;
        char field[64] = "";

        routes_find(rows[i].verb, rows[i].path, &m);
        if (m.fields_count > 0)
            (void) snprintf(field, sizeof(field), "%.*s=%.*s", (int) m.fields[0].name.len,
                            (const char *) m.fields[0].name.data, (int) m.fields[0].value.len,
                            (const char *) m.fields[0].value.data);
        assert_int_equal(m.route != NULL, rows[i].method != NULL);
        if (m.route)
            assert_string_equal(m.route->method, rows[i].method);
        else
            assert_string_equal(m.verbs, rows[i].verbs);
        assert_string_equal(field, rows[i].field);
    }
}

static void test_decoding(void **state) {
    static const struct {
        const char *text, *plain; /* NULL: refused */
    } rows[] = {{"a+b%2b%41", "a b+A"}, {"%", NULL}, {"%4", NULL}, {"%zz", NULL}, {"%00", NULL}};
    char out[32];

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        bool good = routes_decode(slice_of(rows[i].text, strlen(rows[i].text)), true, out);

        assert_int_equal(good, rows[i].plain != NULL);
        if (good)
            assert_string_equal(out, rows[i].plain);
    }
}

/* ---- a node ---------------------------------------------------------------------------------- */

static int setup(void **state) {
    struct world *w = world_new(1, 65536, 256);
    struct answer a;

    submit(w, 5000, &a);
    assert_int_equal(a.code, RPC_OK);
    free(a.data);
    *state = w;
    return 0;
}

static int teardown(void **state) {
    world_free(*state);
    return 0;
}

/* ---- requests -------------------------------------------------------------------------------- */

/* Goal: status and what the answer says, for each place where a field may stand. */
static void test_requests(void **state) {
    static const struct {
        const char *line, *headers, *body, *status, *says;
    } rows[] = {
        {"GET /v1/jobs?page_size=1", "", "", "200", "\"jobs\":[{\"id\":\"j"},
        {"GET /v1/jobs?stale&states=JOB_STATE_PENDING&labels[a.b]=c", "", "", "200", "\"jobs\":[]"},
        {"GET /v1/jobs?page_size=x", "", "", "400",
         "\"detail\":\"page_size: must be a whole number from 0 to 4294967295\""},
        {"GET /v1/jobs?page_siz=1", "", "", "400", "\"field\":\"page_siz\""},
        {"GET /v1/jobs?%zz=1", "", "", "400", "invalid percent-encoding"},
        {"GET /v1/jobs/x", "", "", "400", "\"field\":\"job_id\""},
        {"GET /v1/jobs/j3999", "", "", "404", "\"code\":\"NOT_FOUND\""},
        {"POST /v1/jobs", JSON, "{\"spec\": {\"noop\": {}}}", "200", "\"job_id\":\"j"},
        {"POST /v1/jobs", "", "{}", "415", "application/json"},
        {"POST /v1/jobs", JSON, "{", "400", "line 1"},
        {"POST /v1/jobs", JSON, "{}", "400", "\"field\":\"spec\""},
        {"POST /v1/jobs", JSON "Idempotency-Key: a\r\n", "{\"idempotency_key\": \"b\"}", "400",
         "idempotency_key: is given twice"},
        {"GET /v1/jobs", "Idempotency-Key: a\r\n", "", "200", "\"jobs\""},
        {"GET /v1/jobs?command_contains=M%FCller", "", "", "400", "must be UTF-8"},
        {"GET /v1/jobs?labels[%FC]=a", "", "", "400", "must be UTF-8"},
        {"GET /v1/queues/%FC", "", "", "400", "\"field\":\"name\""},
        {"POST /v1/jobs", JSON "Idempotency-Key: \xfc\r\n", "{}", "400", "must be UTF-8"},
        {"GET /v1/jobs?pageSize=1", "", "", "200", "\"jobs\":[{"},
        {"POST /v1/jobs/j3999/cancel", JSON, "{\"jobId\": \"j3999\"}", "404", "NOT_FOUND"},
        {"POST /v1/schedules/pause", JSON, "{\"name\": null}", "400", "name: is missing"},
        {"POST /v1/jobs/cancel", JSON, "{\"queue\": \"q\", \"workerId\": null}", "400",
         "must not be null"},
        {"DELETE /v1/schedules/a", "If-Match: \"5-x\"\r\n", "", "400", "If-Match"},
        {"DELETE /v1/schedules/a", "If-Match: \"0\"\r\n", "", "400", "If-Match"},
        {"POST /v1/jobs?wait=2h", JSON, "{\"spec\": {\"noop\": {}}}", "400", "\"field\":\"wait\""},
        {"POST /v1/jobs?wait=30ms", JSON, "{\"spec\": {\"noop\": {}}}", "202", "JOB_STATE_PENDING"},
        {"DELETE /v1/jobs", "", "", "405", "allow: GET, POST"},
        {"OPTIONS /v1/jobs", "", "", "204", "allow: GET, POST"},
        {"GET /v1/nothing", "", "", "404", "/openapi.json"},
        {"GET /v1/queues/default", "", "", "200", "\"name\":\"default\""},
        {"PUT /v1/queues/q", JSON, "{\"name\": \"r\"}", "400", "name: is given twice"},
        {"POST /v1/GetQueue", JSON, "{\"name\": \"default\"}", "200", "\"name\":\"default\""},
        {"GET /v1/cluster", "", "", "200", "\"leader_id\":1"},
        {"GET /openapi.json", "", "", "200", "\"openapi\":\"3.1.0\""},
        {"GET /healthz", "", "", "200", "ok"},
        {"POST /healthz", "", "", "405", "allow: GET"},
        /* Browsers that show a page of somebody else. */
        {"POST /v1/jobs", JSON "Origin: http://evil.example\r\n", "{}", "403", "cross-origin"},
        {"GET /v1/jobs", "Sec-Fetch-Site: cross-site\r\n", "", "403", "cross-origin"},
        {"GET /v1/jobs", "Sec-Fetch-Site: same-origin\r\nOrigin: http://localhost\r\n", "", "200",
         "jobs"},
        /* The node's own pages, behind a proxy that replaces Host. */
        {"GET /v1/jobs", "Sec-Fetch-Site: same-origin\r\nOrigin: https://a.test\r\n", "", "200",
         "jobs"},
        {"GET /v1/jobs", "Origin: http://a.test\r\nX-Forwarded-Host: a.test\r\n", "", "200",
         "jobs"},
        {"GET /v1/jobs", "Origin: http://a.test\r\nX-Chronos-Base: /\r\n", "", "200", "jobs"},
        {"GET /v1/jobs", "Sec-Fetch-Site: same-site\r\nX-Chronos-Base: /\r\n", "", "403",
         "cross-origin"},
        /* Calls of gRPC come over HTTP/2. */
        {"POST /chronos.v1.JobService/GetJob", "Content-Type: application/grpc\r\n", "", "415",
         "HTTP/2"},
    };
    struct world *w = *state;

    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        char *got = plain_ask(w, rows[i].line, rows[i].headers, rows[i].body);

        if (strncmp(got + 9, rows[i].status, 3) != 0 || !strstr(got, rows[i].says))
            fail_msg("%s: %.900s", rows[i].line, got);
        free(got);
    }
}

/* Goal: a name that somebody has pointed at this host does not open an open node to his pages. */
static void test_other_names(void **state) {
    static const struct {
        const char *host, *status;
    } rows[] = {{"127.0.0.1:1", "200"},
                {"[::1]:1", "200"},
                {"LocalHost", "200"},
                {"evil.example", "421"},
                {"127.0.0.1.evil.example:1", "421"}};
    struct world *w = *state;

    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct plain_client c;
        char request[256];

        (void) snprintf(request, sizeof(request),
                        "GET /v1/jobs HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n\r\n",
                        rows[i].host);
        plain_dial(w, &c, request);
        plain_wait(w, &c, NULL);
        assert_memory_equal(c.text + 9, rows[i].status, 3);
        plain_close(&c);
    }
}

/* Goal: requests on one connection are answered in their order, however they come. */
static void test_one_connection(void **state) {
    static const char text[] =
        "GET /v1/cluster HTTP/1.1\r\nHost: localhost\r\n\r\n"
        "POST /v1/jobs HTTP/1.1\r\nHost: localhost\r\n" JSON
        "Transfer-Encoding: chunked\r\n\r\n9\r\n{\"spec\": \r\nd\r\n{\"noop\": {}}}\r\n0\r\n\r\n"
        "GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    struct world *w = *state;
    struct plain_client c;
    char *second, *third;

    plain_dial(w, &c, text);
    plain_wait(w, &c, NULL);
    second = strstr(c.text, "\"job_id\"");
    third = strstr(c.text, "\r\n\r\nok\n");
    assert_non_null(strstr(c.text, "\"leader_id\""));
    assert_true(second > strstr(c.text, "\"leader_id\""));
    assert_true(third > second);
    plain_close(&c);
}

/* ---- events ---------------------------------------------------------------------------------- */

static void last_id(const char *text, char id[32]) {
    for (const char *at = text; (at = strstr(at, "\nid: ")); at += 5)
        (void) snprintf(id, 32, "%.*s", (int) strcspn(at + 5, "\n"), at + 5);
}

/* Goal: who comes again with the last id gets everything after it, once. */
static void test_events(void **state) {
    struct world *w = *state;
    struct answer a;
    struct plain_client c;
    char id[32] = "", request[256];

    plain_dial(w, &c, "GET /v1/jobs/events HTTP/1.1\r\nHost: localhost\r\n\r\n");
    plain_wait(w, &c, "\nid: "); /* it is open */
    for (int i = 0; i < 3; i++) {
        submit(w, 5000, &a);
        free(a.data);
    }
    c.times = 3;
    plain_wait(w, &c, "\"job_id\"");
    last_id(c.text, id);
    assert_non_null(strstr(c.text, "content-type: text/event-stream"));
    plain_close(&c);
    submit(w, 5000, &a); /* while nobody listens */
    free(a.data);
    (void) snprintf(request, sizeof(request),
                    "GET /v1/jobs/events HTTP/1.1\r\nHost: localhost\r\nLast-Event-ID: %s\r\n\r\n",
                    id);
    plain_dial(w, &c, request);
    plain_wait(w, &c, "\"job_id\"");
    assert_int_equal(plain_count(c.text, "\"job_id\""), 1);
    plain_close(&c);
}

/* Goal: who waits for a job is answered as soon as it has ended. */
static void test_waiting(void **state) {
    struct world *w = *state;
    char line[128], *cancelled;
    struct plain_client c, events;
    const char *at;

    plain_dial(w, &events, "GET /v1/jobs/events HTTP/1.1\r\nHost: localhost\r\n\r\n");
    plain_wait(w, &events, "\nid: ");
    plain_dial(w, &c,
               "POST /v1/jobs?wait=1h HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n" JSON
               "Content-Length: 22\r\n\r\n{\"spec\": {\"noop\": {}}}");
    plain_wait(w, &events, "\"job_id\":\"");
    at = strstr(events.text, "\"job_id\":\"") + 10;
    (void) snprintf(line, sizeof(line), "POST /v1/jobs/%.*s/cancel", (int) strcspn(at, "\""), at);
    cancelled = plain_ask(w, line, "", "");
    assert_memory_equal(cancelled + 9, "200", 3);
    plain_wait(w, &c, NULL);
    assert_memory_equal(c.text + 9, "200", 3);
    assert_non_null(strstr(c.text, "JOB_STATE_CANCELLED"));
    free(cancelled);
    plain_close(&c);
    plain_close(&events);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_every_page_needs_a_right),
        cmocka_unit_test(test_paths),
        cmocka_unit_test(test_decoding),
        cmocka_unit_test_setup_teardown(test_requests, setup, teardown),
        cmocka_unit_test_setup_teardown(test_other_names, setup, teardown),
        cmocka_unit_test_setup_teardown(test_one_connection, setup, teardown),
        cmocka_unit_test_setup_teardown(test_events, setup, teardown),
        cmocka_unit_test_setup_teardown(test_waiting, setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
