/* `chronos login, logout`: saves and deletes the address and token for later commands. */
#include "cli/commands.h"
#include "cli/call/common.h"
#include "common/client/login_string.h"
#include "platform/os/files.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <termios.h>
#include <unistd.h>

#include "chronos/generated/schema_limits.h"
#include "chronos/v1/access_service.pb-c.h"

struct login_values {
    struct cli_common common;
    const char *token_file, *id_token_file, *rule;
};

/* The CA of a login string is stored next to the login file, under the second name until the login
 * has succeeded. */
#define CA_SUFFIX "-ca.crt"
#define NEW_SUFFIX ".new"
/* This file exists if the saved token is a session from single sign-on. */
#define SESSION_SUFFIX "-session"
#define LOGOUT_MS 10000

/* ---- the token ------------------------------------------------------------------------------- */

/* Reads a line from standard input, without echo on a terminal. */
static void ask(char out[LOGIN_STRING_BYTES]) {
    struct termios old, quiet;
    bool is_terminal = tcgetattr(STDIN_FILENO, &old) == 0;

    if (is_terminal) {
        quiet = old;
        quiet.c_lflag &= ~(tcflag_t) ECHO;
        fputs("Token or login string: ", stderr);
        (void) tcsetattr(STDIN_FILENO, TCSAFLUSH, &quiet);
    }
    if (!fgets(out, LOGIN_STRING_BYTES, stdin))
        out[0] = '\0';
    if (is_terminal) {
        (void) tcsetattr(STDIN_FILENO, TCSAFLUSH, &old);
        fputc('\n', stderr);
    }
}

/* Reads the token or login string from the file, the environment or standard input. Returns 0 or
 * the exit code. */
static int read_secret(const struct login_values *v, char out[LOGIN_STRING_BYTES]) {
    const char *given = getenv("CHRONOS_TOKEN");
    ssize_t n = 0;

    if (v->token_file)
        n = files_read_text(v->token_file, out, LOGIN_STRING_BYTES);
    else if (given && given[0])
        (void) snprintf(out, LOGIN_STRING_BYTES, "%s", given);
    else
        ask(out);
    out[strcspn(out, "\r\n")] = '\0';
    return n < 0 ? cli_error("--token-file %s: %s", v->token_file, strerror((int) -n)) : 0;
}

/* Exchanges the ID token in the file for a session at @address. Returns 0 or the exit code. */
static int exchange_id_token(const struct login_values *v, const char *address,
                             char out[LOGIN_STRING_BYTES]) {
    Chronos__V1__ExchangeIdTokenRequest req = CHRONOS__V1__EXCHANGE_ID_TOKEN_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__SessionResponse *res = NULL;
    _cleanup_(client_freep) struct client *c = NULL;
    char text[SCHEMA_EXCHANGE_ID_TOKEN_REQUEST_ID_TOKEN_BYTES_MAX + 2];
    const char *path = strcmp(v->id_token_file, "-") == 0 ? "/dev/stdin" : v->id_token_file;
    const ssize_t n = files_read_text(path, text, sizeof(text));
    struct cli_common common = v->common;
    int r;

    if (n < 0)
        return cli_error("--id-token-file %s: %s", v->id_token_file, strerror((int) -n));
    text[strcspn(text, " \r\n")] = '\0';
    if (text[0] == '\0')
        return cli_usage("--id-token-file %s: the first line is empty", v->id_token_file);
    common.address = address;
    req.id_token = text;
    req.rule = (char *) (uintptr_t) (v->rule ? v->rule : ""); /* packing only reads it */
    r = cli_connect(&common, &c);
    if (r == 0)
        r = cli_call(c, "login", &req.base, &res);
    if (r == 0)
        (void) snprintf(out, LOGIN_STRING_BYTES, "%s", res->token);
    explicit_bzero(text, sizeof(text));
    return r;
}

/* Fills @l from a plain token, @address and the environment. Returns 0 or the exit code. */
static int take_token(const struct login_values *v, const char *text, const char *address,
                      struct login *l) {
    const char *ca;
    struct login here = {0};
    struct token t;

    if (token_parse(text, &t) != 0)
        return v->token_file
                   ? cli_usage("--token-file %s: the first line is not a valid token",
                               v->token_file)
                   : cli_usage("login: invalid token; a token has the form chr_ID_SECRET");
    token_print(&t, l->token);
    explicit_bzero(&t, sizeof(t));
    if (strlen(address) >= sizeof(l->address) || strpbrk(address, "\r\n"))
        return cli_usage("login: the address list is too long or contains a line break");
    (void) snprintf(l->address, sizeof(l->address), "%s", address);
    (void) login_apply(address, &here); /* keeps the CA of an earlier login at these addresses */
    explicit_bzero(&here, sizeof(here));
    ca = getenv("CHRONOS_TLS_CA");
    if (ca && ca[0] != '\0' && !realpath(ca, l->ca))
        return cli_error("CHRONOS_TLS_CA=%s: %s", ca, strerror(errno));
    return 0;
}

