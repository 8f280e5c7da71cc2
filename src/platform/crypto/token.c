#include "platform/crypto/token.h"

#include "platform/os/files.h"

#include <errno.h>
#include <fcntl.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

static const char prefix[] = "chr_";
/* Easy to read out: nothing looks like something else. */
static const char id_letters[] = "abcdefghjkmnpqrstuvwxyz23456789";
static const char hex[] = "0123456789abcdef";

#define PREFIX_BYTES (sizeof(prefix) - 1)

int token_make(struct token *ret) {
    uint8_t random[TOKEN_SECRET_BYTES + TOKEN_ID_BYTES];
    ssize_t n;

    do
        n = getrandom(random, sizeof(random), 0);
    while (n < 0 && errno == EINTR);
    if (n != (ssize_t) sizeof(random))
        return n < 0 ? -errno : -EIO;
    memcpy(ret->secret, random, sizeof(ret->secret));
    for (size_t i = 0; i < TOKEN_ID_BYTES; i++)
        ret->id[i] = id_letters[random[TOKEN_SECRET_BYTES + i] % (sizeof(id_letters) - 1)];
    ret->id[TOKEN_ID_BYTES] = '\0';
    OPENSSL_cleanse(random, sizeof(random));
    return 0;
}

void token_print(const struct token *t, char out[TOKEN_TEXT_BYTES]) {
    char *p = out;

    memcpy(p, prefix, PREFIX_BYTES);
    p += PREFIX_BYTES;
    memcpy(p, t->id, TOKEN_ID_BYTES);
    p += TOKEN_ID_BYTES;
    *p++ = '_';
    for (size_t i = 0; i < TOKEN_SECRET_BYTES; i++) {
        *p++ = hex[t->secret[i] >> 4];
        *p++ = hex[t->secret[i] & 15];
    }
    *p = '\0';
}

static int digit(char c) {
    if (c >= '0' && c <= '9')
        return c - '0';
    return c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
}

int token_parse(const char *text, struct token *ret) {
    const char *p = text + PREFIX_BYTES;

    if (strlen(text) != TOKEN_TEXT_BYTES - 1 || strncmp(text, prefix, PREFIX_BYTES) != 0 ||
        strspn(p, id_letters) != TOKEN_ID_BYTES || p[TOKEN_ID_BYTES] != '_')
        return ERR_PROTO;
    memcpy(ret->id, p, TOKEN_ID_BYTES);
    ret->id[TOKEN_ID_BYTES] = '\0';
    p += TOKEN_ID_BYTES + 1;
    for (size_t i = 0; i < TOKEN_SECRET_BYTES; i++) {
        int high = digit(p[2 * i]), low = digit(p[2 * i + 1]);

        if (high < 0 || low < 0)
            return ERR_PROTO;
        ret->secret[i] = (uint8_t) (high << 4 | low);
    }
    return 0;
}

/* ---- files ----------------------------------------------------------------------------------- */

#define PATH_BYTES_MAX 4096

int token_file_write(const char *path, const char *text) {
    char fresh[PATH_BYTES_MAX];
    int n = snprintf(fresh, sizeof(fresh), "%s.new", path), fd, r;

    if (n < 0 || (size_t) n >= sizeof(fresh))
        return -ENAMETOOLONG;
    (void) unlink(fresh); /* of a program that was killed */
    fd = open(fresh, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0)
        return -errno;
    r = files_write_all(fd, text, strlen(text));
    if (r == 0)
        r = files_write_all(fd, "\n", 1);
    if (r == 0 && fsync(fd) < 0)
        r = -errno;
    (void) close(fd);
    if (r == 0 && rename(fresh, path) < 0)
        r = -errno;
    if (r < 0)
        (void) unlink(fresh);
    return r;
}

int token_file_read(const char *path, char ret[TOKEN_TEXT_BYTES]) {
    char text[TOKEN_TEXT_BYTES + 2] = "";
    struct token t;
    int fd = open(path, O_RDONLY | O_CLOEXEC), r = 0;
    ssize_t n;

    if (fd < 0)
        return -errno;
    n = read(fd, text, sizeof(text) - 1);
    if (n < 0)
        r = -errno;
    (void) close(fd);
    text[strcspn(text, "\r\n")] = '\0';
    if (r == 0)
        r = token_parse(text, &t);
    if (r == 0)
        memcpy(ret, text, TOKEN_TEXT_BYTES);
    explicit_bzero(text, sizeof(text));
    explicit_bzero(&t, sizeof(t));
    return r;
}

/* ---- hashes ---------------------------------------------------------------------------------- */

struct token_hasher {
    EVP_MD *kind;    /* owned */
    EVP_MD_CTX *ctx; /* owned */
};

struct token_hasher *token_hasher_new(void) {
    _cleanup_(token_hasher_freep) struct token_hasher *h = calloc(1, sizeof(*h));

    if (!h)
        return NULL;
    h->kind = EVP_MD_fetch(NULL, "SHA256", NULL);
    h->ctx = EVP_MD_CTX_new();
    return h->kind && h->ctx ? TAKE_PTR(h) : NULL;
}

struct token_hasher *token_hasher_free(struct token_hasher *h) {
    if (!h)
        return NULL;
    EVP_MD_CTX_free(h->ctx);
    EVP_MD_free(h->kind);
    free(h);
    return NULL;
}

int token_hash(struct token_hasher *h, const struct token *t, uint8_t ret[TOKEN_HASH_BYTES]) {
    return EVP_DigestInit_ex(h->ctx, h->kind, NULL) == 1 &&
                   EVP_DigestUpdate(h->ctx, t->secret, sizeof(t->secret)) == 1 &&
                   EVP_DigestFinal_ex(h->ctx, ret, NULL) == 1
               ? 0
               : -ENOMEM;
}

bool token_equal(const uint8_t a[TOKEN_HASH_BYTES], const uint8_t b[TOKEN_HASH_BYTES]) {
    return CRYPTO_memcmp(a, b, TOKEN_HASH_BYTES) == 0;
}
