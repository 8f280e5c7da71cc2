/* Certificates of the cluster's making, their files, and join tokens.
 *
 * Goal: what is signed speaks for exactly who was meant, from today until it is to be replaced;
 * keys are nobody else's to read; a token is taken whole or not at all. Method: fixed days;
 * openssl's own judgement of each certificate at a day of our choice. */
#include "platform/crypto/cert.h"
#include "platform/os/files.h"
#include "platform/crypto/join_token.h"
#include "platform/crypto/pki_dir.h"

#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include <cmocka.h>

#define DAY_MS (24LL * 3600 * 1000)
static const struct wall today = {.ms = 20000 * DAY_MS}; /* in 2024 */

struct authority {
    char *key, *cert;
    struct cert_authority a;
};

static void authority_new(struct authority *a, const char *name) {
    *a = (struct authority){0};
    assert_int_equal(cert_new_key(&a->key), 0);
    assert_int_equal(cert_new_authority(a->key, name, today, &a->cert), 0);
    a->a = (struct cert_authority){.cert = a->cert, .key = a->key};
}

static void authority_done(struct authority *a) {
    a->key = cert_free(a->key);
    a->cert = cert_free(a->cert);
}

static char *sign_new(const struct authority *a, const struct cert_subject *who) {
    _cleanup_(cert_freep) char *key = NULL, *request = NULL;
    struct errtext why = {""};
    char *cert = NULL;

    assert_int_equal(cert_new_key(&key), 0);
    assert_int_equal(cert_new_request(key, &request), 0);
    assert_int_equal(cert_sign(&a->a, request, who, today, &cert, &why), 0);
    return cert;
}

static X509 *parse(const char *text) {
    BIO *b = BIO_new_mem_buf(text, -1);
    X509 *x = PEM_read_bio_X509(b, NULL, NULL, NULL);

    assert_non_null(x);
    BIO_free(b);
    return x;
}

/* openssl's word on @cert, for somebody who trusts @a, so many days from today. */
static int judge(const struct authority *a, const char *cert, int purpose, int days) {
    X509 *x = parse(cert), *ca = parse(a->cert);
    X509_STORE *trusted = X509_STORE_new();
    X509_STORE_CTX *ctx = X509_STORE_CTX_new();
    int error;

    assert_int_equal(X509_STORE_add_cert(trusted, ca), 1);
    assert_int_equal(X509_STORE_CTX_init(ctx, trusted, x, NULL), 1);
    X509_STORE_CTX_set_time(ctx, 0, (time_t) ((today.ms + days * DAY_MS) / 1000));
    assert_int_equal(X509_STORE_CTX_set_purpose(ctx, purpose), 1);
    X509_VERIFY_PARAM_set_flags(X509_STORE_CTX_get0_param(ctx), X509_V_FLAG_X509_STRICT);
    (void) X509_verify_cert(ctx);
    error = X509_STORE_CTX_get_error(ctx);
    X509_STORE_CTX_free(ctx);
    X509_STORE_free(trusted);
    X509_free(ca);
    X509_free(x);
    return error;
}

static const struct cert_subject node = {.cluster = "0123456789abcdef0123456789abcdef",
                                         .node_id = 3,
                                         .hosts = {"10.0.0.3", "n3.example", "::1", "127.0.0.1"},
                                         .hosts_count = 4};
static const struct cert_subject worker = {.cluster = "0123456789abcdef0123456789abcdef",
                                           .worker_id = "builder-1"};

/* Goal: a node's certificate is good for both ends of a connection, a worker's only for clients,
 * for 90 days and no longer, and only with this authority. */
static void test_days_and_purposes(void **state) {
    struct authority a, other;
    char *n, *w;

    (void) state;
    authority_new(&a, "one");
    authority_new(&other, "one");
    n = sign_new(&a, &node);
    w = sign_new(&a, &worker);
    for (int days = 0; days < 90; days += 89) {
        assert_int_equal(judge(&a, n, X509_PURPOSE_SSL_SERVER, days), X509_V_OK);
        assert_int_equal(judge(&a, n, X509_PURPOSE_SSL_CLIENT, days), X509_V_OK);
        assert_int_equal(judge(&a, w, X509_PURPOSE_SSL_CLIENT, days), X509_V_OK);
    }
    assert_int_equal(judge(&a, w, X509_PURPOSE_SSL_SERVER, 0), X509_V_ERR_INVALID_PURPOSE);
    assert_int_equal(judge(&a, n, X509_PURPOSE_SSL_SERVER, 90), X509_V_ERR_CERT_HAS_EXPIRED);
    assert_int_equal(judge(&a, n, X509_PURPOSE_SSL_SERVER, -400), X509_V_OK);
    assert_int_not_equal(judge(&other, n, X509_PURPOSE_SSL_SERVER, 0), X509_V_OK);
    (void) cert_free(n);
    (void) cert_free(w);
    authority_done(&a);
    authority_done(&other);
}