/* Fills @l from a login string. An address on the command line overrides the string's. Returns 0 or
 * the exit code. */
static int take_string(const struct login_values *v, const char *text, struct login *l) {
    char ca[LOGIN_STRING_CA_BYTES];
    int r;

    if (login_string_parse(text, l, ca) != 0)
        return cli_usage(
            "login: the login string is incomplete or invalid; copy the whole line that "
            "\"chronos token create NAME --role ROLE --login\" printed");
    if (v->common.address)
        (void) snprintf(l->address, sizeof(l->address), "%s", v->common.address);
    r = ca[0] ? login_write_next_to(CA_SUFFIX NEW_SUFFIX, ca, l->ca) : 0;
    return r < 0 ? cli_error("could not save the CA certificate: %s", strerror(-r)) : 0;
}

/* ---- login ----------------------------------------------------------------------------------- */

/* Deletes the file next to the login file whose name ends in @suffix. Returns true if it existed.
 */
static bool delete_next_to(const char *suffix) {
    char login[PATH_MAX], path[PATH_MAX];

    return login_path(login) == 0 &&
           snprintf(path, sizeof(path), "%s%s", login, suffix) < PATH_MAX && unlink(path) == 0;
}

static int keep(struct login *l, bool has_new_ca, bool is_session) {
    char written[PATH_MAX];
    int r = 0;

    if (has_new_ca) {
        (void) snprintf(written, sizeof(written), "%s", l->ca);
        l->ca[strlen(l->ca) - strlen(NEW_SUFFIX)] = '\0';
        r = rename(written, l->ca) < 0 ? -errno : 0;
    }
    if (r == 0)
        r = login_write(l);
    if (r == 0 && is_session)
        r = login_write_next_to(SESSION_SUFFIX, "", written);
    else if (r == 0)
        (void) delete_next_to(SESSION_SUFFIX);
    return r < 0 ? cli_error("could not save the token: %s", strerror(-r)) : 0;
}

static int greet(const struct cli_common *common, bool *ret_is_session) {
    const Chronos__V1__GetCallerRequest req = CHRONOS__V1__GET_CALLER_REQUEST__INIT;
    _cleanup_(client_freep) struct client *c = NULL;
    _cleanup_(cli_reply_freep) Chronos__V1__GetCallerResponse *res = NULL;
    struct client_error e;
    int r = cli_connect(common, &c);

    if (r != 0)
        return r;
    if (cli_try(c, &req.base, &res, &e) != 0)
        return cli_fail("login", &e);
    *ret_is_session = res->token && res->token->login_rule[0];
    if (common->output == CLI_JSON)
        cli_print_object(AS_STRING("address", common->address),
                         AS_STRING("name", res->token ? res->token->name : NULL));
    else if (res->token)
        printf("Logged in at %s as %s.\n", common->address, res->token->name);
    else
        printf("Logged in at %s. Authentication is disabled on this cluster.\n", common->address);
    return 0;
}

static int run_login(void *values, char **rest, size_t rest_count) {
    struct login_values *v = values;
    char text[LOGIN_STRING_BYTES];
    const char *secret = text, *address;
    struct login l = {0}, local = {0};
    bool has_new_ca, is_session = false;
    int r = 0;

    if (v->id_token_file ? v->token_file || (rest_count > 0 && login_string_is(rest[0]))
                         : !!v->rule)
        return cli_usage("login: --id-token-file excludes other tokens, and --rule requires it");
    if (rest_count > 0 && login_string_is(rest[0]))
        secret = rest[0];
    else if (rest_count > 0)
        v->common.address = rest[0];
    address = v->common.address ? v->common.address : getenv("CHRONOS_ADDRESS");
    if (secret == text && (!address || !address[0]))
        address = login_local(&local); /* also finds the node's CA and admin token */
    if (!address || !address[0])
        address = CLI_ADDRESS_DEFAULT;
    if (secret == text)
        r = v->id_token_file ? exchange_id_token(v, address, text) : read_secret(v, text);
    if (r == 0)
        r = login_string_is(secret) ? take_string(v, secret, &l)
                                    : take_token(v, secret, address, &l);
    has_new_ca = r == 0 && login_string_is(secret) && l.ca[0];
    /* Pass the credentials through the environment, where the client library looks for them. */
    if (r == 0 &&
        (setenv("CHRONOS_TOKEN", l.token, 1) < 0 || setenv("CHRONOS_TLS_CA", l.ca, 1) < 0))
        r = cli_fail_errno(-errno);
    v->common.address = l.address;
    if (r == 0)
        r = greet(&v->common, &is_session);
    if (r == 0)
        r = keep(&l, has_new_ca, is_session);
    else if (has_new_ca)
        (void) unlink(l.ca);
    v->common.address = NULL;
    explicit_bzero(&l, sizeof(l));
    explicit_bzero(text, sizeof(text));
    return r;
}

