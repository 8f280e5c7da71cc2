/* What messages look like.
 *
 * Goal: whatever users write stays text: JSON that a strict parser reads back, below 20 KB, with
 * nothing that means something to Slack. Method: texts and output made to do harm, read back with
 * another library. */
#include "core/controllers/notify/notice_text.h"

#include "lib/codec/json_quote.h"
#include "core/fsm/fsm.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>
#include <jansson.h>

#include "chronos/v1/notify_service.pb-c.h"

#define FORMAT(x) CHRONOS__V1__NOTIFIER_FORMAT__NOTIFIER_FORMAT_##x

static char *text(const char *s) {
    return (char *) (uintptr_t) s;
}

static const uint8_t cluster_id[16] = {0xab, [15] = 0xcd};
static const struct notice_origin origin = {
    .cluster_id = cluster_id, .cluster_name = "prod", .public_url = "https://example.com/cron/"};

/* The body, parsed; *ret borrows from @a. */
static json_t *write_as(Chronos__V1__NotifierFormat format,
                        const Chronos__Internal__V1__NoticeRecord *x, struct arena *a,
                        struct env_message *ret) {
    Chronos__Internal__V1__NotifierRecord n = CHRONOS__INTERNAL__V1__NOTIFIER_RECORD__INIT;

    n.format = (uint32_t) format;
    n.address = text("https://example.com/x");
    n.secret = text("whsec_1");
    n.old_secret = text("whsec_0");
    n.old_until_ms = 5000;
    assert_int_equal(notice_write(&origin, &n, x, 4000, 0, a, ret), 0);
    assert_true(ret->body.len <= NOTICE_BODY_BYTES_MAX);
    return json_loadb((const char *) ret->body.data, ret->body.len, 0, NULL);
}

static Chronos__Internal__V1__NoticeRecord failed(void) {
    Chronos__Internal__V1__NoticeRecord x = CHRONOS__INTERNAL__V1__NOTICE_RECORD__INIT;

    x.event = FSM_NOTICE_BROKEN;
    x.at_ms = 1700000000000;
    x.index = 77;
    x.ordinal = 2;
    x.job_seq = 5;
    x.job_name = text("a \"b\"\n\\ <!channel> \xff");
    x.state = CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED;
    x.failure_reason = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_EXIT_CODE;
    x.exit_code = 7;
    x.attempt = 3;
    x.queue = text("default");
    x.worker = text("worker-web1");
    x.command = text("rm *.o *.a\r\nBcc: x");
    return x;
}

static const char *member(json_t *o, const char *name) {
    return json_string_value(json_object_get(o, name));
}

static bool has(struct slice body, const char *part) {
    return memmem(body.data, body.len, part, strlen(part)) != NULL;
}

static void test_webhook(void **state) {
    Chronos__Internal__V1__NoticeRecord x = failed();
    static uint8_t output[6000];
    struct env_message m;
    struct arena a;
    json_t *o, *data;

    (void) state;
    arena_init(&a, 1 << 20);
    memset(output, 0x1b, sizeof(output)); /* each takes six bytes */
    memcpy(output + sizeof(output) - 3, "end", 3);
    x.output = (ProtobufCBinaryData){.len = sizeof(output), .data = output};
    o = write_as(FORMAT(WEBHOOK), &x, &a, &m);
    assert_non_null(o);
    assert_string_equal(m.id, "msg_77_2");
    assert_string_equal(m.secrets, "whsec_1 whsec_0");
    assert_string_equal(member(o, "type"), "job.broken");
    assert_string_equal(member(o, "timestamp"), "2023-11-14T22:13:20Z");
    data = json_object_get(o, "data");
    assert_string_equal(member(data, "job_name"), "a \"b\"\n\\ <!channel> \xef\xbf\xbd");
    assert_string_equal(member(data, "cluster"), "prod");
    assert_string_equal(member(data, "host"), "web1");
    assert_string_equal(member(data, "command"), x.command);
    assert_non_null(strstr(member(data, "url"), "https://example.com/cron/#/jobs/j"));
    assert_null(json_object_get(data, "count"));
    assert_string_equal(member(data, "why"), "exit code 7");
    assert_string_equal(member(data, "failure_reason"), "EXIT_CODE");
    assert_int_equal(json_integer_value(json_object_get(data, "exit_code")), 7);
    assert_int_equal(json_integer_value(json_object_get(data, "attempt")), 3);
    assert_string_equal(member(data, "output") + strlen(member(data, "output")) - 3, "end");
    json_decref(o);
    arena_done(&a);
}

