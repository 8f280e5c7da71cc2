/* Which addresses a node may be sent to, and what the address of a receiver may look like.
 *
 * Goal: no range that only the node can reach is let through, in whatever form, and what the
 * settings allow is. Method: the check is a pure function; it is asked about a table of addresses,
 * and nothing is ever connected to. */
#include "net/outbound/sender_guard.h"

#include "base/url.h"

#include "unit/platform/os_test.h"

#include <arpa/inet.h>
#include <netinet/in.h>

static const char *ask(const struct sender_guard *g, const char *address) {
    struct sockaddr_in6 v6 = {.sin6_family = AF_INET6};
    struct sockaddr_in v4 = {.sin_family = AF_INET};

    if (inet_pton(AF_INET, address, &v4.sin_addr) == 1)
        return sender_guard_check(g, (const struct sockaddr *) &v4);
    assert_int_equal(inet_pton(AF_INET6, address, &v6.sin6_addr), 1);
    return sender_guard_check(g, (const struct sockaddr *) &v6);
}

static const char *const closed[] = {
    "127.0.0.1",
    "127.255.255.254",
    "127.1.2.3",
    "0.0.0.0",
    "0.1.2.3",
    "10.0.0.1",
    "10.255.255.255",
    "172.16.0.1",
    "172.31.255.255",
    "192.168.0.1",
    "192.168.255.255",
    "100.64.0.1",
    "100.127.255.255",
    "169.254.169.254",
    "169.254.0.1",
    "192.0.0.1",
    "192.0.2.1",
    "192.88.99.1",
    "198.18.0.1",
    "198.19.255.255",
    "198.51.100.7",
    "203.0.113.7",
    "224.0.0.1",
    "239.255.255.255",
    "240.0.0.1",
    "255.255.255.255",
    "::",
    "::1",
    "::127.0.0.1",
    "::ffff:127.0.0.1",
    "::ffff:10.0.0.1",
    "::ffff:0:0",
    "::ffff:169.254.169.254",
    "fc00::1",
    "fd00:ec2::254",
    "fdff::1",
    "fe80::1",
    "febf::1",
    "fec0::1",
    "ff02::1",
    "64:ff9b::7f00:1",
    "64:ff9b:1::a00:1",
    "2002:7f00:1::",
    "2002:a00:1::1",
    "2001::1",
    "2001:db8::1",
    "100::1",
    "3fff::1",
};

static const char *const open_to_all[] = {
    "1.1.1.1",       "8.8.8.8",         "9.255.255.255",        "11.0.0.0",
    "126.255.0.1",   "128.0.0.1",       "172.15.255.255",       "172.32.0.0",
    "192.167.0.1",   "192.169.0.1",     "100.63.255.255",       "100.128.0.0",
    "169.253.0.1",   "223.255.255.255", "2606:4700:4700::1111", "2a00:1450:4001::1",
    "2001:4860::88", "::ffff:8.8.8.8",
};

static void test_ranges(void **state) {
    struct sender_guard none;
    struct errtext why;

    (void) state;
    assert_int_equal(sender_guard_init(&none, NULL, &why), 0);
    for (size_t i = 0; i < ARRAY_LEN(closed); i++)
        if (!ask(&none, closed[i]))
            fail_msg("%s is let through", closed[i]);
    for (size_t i = 0; i < ARRAY_LEN(open_to_all); i++)
        if (ask(&none, open_to_all[i]))
            fail_msg("%s is refused: %s", open_to_all[i], ask(&none, open_to_all[i]));
}

static void test_allowed(void **state) {
    struct sender_guard g;
    struct errtext why;

    (void) state;
    assert_int_equal(sender_guard_init(&g, "10.1.0.0/17,127.0.0.1,fd00::/9,::1", &why), 0);
    assert_null(ask(&g, "10.1.0.1"));
    assert_null(ask(&g, "10.1.127.255"));
    assert_non_null(ask(&g, "10.1.128.0"));
    assert_null(ask(&g, "127.0.0.1"));
    assert_null(ask(&g, "::ffff:127.0.0.1"));
    assert_non_null(ask(&g, "127.0.0.2"));
    assert_null(ask(&g, "fd7f::1"));
    assert_non_null(ask(&g, "fd80::1"));
    assert_null(ask(&g, "::1"));
    assert_null(ask(&g, "8.8.8.8"));
}

static void test_lists(void **state) {
    static const char *const wrong[] = {"10.0.0.0/33", "10.0.0.0/", "10.0.0/8", "host",
                                        "10.0.0.1,",   ",10.0.0.1", "::1/129",  "10.0.0.1/-1",
                                        "10.0.0.1/ 8", "10.0.0.1 ", "0x7f.1",   "1.2.3.4/8x"};
    struct sender_guard g;
    struct errtext why;

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(wrong); i++)
        if (sender_guard_init(&g, wrong[i], &why) == 0)
            fail_msg("\"%s\" is taken", wrong[i]);
}

static void test_urls(void **state) {
    static const char *const wrong[] = {
        "",
        "example.com",
        "ftp://example.com/",
        "file:///etc/passwd",
        "gopher://example.com/",
        "http:/example.com",
        "https://",
        "https:///path",
        "https://:80/",
        "https://user@example.com/",
        "https://user:word@example.com/",
        "https://example.com\\@other.example/",
        "https://example.com/a b",
        "https://example.com/\r\nX-Header: 1",
        "https://example.com/\tx",
        "https://ex\xc3\xa4mple.com/",
    };
    static const char *const right[] = {"https://example.com", "HTTP://example.com:8080/a?b=c@d",
                                        "https://[::1]:80/x", "http://127.0.0.1:1/#x"};
    struct errtext why;
    char site[40];

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(wrong); i++)
        if (url_check(wrong[i], &why) == 0)
            fail_msg("\"%s\" is taken", wrong[i]);
    for (size_t i = 0; i < ARRAY_LEN(right); i++)
        if (url_check(right[i], &why) != 0)
            fail_msg("\"%s\": %s", right[i], why.s);
    assert_string_equal(url_site("https://example.com:1/secret", site, sizeof(site)),
                        "https://example.com:1");
}

static void test_mails(void **state) {
    static const char *const wrong[] = {"",          "ops",       "@example.com", "ops@",
                                        "a@b@c",     "a b@c",     "a@b,c@d",      "<a@b>",
                                        "a@b\r\nX:", "\"a\"@b.c", "Ops <a@b.c>"};
    struct errtext why;

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(wrong); i++)
        if (url_check_mail(wrong[i], &why) == 0)
            fail_msg("\"%s\" is taken", wrong[i]);
    assert_int_equal(url_check_mail("ops+chronos@mail.example.com", &why), 0);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_ranges), cmocka_unit_test(test_allowed), cmocka_unit_test(test_lists),
        cmocka_unit_test(test_urls),   cmocka_unit_test(test_mails),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