/* Goal: what was put in can be read, and says when a new one is due: after 60 days. */
static void test_facts(void **state) {
    struct authority a;
    struct cert_facts f;
    struct errtext why = {""};
    char *text;

    (void) state;
    authority_new(&a, "one");
    text = sign_new(&a, &node);
    assert_int_equal(cert_read(text, &f, &why), 0);
    assert_int_equal(f.node_id, 3);
    assert_string_equal(f.cluster, node.cluster);
    assert_string_equal(f.host, "10.0.0.3");
    assert_int_equal(f.hosts_count, node.hosts_count);
    for (size_t i = 0; i < f.hosts_count; i++)
        assert_string_equal(f.hosts[i], node.hosts[i]);
    assert_int_equal(f.begins.ms, 0);
    assert_int_equal(f.ends.ms, today.ms + CERT_LEAF_DAYS * DAY_MS);
    assert_int_equal(cert_renew_at(&f).ms, today.ms + CERT_RENEW_DAYS * DAY_MS);
    assert_non_null(strstr(text, a.cert)); /* a newcomer finds the authority behind it */
    (void) cert_free(text);
    text = sign_new(&a, &worker);
    assert_int_equal(cert_read(text, &f, &why), 0);
    assert_int_equal(f.node_id, 0);
    assert_int_equal(f.hosts_count, 0);
    (void) cert_free(text);
    authority_done(&a);
}

/* Goal: a CA that was created while the clock was wrong is valid at the correct time. */
static void test_wrong_clock(void **state) {
    const struct wall clocks[] = {{today.ms + 400 * DAY_MS}, {0}};
    struct errtext why = {""};
    struct cert_facts f;

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(clocks); i++) {
        _cleanup_(cert_freep) char *key = NULL, *cert = NULL;

        assert_int_equal(cert_new_key(&key), 0);
        assert_int_equal(cert_new_authority(key, "one", clocks[i], &cert), 0);
        assert_int_equal(cert_read(cert, &f, &why), 0);
        assert_true(f.begins.ms < today.ms && f.ends.ms > today.ms + 20 * 365 * DAY_MS);
    }
}

/* Goal: who has no key, or sends something else, gets nothing. */
static void test_bad_requests(void **state) {
    _cleanup_(cert_freep) char *key = NULL, *request = NULL, *cert = NULL;
    uint8_t hash[CERT_HASH_BYTES], again[CERT_HASH_BYTES];
    struct errtext why = {""};
    struct authority a;
    char *middle;

    (void) state;
    authority_new(&a, "one");
    assert_int_equal(cert_new_key(&key), 0);
    assert_int_equal(cert_new_request(key, &request), 0);
    assert_int_equal(cert_request_key(request, hash, &why), 0);
    cert = cert_free(cert);
    request = cert_free(request);
    assert_int_equal(cert_new_request(key, &request), 0);
    assert_int_equal(cert_request_key(request, again, &why), 0);
    assert_memory_equal(hash, again, sizeof(hash)); /* the machine is known again */

    middle = request + strlen(request) / 2;
    *middle = *middle == 'A' ? 'B' : 'A';
    assert_int_equal(cert_sign(&a.a, request, &node, today, &cert, &why), ERR_PROTO);
    assert_int_equal(cert_request_key(a.cert, hash, &why), ERR_PROTO);
    assert_int_equal(cert_request_key("", hash, &why), ERR_PROTO);
    assert_int_equal(cert_hash(key, hash, &why), ERR_PROTO);
    assert_null(cert);
    authority_done(&a);
}

