/* The stored format of sealed values never changes, and altered values are rejected.
 *
 * Method: the expected bytes were computed with AESSIV from Python's cryptography package. */
#include "platform/crypto/cipher.h"

#include "base/hex.h"
#include "platform/os/files.h"
#include "unit/platform/os_test.h"

#include <string.h>

#define FILE_KEY "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=" /* the bytes 0 to 31 */
#define FINGERPRINT 0xcfcc86491f8e4b69ULL
/* The data key consists of the bytes 100 to 163. */
#define WRAPPED                                                                                    \
    "1a30887e1e50f8420855f1a78af8b4b46c6caf359c76c31efd0e77306cdfb1a2e6157f692368a0de28d336fa58fe" \
    "356aaa96bea5aabd3b387544205b5617a0389d9290cea1eb66feb14bcca131a0dab2"
#define VALUE "the value"
#define SEALED "eed043a205b414f8622aac3569cfe118de7db8e5cfedc9daac"
#define SEALED_BYTES (sizeof(VALUE) - 1 + ENV_SEAL_BYTES)

static void expect_sealed(const struct env_cipher *c, const struct env_key *key) {
    const struct slice label = slice_of_text("secret:db");
    uint8_t sealed[SEALED_BYTES], value[sizeof(VALUE)] = {0};
    const struct slice all = slice_of(sealed, sizeof(sealed));
    char text[2 * SEALED_BYTES + 1];
    struct errtext e;

    assert_int_equal(c->seal(c->ctx, key, label, slice_of_text(VALUE), sealed, &e), 0);
    (void) hex_encode(sealed, sizeof(sealed), text);
    assert_string_equal(text, SEALED);
    assert_int_equal(c->open(c->ctx, key, label, all, value, &e), 0);
    assert_string_equal((const char *) value, VALUE);
    assert_int_equal(c->open(c->ctx, key, slice_of_text("secret:other"), all, value, &e), 1);
    for (size_t i = 0; i < sizeof(sealed); i++) {
        sealed[i] ^= 1;
        assert_int_equal(c->open(c->ctx, key, label, all, value, &e), 1);
        sealed[i] ^= 1;
    }
}

static void test_format(void **state) {
    struct env_key plain = {.len = 64}, wrapped = {.wrapped_by = FINGERPRINT, .len = 80};
    uint8_t out[1 + ENV_SEAL_BYTES];
    struct cipher *cipher = NULL;
    char dir[64], path[80];
    struct env_cipher c;
    struct errtext e;

    (void) state;
    os_test_dir(dir);
    (void) snprintf(path, sizeof(path), "%s/keys", dir);
    assert_int_equal(files_replace(path, "# comment\r\n\n" FILE_KEY), 0);
    assert_int_equal(cipher_new(path, &cipher, &e), 0);
    c = cipher_env(cipher);
    for (size_t i = 0; i < plain.len; i++)
        plain.material[i] = (uint8_t) (100 + i);
    assert_true(hex_decode(WRAPPED, wrapped.len, wrapped.material));
    expect_sealed(&c, &plain);
    expect_sealed(&c, &wrapped);
    wrapped.material[40] ^= 1;
    assert_int_equal(c.seal(c.ctx, &wrapped, slice_of("a", 1), slice_of("b", 1), out, &e), 1);

    /* A missing file must not result in an unprotected key. */
    os_test_rmdir(dir);
    assert_int_equal(c.new_key(c.ctx, /* wrap= */ true, &wrapped, &e), 1);
    (void) cipher_free(cipher);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_format)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