static void test_passwords_are_hidden(void **state) {
    static const char *const cases[][2] = {
        {"cd / && mysqldump -uann -ps3cret db", "cd / && mysqldump -uann -p(hidden) db"},
        {"PGPASSWORD='s3cret b' pg_dump", "PGPASSWORD='(hidden)' pg_dump"},
        {"mysqldump '-pa!'\\''s3cret' db", "mysqldump '-p(hidden)' db"},
        {"sync '--password=a!' --token '$s3cret'", "sync '--password=(hidden)' --token '(hidden)'"},
        {"sh -c 'curl -u ann:s3cret x'", "sh -c 'curl -u ann:(hidden) x'"},
        {"sync --password $FROM_ENV", "sync --password $FROM_ENV"}};
    Chronos__Internal__V1__NoticeRecord x = failed();
    struct env_message m;
    struct arena a;

    (void) state;
    arena_init(&a, 1 << 22);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        json_t *o;

        x.command = text(cases[i][0]);
        o = write_as(FORMAT(WEBHOOK), &x, &a, &m);
        assert_string_equal(member(json_object_get(o, "data"), "command"), cases[i][1]);
        json_decref(o);
        json_decref(write_as(FORMAT(SLACK), &x, &a, &m));
        assert_false(has(m.body, "s3cret"));
    }
    x.command = text(cases[0][0]);
    json_decref(write_as(FORMAT(EMAIL), &x, &a, &m));
    assert_true(has(m.body, "-p(hidden)") && !has(m.body, "s3cret"));
    x.command = arena_printf(&a, "%*s", FSM_NOTICE_COMMAND_BYTES_MAX, "get ftp://ann:s3cret...");
    json_decref(write_as(FORMAT(WEBHOOK), &x, &a, &m));
    assert_true(has(m.body, "get ftp://...") && !has(m.body, "s3cret"));
    arena_done(&a);
}

static void test_slack(void **state) {
    Chronos__Internal__V1__NoticeRecord x = failed();
    struct env_message m;
    struct arena a;
    const char *said;
    json_t *o;

    (void) state;
    arena_init(&a, 1 << 20);
    x.output = (ProtobufCBinaryData){.len = 12, .data = (uint8_t *) text("``` <!here>&")};
    o = write_as(FORMAT(SLACK), &x, &a, &m);
    assert_non_null(o);
    assert_string_equal(m.secrets, "");
    said = member(o, "text");
    assert_null(strstr(said, "<!"));
    assert_non_null(strstr(said, "&lt;!channel&gt;"));
    assert_non_null(strstr(said, "```\n''' &lt;!here&gt;&amp;\n```"));
    json_decref(o);
    arena_done(&a);
}

static void test_mail(void **state) {
    Chronos__Internal__V1__NoticeRecord x = failed();
    struct env_message m;
    struct arena a;

    (void) state;
    arena_init(&a, 1 << 20);
    assert_null(write_as(FORMAT(EMAIL), &x, &a, &m));
    assert_null(m.url);
    assert_string_equal(m.to, "https://example.com/x");
    assert_non_null(strstr(m.subject, "has failed [prod, web1]: rm *.o *.a  Bcc: x"));
    assert_null(strpbrk(m.subject, "\r\n"));
    x.schedule = text("nightly");
    x.job_seq = 0;
    x.stall = CHRONOS__V1__HEALTH_REASON__HEALTH_REASON_WAITING;
    assert_null(write_as(FORMAT(EMAIL), &x, &a, &m));
    assert_true(has(m.body, "schedule nightly is not running: a run waited too long to start\n"));
    assert_true(has(m.body, "\ndashboard: https://example.com/cron/#/schedules/nightly\n"));
    arena_done(&a);
}

static void test_chat_markup(void **state) {
    Chronos__Internal__V1__NoticeRecord x = failed();
    struct env_message m;
    struct arena a;
    const char *said;
    json_t *o;

    (void) state;
    arena_init(&a, 1 << 20);
    x.job_name = text("[a](b) @everyone");
    o = write_as(FORMAT(SLACK), &x, &a, &m);
    said = member(o, "text");
    assert_true(said[0] == '`');
    assert_null(strstr(said, "@everyone"));
    assert_non_null(strstr(said, "```\ncluster: prod\nhost: web1\ncommand: rm *.o *.a  Bcc: x\n"));
    json_decref(o);
    arena_done(&a);
}

/* A full group with much output keeps its released type and fields, and fits the size limit. */
static void test_group(void **state) {
    Chronos__Internal__V1__NoticeRecord x = failed(), other = failed(), *events[49];
    Chronos__Internal__V1__NoticeMembers members = CHRONOS__INTERNAL__V1__NOTICE_MEMBERS__INIT;
    static uint8_t output[6000];
    struct env_message m;
    json_t *o, *data, *last;
    struct arena a;

    (void) state;
    arena_init(&a, 1 << 20);
    memset(output, 0x1b, sizeof(output));
    x.output = (ProtobufCBinaryData){.len = sizeof(output), .data = output};
    x.unique_id = other.unique_id = true;
    other.index = 78;
    other.worker = text("a-worker-with-a-very-long-name.in-a-long-domain.example.com");
    for (size_t i = 0; i < ARRAY_LEN(events); i++)
        events[i] = &other;
    members.events = events;
    x.more = members.n_events = ARRAY_LEN(events);
    x.members = &members;
    o = write_as(FORMAT(WEBHOOK), &x, &a, &m);
    data = json_object_get(o, "data");
    assert_string_equal(m.id, "msg_77_2_1700000000000_ab0000000000000000000000000000cd");
    assert_string_equal(member(o, "type"), "job.broken");
    assert_non_null(member(data, "job_id"));
    assert_int_equal(json_integer_value(json_object_get(data, "count")), 50);
    last = json_array_get(json_object_get(data, "members"), 49);
    assert_string_equal(member(last, "host"), other.worker);
    assert_memory_equal(member(last, "id"), "msg_78_2_", 9);
    json_decref(o);
    assert_null(write_as(FORMAT(EMAIL), &x, &a, &m));
    assert_non_null(strstr(m.subject, "(and 49 similar events)"));
    assert_true(has(m.body, "exit code 7 (host a-worker-with"));
    arena_done(&a);
}

