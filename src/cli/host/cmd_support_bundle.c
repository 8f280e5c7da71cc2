/* `chronos support-bundle` collects the output of other commands. Free text can quote a secret, an
 * input or the output of a job, so each line is cut to the part that an allow-list matches. */
#include "cli/call/common.h"
#include "cli/commands.h"
#include "cli/must.h"
#include "common/client/login.h"
#include "net/outbound/fetch.h"

#include <errno.h>
#include <regex.h>
#include <stdlib.h>
#include <string.h>

#define CHRONOS "/proc/$PPID/exe "
#define STATUS_KEYS "(cluster_id|digest|membership|name|newer_settings|role|severity|state|version)"
#define LOG_KEYS "(node|peer|role|term|leader|index|level|job|attempt|pid|signal|version|bytes|ms)"
#define METRIC_KEYS "(cause|code|le|method|name|outcome|reason|severity|state|version|what)"
#define METRICS_BYTES_MAX (64U << 20)
#define WORD "[[:alnum:]_.-]+"

static const struct section {
    const char *name, *command, *allowed;
} sections[] = {
    {"version", CHRONOS "version; uname -srm", "^.*"},
    {"status",
     CHRONOS "status -o json | sed '/\"labels\": {$/,/^ *}/d'", /* users choose these keys */
     "^ *(\"" STATUS_KEYS "\": .*|(\"[a-z_0-9]+\": )?([][{}]+|-?[0-9]+|true|false),?$)"},
    /* Strings are quoted, so only the key of such a setting remains. */
    {"settings file", CHRONOS "server --config \"$BUNDLE_CONFIG\" --print-config",
     "^ *[a-z_]+:( [^\"]+$| \"\")?"},
    /* The fixed message of a line remains, and its fields up to the first that is not listed. The
     * value of "failure" must be an err_name(). */
    {"log",
     "if [ \"$BUNDLE_LOG\" ]; then tail -n 10000 -- \"$BUNDLE_LOG\"; "
     "else journalctl -q -o cat -n 10000 -u chronos -u chronos-worker -t chronos; fi",
     "^([0-9T:.-]+Z [A-Z]+ ( *[^ =\"]+)*( " LOG_KEYS "=" WORD "| failure=\"[^\"]*\")*( |$)|"
     "\\{\"time\":\"[^\"]*\",\"level\":\"[a-z]*\",\"msg\":\"[^\"]*\"(,\"" LOG_KEYS "\":\"?" WORD
     "\"?|,\"failure\":\"[^\"]*\")*|"
     "chronos: (fatal signal|stack|assertion failed): .*)"},
    /* Users choose the values of other labels. This section has no command: see open_metrics(). */
    {"metrics", NULL, "^chronos_[a-z_0-9]+(\\{(" METRIC_KEYS "=\"[^\"]*\",?)+\\})? [^ ]+$"},
};

struct bundle_values {
    struct cli_common common;
    const char *config, *log;
};

/* Fetches /metrics from the first address into @body, and returns a stream over it, or NULL. */
static FILE *open_metrics(struct buf *body) {
    _cleanup_(fetch_done) struct fetcher f = {0};
    _cleanup_(freep) char *url = NULL, *header = NULL;
    const char *at = getenv("CHRONOS_ADDRESS"), *token, *ca;
    struct fetch_request r = {.route.ca_advice = ""};
    struct errtext why;
    struct login kept;

    at = login_apply(at && at[0] ? at : NULL, &kept);
    at = at ? at : CLI_ADDRESS_DEFAULT;
    token = getenv("CHRONOS_TOKEN");
    ca = getenv("CHRONOS_TLS_CA");
    r.route.ca_file = ca && ca[0] ? ca : NULL;
    must_do(asprintf(&url, "http%s://%.*s/metrics", r.route.ca_file ? "s" : "",
                     (int) strcspn(at, ","), at));
    if (token && token[0])
        must_do(asprintf(&header, "Authorization: Bearer %s", token));
    r.cert = getenv("CHRONOS_TLS_CERT");
    r.key = getenv("CHRONOS_TLS_KEY");
    r.url = url;
    r.authorization = header;
    if (fetch_init(&f, &why) < 0 || fetch(&f, &r, body, &why) != 200)
        return NULL;
    return fmemopen(body->data, body->len, "r");
}

/* Prints one section. If it is incomplete, both the file and standard error get a note. */
static void print_section(const struct section *s) {
    _cleanup_(buf_done) struct buf body = {.max = METRICS_BYTES_MAX};
    /* NOLINTNEXTLINE(cert-env33-c): the command is a constant */
    FILE *in = s->command ? popen(s->command, "re") : open_metrics(&body);
    _cleanup_(freep) char *line = NULL;
    size_t size = 0, count = 0;
    regex_t allowed;
    regmatch_t m;

    printf("==== %s\n", s->name);
    if (in && regcomp(&allowed, s->allowed, REG_EXTENDED | REG_NEWLINE) == 0) {
        while (getline(&line, &size, in) > 0)
            if (regexec(&allowed, line, 1, &m, 0) == 0 && m.rm_so == 0)
                count += printf("%.*s\n", (int) m.rm_eo, line) > 0;
        regfree(&allowed);
    }
    if (!in || (s->command ? pclose(in) : fclose(in)) != 0 || count == 0) {
        puts("(unavailable)");
        (void) cli_error("support-bundle: the section \"%s\" is unavailable", s->name);
    }
}

static int run(void *values, char **rest, _unused_ size_t rest_count) {
    const struct bundle_values *v = values;

    if (setenv("BUNDLE_CONFIG", v->config, 1) < 0 ||
        setenv("BUNDLE_LOG", v->log ? v->log : "", 1) < 0 ||
        (v->common.address && setenv("CHRONOS_ADDRESS", v->common.address, 1) < 0) ||
        !freopen(rest[0], "wx", stdout))
        return cli_error("support-bundle: cannot create %s: %s", rest[0], strerror(errno));
    for (size_t i = 0; i < ARRAY_LEN(sections); i++)
        print_section(&sections[i]);
    return EXIT_CODE_OK;
}

static const struct arg_option options[] = {
    {"config", 'c', ARG_STRING, "FILE", "the node's settings", "/etc/chronos/chronos.yaml", NULL,
     offsetof(struct bundle_values, config), 0, 0},
    STRING_OPTION("log", 0, "FILE", offsetof(struct bundle_values, log),
                  "read this log instead of the journal"),
    CLI_ADDRESS_OPTION,
};

const struct arg_command cmd_support = {
    .name = "support-bundle",
    .summary = "write the status, settings, log and metrics to a file for a bug report",
    .positional = "FILE",
    .examples = "  chronos support-bundle report.txt",
    ARG_OPTIONS(options, struct bundle_values),
    .run = run,
};
