/* `chronos login, logout`: saves and deletes the address and token for later commands. */
#include "cli/commands.h"
#include "cli/common.h"
#include "common/client/login.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <termios.h>
#include <unistd.h>

#include "chronos/v1/access_service.pb-c.h"

struct login_values {
    struct cli_common common;
    const char *token_file;
};

/* ---- the token ------------------------------------------------------------------------------- */

/* Reads a token from standard input, without echo on a terminal. Returns 0 or the exit code. */
static int ask(char out[TOKEN_TEXT_BYTES]) {
    char line[TOKEN_TEXT_BYTES + 16] = "";
    struct termios old, quiet;
    bool is_terminal = tcgetattr(STDIN_FILENO, &old) == 0;
    struct token t;
    int r = 0;

    if (is_terminal) {
        quiet = old;
        quiet.c_lflag &= ~(tcflag_t) ECHO;
        fputs("Token: ", stderr);
        (void) tcsetattr(STDIN_FILENO, TCSAFLUSH, &quiet);
    }
    if (!fgets(line, sizeof(line), stdin))
        line[0] = '\0';
    if (is_terminal) {
        (void) tcsetattr(STDIN_FILENO, TCSAFLUSH, &old);
        fputc('\n', stderr);
    }
    line[strcspn(line, "\r\n")] = '\0';
    if (token_parse(line, &t) == 0)
        token_print(&t, out);
    else
        r = cli_usage("login: invalid token; a token has the form chr_ID_SECRET");
    explicit_bzero(line, sizeof(line));
    explicit_bzero(&t, sizeof(t));
    return r;
}

static int take_token(const struct login_values *v, char out[TOKEN_TEXT_BYTES]) {
    const char *given = getenv("CHRONOS_TOKEN");
    int r;

    if (!v->token_file && given && strlen(given) < TOKEN_TEXT_BYTES) {
        (void) snprintf(out, TOKEN_TEXT_BYTES, "%s", given);
        return 0;
    }
    if (!v->token_file)
        return ask(out);
    r = token_file_read(v->token_file, out);
    if (r == ERR_PROTO)
        return cli_usage("--token-file %s: the first line is not a valid token", v->token_file);
    if (r < 0)
        return cli_error("--token-file %s: %s", v->token_file, strerror(-r));
    return 0;
}

/* ---- login ----------------------------------------------------------------------------------- */

static int keep(const struct cli_common *common, struct login *l) {
    const char *ca = getenv("CHRONOS_TLS_CA");
    int r;

    (void) snprintf(l->address, sizeof(l->address), "%s", common->address);
    if (ca && ca[0] != '\0' && !realpath(ca, l->ca))
        return cli_error("CHRONOS_TLS_CA=%s: %s", ca, strerror(errno));
    r = login_write(l);
    if (r == 0)
        return 0;
    return cli_error("could not save the token: %s", strerror(-r));
}

static int greet(const struct cli_common *common) {
    const Chronos__V1__GetCallerRequest req = CHRONOS__V1__GET_CALLER_REQUEST__INIT;
    _cleanup_(client_freep) struct client *c = NULL;
    _cleanup_(cli_reply_freep) Chronos__V1__GetCallerResponse *res = NULL;
    struct client_error e;
    int r = cli_connect(common, &c);

    if (r != 0)
        return r;
    if (cli_try(c, &req.base, &res, &e) != 0)
        return cli_fail("login", &e);
    if (common->output == CLI_JSON)
        cli_print_json(json_pack("{s:s, s:s?}", "address", common->address, "name",
                                 res->token ? res->token->name : NULL));
    else if (res->token)
        printf("Logged in at %s as %s.\n", common->address, res->token->name);
    else
        printf("Logged in at %s. Authentication is disabled on this cluster.\n", common->address);
    return 0;
}

static int run_login(void *values, char **rest, size_t rest_count) {
    struct login_values *v = values;
    struct login l = {0}, here = {0};
    int r;

    if (rest_count > 0)
        v->common.address = rest[0];
    if (!v->common.address)
        v->common.address = getenv("CHRONOS_ADDRESS");
    if (!v->common.address || !v->common.address[0])
        v->common.address = login_local(&here);
    if (!v->common.address || !v->common.address[0])
        v->common.address = CLI_ADDRESS_DEFAULT;
    if (strlen(v->common.address) >= sizeof(l.address) || strpbrk(v->common.address, "\r\n"))
        return cli_usage("login: the address list is too long or contains a line break");
    r = take_token(v, l.token);
    /* Pass the token through the environment, where the client library looks for it. */
    if (r == 0 && setenv("CHRONOS_TOKEN", l.token, 1) < 0)
        r = cli_fail_errno(-errno);
    if (r == 0)
        r = greet(&v->common);
    if (r == 0)
        r = keep(&v->common, &l);
    explicit_bzero(&l, sizeof(l));
    return r;
}

static const struct arg_option login_options[] = {
    {"token-file", 0, ARG_STRING, "FILE",
     "read the token from the first line of this file (default: prompt for it)", NULL, NULL,
     offsetof(struct login_values, token_file), 0, 0},
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_login = {
    .name = "login",
    .summary = "save a cluster address and token for later commands",
    .positional = "[HOST:PORT[,...]]",
    .details =
        "The command verifies the token and saves it, with the address and CHRONOS_TLS_CA, in\n"
        "a file that only you can read. The saved token is never sent to another address.\n"
        "CHRONOS_TOKEN takes precedence over it.\n\n"
        "If the current directory contains a node's chronos-data directory, no options are\n"
        "needed.",
    .examples =
        "  chronos login 10.0.0.1:7400\n"
        "  chronos login --token-file /var/lib/chronos/admin-token",
    ARG_OPTIONS(login_options, struct login_values),
    .rest_max = 1,
    .run = run_login,
};

/* ---- logout ---------------------------------------------------------------------------------- */

static int run_logout(void *values, char **rest, size_t rest_count) {
    const struct cli_common *common = values;
    char path[PATH_MAX];
    int r = login_path(path);

    (void) rest;
    ASSERT(rest_count == 0);
    if (r == 0 && unlink(path) < 0)
        r = -errno;
    if (r < 0 && r != -ENOENT)
        return cli_error("%s: %s", path, strerror(-r));
    if (common->output == CLI_JSON)
        return cli_print_json(json_pack("{s:b}", "logged_out", r == 0));
    puts(r == 0 ? "Logged out. The token remains valid until you run \"chronos token revoke\"."
                : "Not logged in.");
    return EXIT_CODE_OK;
}

static const struct arg_option logout_options[] = {CLI_OUTPUT_OPTION};

const struct arg_command cmd_logout = {
    .name = "logout",
    .summary = "delete the address and token saved by login",
    .examples = "  chronos logout",
    ARG_OPTIONS(logout_options, struct cli_common),
    .run = run_logout,
};
