#include "unit/platform/crypto/tls_fixture.h"

#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

static void add(X509 *x, int nid, const char *value) {
    X509_EXTENSION *e = X509V3_EXT_conf_nid(NULL, NULL, nid, value);

    assert_non_null(e);
    assert_int_equal(X509_add_ext(x, e, -1), 1);
    X509_EXTENSION_free(e);
}

struct tls_cert tls_make(const struct tls_spec *s, const char *subject,
                         const struct tls_cert *issuer) {
    static long serial = 1;
    struct tls_cert c = {X509_new(), s->weak ? EVP_RSA_gen(1024) : EVP_EC_gen("P-256")};
    const ASN1_BIT_STRING *signature = NULL;
    X509_NAME *name = X509_get_subject_name(c.x);

    assert_true(c.x && c.key);
    assert_int_equal(X509_set_version(c.x, 2), 1);
    assert_int_equal(ASN1_INTEGER_set(X509_get_serialNumber(c.x), serial++), 1);
    assert_non_null(X509_gmtime_adj(X509_getm_notBefore(c.x), s->from ? s->from : -TLS_DAY));
    assert_non_null(X509_gmtime_adj(X509_getm_notAfter(c.x), s->until ? s->until : TLS_DAY));
    assert_int_equal(X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_ASC,
                                                (const unsigned char *) subject, -1, -1, 0),
                     1);
    assert_int_equal(X509_set_issuer_name(c.x, issuer ? X509_get_subject_name(issuer->x) : name),
                     1);
    assert_int_equal(X509_set_pubkey(c.x, c.key), 1);
    add(c.x, NID_basic_constraints, s->is_ca ? "critical,CA:TRUE" : "critical,CA:FALSE");
    if (s->names)
        add(c.x, NID_subject_alt_name, s->names);
    if (s->usage)
        add(c.x, NID_ext_key_usage, s->usage);
    assert_true(X509_sign(c.x, issuer ? issuer->key : c.key, s->sha1 ? EVP_sha1() : EVP_sha256()) >
                0);
    X509_get0_signature(&signature, NULL, c.x);
    if (s->damaged)
        signature->data[signature->length - 1] ^= 1;
    return c;
}

void tls_drop(struct tls_cert *c) {
    X509_free(c->x);
    EVP_PKEY_free(c->key);
}

static void write_cert(const char *path, const struct tls_cert *c) {
    FILE *f = fopen(path, "we");

    assert_non_null(f);
    assert_int_equal(PEM_write_X509(f, c->x), 1);
    assert_int_equal(fclose(f), 0);
}

struct tls_files tls_write(const struct tls_cert *c, const struct tls_cert *ca) {
    struct tls_files f = {.dir = "/tmp/chronos-tls-XXXXXX"};
    FILE *k = NULL;

    assert_non_null(mkdtemp(f.dir));
    (void) snprintf(f.cert, sizeof(f.cert), "%s/cert", f.dir);
    (void) snprintf(f.key, sizeof(f.key), "%s/key", f.dir);
    (void) snprintf(f.ca, sizeof(f.ca), "%s/ca", f.dir);
    write_cert(f.cert, c);
    write_cert(f.ca, ca);
    (void) umask(077);
    k = fopen(f.key, "we");
    assert_non_null(k);
    assert_int_equal(PEM_write_PrivateKey(k, c->key, NULL, NULL, 0, NULL, NULL), 1);
    assert_int_equal(fclose(k), 0);
    return f;
}

void tls_remove(const struct tls_files *f) {
    (void) unlink(f->cert);
    (void) unlink(f->key);
    (void) unlink(f->ca);
    (void) rmdir(f->dir);
}
