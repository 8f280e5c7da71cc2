#include "cli/common.h"

#include "common/client/login.h"
#include "cli/must.h"

#include <errno.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>

const char *const cli_output_names[] = {"table", "json", NULL};

int cli_connect(const struct cli_common *common, struct client **ret) {
    const char *address = common->address, *from = "--address";
    struct errtext why = {""};
    struct login kept;
    int r;

    if (common->local && common->utc)
        return cli_usage("give either --local or --utc, not both");
    if ((common->local || common->utc) &&
        setenv(TEXT_TIMES_VARIABLE, common->local ? "local" : "utc", 1) < 0)
        return cli_fail_errno(-errno);
    if (!address) {
        address = getenv("CHRONOS_ADDRESS");
        from = "CHRONOS_ADDRESS";
    }
    address = login_apply(address && address[0] ? address : NULL, &kept);
    r = client_new(address ? address : CLI_ADDRESS_DEFAULT, common->timeout_ms, ret, &why);
    explicit_bzero(&kept, sizeof(kept));
    if (r > 0)
        return cli_usage("%s: %s", from, why.s);
    if (r < 0) {
        fprintf(stderr, "chronos: %s\n", why.s[0] ? why.s : err_name(r));
        return EXIT_CODE_FAILED;
    }
    return EXIT_CODE_OK;
}

int cli_fail(const char *what, const struct client_error *e) {
    static const char unknown[] = "outcome unknown: ";
    bool said = strncmp(e->message, unknown, strlen(unknown)) == 0;
    /* A node's message is not ours: it may repeat what another user wrote. */
    _cleanup_(freep) char *message = text_line(e->message);

    fprintf(stderr, "chronos: %s: %s%s (%s)\n", what, e->is_unclear && !said ? unknown : "",
            message[0] ? message : "no message", rpc_code_name(e->code));
    if (client_is_too_large(e))
        fprintf(stderr, "The message is too large, and would be the next time: less at once.\n");
    if (e->is_unclear)
        fprintf(stderr, "It may have been done, now or in a moment. To find out: %s\n", e->look);
    return client_exit_code(e);
}

int cli_fail_keyed(const char *what, const struct client_error *e, const char *key) {
    int r = cli_fail(what, e);

    if (e->is_unclear)
        fprintf(stderr, "To repeat it safely: --idempotency-key %s\n", key);
    return r;
}

int cli_usage(const char *fmt, ...) {
    va_list ap;

    fputs("chronos: ", stderr);
    va_start(ap, fmt);
    (void) vfprintf(stderr, fmt, ap);
    va_end(ap);
    fputc('\n', stderr);
    return EXIT_CODE_USAGE;
}

int cli_fail_errno(int err) {
    fprintf(stderr, "chronos: %s%s\n", err == -EIO ? "standard output: " : "", err_name(err));
    return EXIT_CODE_FAILED;
}

int cli_print_json(json_t *j) {
    must_do(json_print(j, /* pretty= */ true, stdout));
    json_decref(j);
    return 0;
}

void cli_json_add(json_t *array, json_t *item) {
    if (json_array_append_new(array, item) != 0)
        must_do(-ENOMEM);
}

int cli_print_message(const ProtobufCMessage *m) {
    return cli_print_json(json_from_message(m));
}

int cli_query(const struct cli_common *common, const char *what, const char *path,
              const ProtobufCMessage *req, const ProtobufCMessageDescriptor *reply,
              int (*print)(const ProtobufCMessage *m)) {
    _cleanup_(client_freep) struct client *c = NULL;
    ProtobufCMessage *res = NULL;
    struct client_error e;
    int r = cli_connect(common, &c);

    if (r != 0)
        return r;
    if (client_call(c, path, req, reply, &res, &e) != 0)
        return cli_fail(what, &e);
    if (common->output == CLI_JSON)
        cli_print_message(res);
    else
        must_do(print(res));
    protobuf_c_message_free_unpacked(res, NULL);
    return EXIT_CODE_OK;
}

const char *cli_key(const char *given, char out[CLI_KEY_BYTES]) {
    uint8_t raw[(CLI_KEY_BYTES - 1) / 2];

    if (given)
        return given;
    if (getrandom(raw, sizeof(raw), 0) != (ssize_t) sizeof(raw))
        must_do(-errno);
    for (size_t i = 0; i < sizeof(raw); i++)
        (void) snprintf(out + 2 * i, 3, "%02x", raw[i]);
    return out;
}

char *cli_page_token(const char *next) {
    return next[0] ? must_have(strdup(next)) : NULL;
}

int cli_time(const char *name, const char *text, bool ahead, int64_t *ret_ms) {
    struct errtext why = {""};

    if (text_parse_time(text, cli_now_ms(), ahead, ret_ms, &why) != 0)
        return cli_usage("--%s: %s", name, why.s);
    return 0;
}

int64_t cli_now_ms(void) {
    struct timespec ts;

    (void) clock_gettime(CLOCK_REALTIME, &ts);
    return (int64_t) ts.tv_sec * 1000 + ts.tv_nsec / 1000000;
}