/* Each sequence of UTF-8 that is none, and what is cut. */
static void test_json_quote(void **state) {
    static const struct {
        const char *in, *out;
        size_t max;
        bool head;
    } cases[] = {
        {"a\"\\\n\t\r\x01\x7f", "\"a\\\"\\\\\\n\\t\\r\\u0001\\u007f\"", 99, true},
        {"\xc3\xa4\xe2\x82\xac\xf0\x9f\x98\x80", "\"\xc3\xa4\xe2\x82\xac\xf0\x9f\x98\x80\"", 99,
         true},
        {"\xc0\x80\xed\xa0\x80", "\"\xef\xbf\xbd\xef\xbf\xbd\xef\xbf\xbd\xef\xbf\xbd\xef\xbf\xbd\"",
         99, true},
        {"\xf4\x90\x80\x80", "\"\xef\xbf\xbd\xef\xbf\xbd\xef\xbf\xbd\xef\xbf\xbd\"", 99, true},
        {"ab\xc3", "\"ab\xef\xbf\xbd\"", 99, true},
        {"ab\xc3\xa4", "\"ab\"", 3, true},
        {"ab\xc3\xa4z", "\"\xc3\xa4z\"", 3, false},
        {"\n\nz", "\"\\nz\"", 3, false},
        {"", "\"\"", 3, false},
    };
    struct buf b;

    (void) state;
    buf_init(&b, 1024);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        buf_clear(&b);
        assert_int_equal(
            json_quote(&b, slice_of(cases[i].in, strlen(cases[i].in)), cases[i].max, cases[i].head),
            0);
        assert_int_equal(buf_append(&b, "", 1), 0);
        assert_string_equal((const char *) b.data, cases[i].out);
    }
    buf_done(&b);
}

/* Chat and mail get plain text, and a webhook gets the job's own bytes. */
static void test_terminal_escapes(void **state) {
    static const char output[] =
        "\033[1;31mERROR\033(B\033[m: \033]8;;http://x/\033\\disk\033]8;;\a "
        "\033[?25lfull\033[2K\n\033]0;title\nend\033[3";
    Chronos__Internal__V1__NoticeRecord x = failed();
    struct env_message m;
    struct arena a;
    json_t *body;

    (void) state;
    arena_init(&a, 1 << 20);
    x.output = (ProtobufCBinaryData){sizeof(output) - 1, (uint8_t *) text(output)};
    x.message = text("\033[31mred\033[0m");
    assert_null(write_as(FORMAT(EMAIL), &x, &a, &m));
    assert_true(has(m.body, "\nERROR: disk full\n\nend") && has(m.body, ": red\n"));
    assert_false(has(m.body, "\033") || has(m.body, "[3"));
    body = write_as(FORMAT(SLACK), &x, &a, &m);
    assert_non_null(strstr(member(body, "text"), "```\nERROR: disk full\n\nend\n```"));
    json_decref(body);
    body = write_as(FORMAT(WEBHOOK), &x, &a, &m);
    assert_string_equal(member(json_object_get(body, "data"), "output"), output);
    json_decref(body);
    arena_done(&a);
}

/* The count of an alarm that has changed several times does not make it a rollup of its task. */
static void test_alarm_of_a_queue(void **state) {
    Chronos__Internal__V1__NoticeRecord x = CHRONOS__INTERNAL__V1__NOTICE_RECORD__INIT;
    struct env_message m;
    struct arena a;

    (void) state;
    arena_init(&a, 1 << 20);
    x.event = FSM_NOTICE_ALARM;
    x.alarm = text("no_worker");
    x.alarm_subject = text("queue mail");
    x.queue = text("mail");
    x.task = text("send");
    x.more = 1;
    assert_null(write_as(FORMAT(EMAIL), &x, &a, &m));
    assert_true(has(m.body, "alarm no_worker was raised for queue mail (2 times)\n"));
    assert_true(has(m.body,
                    "\ntask: send\ndetails: chronos queue get mail\n"
                    "dashboard: https://example.com/cron/#/queues/mail?task=send\n"));
    arena_done(&a);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_webhook),
                                       cmocka_unit_test(test_slack),
                                       cmocka_unit_test(test_mail),
                                       cmocka_unit_test(test_chat_markup),
                                       cmocka_unit_test(test_group),
                                       cmocka_unit_test(test_terminal_escapes),
                                       cmocka_unit_test(test_alarm_of_a_queue),
                                       cmocka_unit_test(test_json_quote),
                                       cmocka_unit_test(test_passwords_are_hidden)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