/* Goal: a key is created once, with mode 0600, and is rejected if every user can read it. */
static void test_files(void **state) {
    char dir[] = "/tmp/chronos-pki-XXXXXX", path[96], pki[64];
    _cleanup_(cert_freep) char *key = NULL, *again = NULL, *text = NULL;
    struct errtext why = {""};
    struct stat st;

    (void) state;
    assert_non_null(mkdtemp(dir));
    (void) snprintf(pki, sizeof(pki), "%s/pki", dir);
    assert_int_equal(pki_dir_read(pki, PKI_KEY, &text, &why), PKI_DIR_NONE);
    assert_int_equal(pki_dir_key(pki, &key, &why), 0);
    assert_int_equal(pki_dir_key(pki, &again, &why), 0);
    assert_string_equal(key, again);
    (void) snprintf(path, sizeof(path), "%s/" PKI_KEY, pki);
    assert_int_equal(stat(path, &st), 0);
    assert_int_equal(st.st_mode & 0777, 0600);
    assert_int_equal(chmod(path, 0640), 0);
    again = cert_free(again);
    assert_int_equal(pki_dir_read(pki, PKI_KEY, &again, &why), 0);
    assert_int_equal(chmod(path, 0644), 0);
    assert_int_equal(pki_dir_read(pki, PKI_KEY, &text, &why), ERR_CONFIG);
    assert_non_null(strstr(why.s, "chmod 600"));
    assert_int_equal(pki_dir_write(pki, PKI_KEY, "other", &why), 0); /* replaced, with its mode */
    assert_int_equal(pki_dir_read(pki, PKI_KEY, &text, &why), 0);
    assert_string_equal(text, "other");
    files_remove_tree(dir);
}

/* Goal: a token comes back as it was; one that was cut, or mistyped anywhere before its addresses,
 * is refused or another one, never half of itself. */
static void test_token(void **state) {
    struct join_token t = {.addresses = "10.0.0.1:7400,[::1]:7410"}, back;
    char text[JOIN_TOKEN_TEXT_BYTES];
    struct errtext why = {""};
    size_t addresses;

    (void) state;
    for (size_t i = 0; i < 32; i++) {
        t.authority[i] = (uint8_t) (i * 37 + 5);
        t.secret[i] = (uint8_t) (255 - i * 11);
    }
    join_token_print(&t, text);
    assert_int_equal(join_token_parse(text, &back, &why), 0);
    assert_memory_equal(&back.authority, &t.authority, 32);
    assert_memory_equal(&back.secret, &t.secret, 32);
    assert_string_equal(back.addresses, t.addresses);
    addresses = (size_t) (strchr(text, '@') - text) + 1;
    for (size_t len = 0; len <= addresses; len++) {
        char cut[JOIN_TOKEN_TEXT_BYTES];

        (void) snprintf(cut, sizeof(cut), "%.*s", (int) len, text);
        assert_int_equal(join_token_parse(cut, &back, &why), ERR_PROTO);
    }
    for (size_t i = 0; i < addresses; i++) {
        char kept = text[i];

        text[i] = kept == 'x' ? 'y' : 'x';
        if (join_token_parse(text, &back, &why) == 0)
            assert_true(memcmp(back.authority, t.authority, 32) != 0 ||
                        memcmp(back.secret, t.secret, 32) != 0);
        text[i] = '*';
        assert_int_equal(join_token_parse(text, &back, &why), ERR_PROTO);
        text[i] = kept;
    }
}

/* Goal: a token carries the id of the node to replace, and an invalid id is rejected. */
static void test_replace_token(void **state) {
    static const char *const bad[] = {"0", "03", "65536", "123456", "", "-1", "3x"};
    struct join_token t = {.addresses = "10.0.0.1:7400", .replaces = UINT16_MAX}, back;
    char text[JOIN_TOKEN_TEXT_BYTES], changed[2 * JOIN_TOKEN_TEXT_BYTES];
    struct errtext why = {""};

    (void) state;
    join_token_print(&t, text);
    assert_int_equal(join_token_parse(text, &back, &why), 0);
    assert_int_equal(back.replaces, UINT16_MAX);
    assert_string_equal(back.addresses, t.addresses);
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        (void) snprintf(changed, sizeof(changed), JOIN_TOKEN_PREFIX "replace-%s%s", bad[i],
                        strchr(text + strlen(JOIN_TOKEN_PREFIX), ':'));
        assert_int_equal(join_token_parse(changed, &back, &why), ERR_PROTO);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_days_and_purposes),
        cmocka_unit_test(test_facts),
        cmocka_unit_test(test_bad_requests),
        cmocka_unit_test(test_files),
        cmocka_unit_test(test_token),
        cmocka_unit_test(test_replace_token),
        cmocka_unit_test(test_wrong_clock),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