static const struct arg_option login_options[] = {
    STRING_OPTION("token-file", 0, "FILE", offsetof(struct login_values, token_file),
                  "read the token or login string from this file (default: prompt for it)"),
    STRING_OPTION("id-token-file", 0, "FILE", offsetof(struct login_values, id_token_file),
                  "log in with the OpenID Connect ID token of a CI job; - is standard input"),
    STRING_OPTION("rule", 0, "NAME", offsetof(struct login_values, rule),
                  "with --id-token-file, the login rule to use if several match"),
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_login = {
    .name = "login",
    .summary = "save a cluster address and token for later commands",
    .positional = "[LOGIN_STRING | HOST:PORT[,...]]",
    .details =
        "\"chronos token create --login\" prints a login string, which contains the addresses,\n"
        "the CA and a token. Paste it at the prompt to keep it out of the shell's history.\n\n"
        "The command verifies the token and saves it, with the address and CHRONOS_TLS_CA, in\n"
        "a file that only you can read. The saved token is never sent to another address.\n"
        "CHRONOS_TOKEN takes precedence over it.\n\n"
        "If the current directory contains a node's chronos-data directory, no options are\n"
        "needed.",
    .examples =
        "  chronos login\n"
        "  chronos login 10.0.0.1:7400\n"
        "  chronos login --token-file /var/lib/chronos/admin-token",
    ARG_OPTIONS(login_options, struct login_values),
    .run = run_login,
};

/* ---- logout ---------------------------------------------------------------------------------- */

/* Ends the saved session on the cluster. Returns 0 or the exit code. */
static int end_session(const struct cli_common *given) {
    const Chronos__V1__EndSessionRequest req = CHRONOS__V1__END_SESSION_REQUEST__INIT;
    const struct cli_common common = {.timeout_ms = LOGOUT_MS, .output = given->output};
    _cleanup_(cli_reply_freep) ProtobufCMessage *res = NULL;
    _cleanup_(client_freep) struct client *c = NULL;
    struct client_error e;
    int r;

    /* These variables would select other credentials than the saved ones. */
    (void) unsetenv("CHRONOS_ADDRESS");
    (void) unsetenv("CHRONOS_TOKEN");
    (void) unsetenv("CHRONOS_TOKEN_FILE");
    r = cli_connect(&common, &c);
    if (r == 0 && cli_try(c, &req.base, &res, &e) != 0 && e.code != RPC_UNAUTHENTICATED)
        r = cli_fail("logout: the session may remain valid until it expires", &e);
    return r;
}

static int run_logout(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    const struct cli_common *common = values;
    char path[PATH_MAX];
    int r = login_path(path);
    const bool is_session = delete_next_to(SESSION_SUFFIX) && access(path, F_OK) == 0;
    const int exit_code = is_session ? end_session(common) : 0;

    if (r == 0 && unlink(path) < 0)
        r = -errno;
    if (r < 0 && r != -ENOENT)
        return cli_error("%s: %s", path, strerror(-r));
    if (r == 0)
        (void) delete_next_to(CA_SUFFIX);
    if (exit_code != 0)
        return exit_code;
    if (common->output == CLI_JSON)
        return cli_print_object(AS_BOOL("logged_out", r == 0));
    puts(r < 0 ? "Not logged in."
         : is_session
             ? "Logged out. The session has ended."
             : "Logged out. The token remains valid until you run \"chronos token revoke NAME\".");
    return EXIT_CODE_OK;
}

static const struct arg_option logout_options[] = {CLI_OUTPUT_OPTION};

const struct arg_command cmd_logout = {
    .name = "logout",
    .summary = "delete the address and token saved by login",
    .details = "A session from single sign-on also ends on the cluster.",
    .examples = "  chronos logout",
    ARG_OPTIONS(logout_options, struct cli_common),
    .run = run_logout,
};
