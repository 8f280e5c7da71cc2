/* Fuzzes the parsers of ID tokens, key sets and claims (server/api/oidc). An input has four lines:
 * the header, the claims, the key set and a condition. The first two are encoded into a token. The
 * whole input is also parsed as a token. No key set may verify the made-up signature. */
#include "fuzz.h"

#include "core/fsm/access/login_conditions.h"
#include "server/api/oidc/claims.h"
#include "server/api/oidc/jwt.h"
#include "base/base64.h"

/* Removes the first line from *@in, and returns a copy of exactly its size and a NUL. */
static char *take_line(struct slice *in) {
    const uint8_t *end = in->len > 0 ? memchr(in->data, '\n', in->len) : NULL;
    const struct slice line = fuzz_bytes(in, end ? (size_t) (end - in->data) : in->len);
    char *copy = strndup(line.len > 0 ? (const char *) line.data : "", line.len);

    ASSERT(copy);
    (void) fuzz_u8(in);
    return copy;
}

static void use(const char *token, char *keys, char *condition) {
    _cleanup_(arena_done) struct arena arena;
    struct errtext why = {""};
    struct claims claims;
    char text[64];
    struct jwt t;

    arena_init(&arena, SIZE_MAX / 2);
    if (!jwt_parse(token, &arena, &t, &why)) {
        fuzz_sentence(&why);
        return;
    }
    claims = (struct claims){t.claims, jwt_read_object((uint8_t *) keys, strlen(keys))};
    ASSERT(!jwt_is_signed_by(&t, claims.userinfo));
    if (!jwt_check_claims(&t, "https://issuer.test", 1000, &why))
        fuzz_sentence(&why);
    if (!login_conditions_check(condition, NULL, t.is_rsa, &why))
        fuzz_reason(&why);
    (void) claims_match(&claims, condition);
    ASSERT(!claims_match(&(struct claims){.id_token = slice_of_text("{}")}, condition));
    claims_person(&claims, t.is_rsa, text, sizeof(text));
    ASSERT(!strchr(text, '\n') && strpbrk(text, "@:"));
    claims_describe(&claims, text, sizeof(text));
    ASSERT(!strchr(text, '\n'));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct slice in = slice_of(data, size);
    char *lines[4], *token = malloc(2 * BASE64_BYTES(size) + 128), *at = token;

    ASSERT(token);
    for (size_t i = 0; i < ARRAY_LEN(lines); i++)
        lines[i] = take_line(&in);
    for (size_t i = 0; i < 2; i++) {
        at += base64_encode_url((const uint8_t *) lines[i], strlen(lines[i]), at);
        *at++ = '.';
    }
    memset(at, 'Q', 86); /* 64 bytes, the size of an ES256 signature */
    at[86] = '\0';
    use(token, lines[2], lines[3]);
    use(lines[0], lines[2], lines[3]);
    for (size_t i = 0; i < ARRAY_LEN(lines); i++)
        free(lines[i]);
    free(token);
    return 0;
}
