/* `chronos schedule import`: the crontabs of a host become schedules, and stay in step with them.
 *
 * Each schedule bears the labels of the host and the file that it is from. Importing a file again
 * changes, adds and removes what has changed there, and touches nothing else. What releases before
 * 0.3.0 imported has no such labels: where an entry would get its name, it is taken over. */
#include "cli/cli_schedule.h"

#include "base/map.h"
#include "cli/crontab.h"
#include "cli/crontab_files.h"
#include "cli/crontab_mail.h"
#include "cli/must.h"

#include <errno.h>
#include <limits.h>
#include <string.h>
#include <unistd.h>

#define OUT_BYTES_MAX ((size_t) 1024 * 1024 * 1024)
#define NOTES_BYTES_MAX ((size_t) 16 * 1024 * 1024)
#define PATHS_MAX 1000
#define HOST_BYTES 65

struct import_values {
    struct cli_common common;
    const char *time_zone, *prefix, *host, *user_column;
    bool without_users, dry_run, yaml, paused;
};

struct import {
    const struct import_values *v;
    const char *host;
    struct crontab_files files;
    struct arena arena;
    struct schedule_list list,
        earlier; /* the same entries, the latter with earlier releases' names */
    struct client *client;
    struct bytesmap taken; /* names of earlier releases that entries go on with */
};

/* ---- reading --------------------------------------------------------------------------------- */

/* The machine's zone, which cron uses when nothing else is said: what /etc/localtime points to. */
static const char *local_zone(char *out, size_t bytes) {
    static const char mark[] = "/zoneinfo/";
    ssize_t n = readlink("/etc/localtime", out, bytes - 1);
    const char *at;

    if (n <= 0)
        return "UTC";
    out[n] = '\0';
    at = strstr(out, mark);
    return at ? at + sizeof(mark) - 1 : "UTC";
}

static void append(struct import *m, struct schedule_list *to, const struct schedule_list *more) {
    size_t n = to->count + more->count;
    struct schedule_list all = {
        .items = must_have(arena_alloc(&m->arena, (n + 1) * sizeof(*all.items))),
        .places = must_have(arena_alloc(&m->arena, (n + 1) * sizeof(*all.places))),
        .count = n};

    if (to->count > 0) {
        memcpy(all.items, to->items, to->count * sizeof(*all.items));
        memcpy(all.places, to->places, to->count * sizeof(*all.places));
    }
    if (more->count > 0) {
        memcpy(all.items + to->count, more->items, more->count * sizeof(*all.items));
        memcpy(all.places + to->count, more->places, more->count * sizeof(*all.places));
    }
    *to = all;
}

static void print_lines(struct buf *b) {
    if (b->len > 0)
        (void) fwrite(b->data, 1, b->len, stderr);
    buf_done(b);
}

/* 0, or EXIT_CODE_USAGE after printing every line that is refused. */
static int read_text(struct import *m, const struct crontab_file *f, const char *text, size_t len) {
    const struct import_values *v = m->v;
    struct schedule_list list = {0}, earlier = {0};
    struct errtext why = {""};
    struct buf notes, faults, again;
    char zone[PATH_MAX];
    struct crontab_options o = {
        .name = strcmp(f->path, "-") == 0 ? "standard input" : f->path,
        .time_zone = v->time_zone ? v->time_zone : local_zone(zone, sizeof(zone)),
        .prefix = v->prefix ? v->prefix : "",
        .host = m->host,
        .file = f->identity,
        .user = f->user,
        .faults = &faults,
        .users_as_labels = v->without_users,
    };
    int r = crontab_files_column(f, text, v->user_column, &m->arena, &o.user_column, &why);

    if (r != 0)
        return cli_usage("%s", why.s);
    buf_init(&notes, NOTES_BYTES_MAX);
    buf_init(&faults, NOTES_BYTES_MAX);
    buf_init(&again, NOTES_BYTES_MAX);
    r = crontab_read(text, len, &o, &m->arena, &list, &notes, &why);
    if (r != 0 && faults.len == 0)
        must_print(&faults, "%s\n", why.s);
    if (r == 0) {
        o.host = NULL;
        must_do(crontab_read(text, len, &o, &m->arena, &earlier, &again, NULL));
        append(m, &m->list, &list);
        append(m, &m->earlier, &earlier);
    }
    print_lines(&notes);
    print_lines(&faults);
    buf_done(&again);
    return r == 0 ? 0 : EXIT_CODE_USAGE;
}

static int read_all(struct import *m) {
    int r = 0, worst = 0;

    for (size_t i = 0; i < m->files.count; i++) {
        _cleanup_(freep) char *text = NULL;
        size_t len = 0;

        r = schedule_read_file(m->files.items[i].path, CRONTAB_BYTES_MAX, &text, &len);
        if (r == 0)
            r = read_text(m, &m->files.items[i], text, len);
        worst = worst == 0 ? r : worst;
    }
    if (worst != 0)
        fprintf(stderr, "chronos: import: nothing was done\n");
    return worst;
}

/* ---- whose it is ----------------------------------------------------------------------------- */

static const char *label_of(const Chronos__V1__ScheduleSpec *s, const char *key) {
    for (size_t i = 0; i < s->n_labels; i++)
        if (strcmp(s->labels[i]->key, key) == 0)
            return s->labels[i]->value;
    return "";
}

enum owner { OWNER_NONE, OWNER_US, OWNER_NOBODY, OWNER_OTHERS }; /* NONE: no such schedule */

static int find_owner(struct import *m, const char *name, const char *file, enum owner *ret) {
    Chronos__V1__ScheduleResponse *res = NULL;
    const Chronos__V1__ScheduleSpec *s;
    struct client_error e;
    int r = schedule_try_get(m->client, name, &res, &e);

    *ret = OWNER_NONE;
    if (r == RPC_NOT_FOUND)
        return 0;
    if (r != 0)
        return cli_fail(name, &e);
    s = res->schedule->spec;
    if (!label_of(s, CRONTAB_HOST_LABEL)[0])
        *ret = OWNER_NOBODY;
    else
        *ret = strcmp(label_of(s, CRONTAB_HOST_LABEL), m->host) == 0 &&
                       strcmp(label_of(s, CRONTAB_FILE_LABEL), file) == 0
                   ? OWNER_US
                   : OWNER_OTHERS;
    chronos__v1__schedule_response__free_unpacked(res, NULL);
    return 0;
}

/* See that entry @i has the name under which the cluster knows it. */
static int claim(struct import *m, size_t i) {
    Chronos__V1__ScheduleSpec *spec = m->list.items[i];
    char *earlier = m->earlier.items[i]->name;
    const char *file = label_of(spec, CRONTAB_FILE_LABEL);
    struct slice key = slice_of(earlier, strlen(earlier));
    enum owner owner;
    int r = find_owner(m, spec->name, file, &owner);

    if (r != 0)
        return r;
    if (strcmp(spec->name, earlier) == 0) /* a comment names it */
        return owner != OWNER_OTHERS
                   ? 0
                   : cli_usage(
                         "%s: the schedule %.128s is from another host or file; give this "
                         "entry another name",
                         m->list.places[i], spec->name);
    if (owner != OWNER_NONE || bytesmap_get(&m->taken, key))
        return 0;
    r = find_owner(m, earlier, file, &owner);
    if (r == 0 && (owner == OWNER_US || owner == OWNER_NOBODY)) {
        spec->name = earlier;
        must_do(bytesmap_put(&m->taken, key, spec));
    }
    return r;
}

/* What the definitions need from the cluster: names, and who is told. */
static int complete(struct import *m) {
    int r = cli_connect(&m->v->common, &m->client);

    bytesmap_init(&m->taken);
    for (size_t i = 0; r == 0 && i < m->list.count; i++)
        r = claim(m, i);
    bytesmap_done(&m->taken);
    if (r == 0)
        crontab_mail_take(m->client, &m->list, m->v->dry_run, &m->arena,
                          m->v->common.output == CLI_JSON ? stderr : stdout);
    m->client = client_free(m->client);
    return r;
}

static bool may_prune(void *arg, const Chronos__V1__ScheduleSpec *stored) {
    const struct import *m = arg;

    return crontab_files_have(&m->files, label_of(stored, CRONTAB_FILE_LABEL));
}

/* ---- the command ----------------------------------------------------------------------------- */

static void print_specs(struct schedule_list *l) {
    struct buf b;

    buf_init(&b, OUT_BYTES_MAX);
    for (size_t i = 0; i < l->count; i++)
        schedule_spec_strip(l->items[i]);
    schedule_yaml_write(l, &b);
    must_do(fwrite(b.data, 1, b.len, stdout) == b.len && fflush(stdout) == 0 ? 0 : -EIO);
    buf_done(&b);
}

static int carry_out(struct import *m) {
    const char *label = must_have(arena_printf(&m->arena, CRONTAB_HOST_LABEL "=%s", m->host));
    const struct arg_list labels = {.items = &label, .count = 1};
    const struct schedule_plan_options o = {.common = &m->v->common,
                                            .dry_run = m->v->dry_run,
                                            .paused = m->v->paused,
                                            .prune = true,
                                            .labels = &labels,
                                            .may_prune = may_prune,
                                            .arg = m};
    int r = complete(m);

    return r == 0 ? schedule_carry_out(&o, &m->list, &m->arena) : r;
}

static int run_import(void *values, char **rest, size_t rest_count) {
    struct import m = {.v = values};
    char own[HOST_BYTES] = "";
    int r;

    if (m.v->host && !m.v->host[0])
        return cli_usage("--host: the name of the machine whose crontabs these are");
    if (!m.v->host && (gethostname(own, sizeof(own) - 1) < 0 || !own[0]))
        return cli_usage("this machine has no name; say --host NAME");
    m.host = m.v->host ? m.v->host : own;
    arena_init(&m.arena, SCHEDULE_ARENA_BYTES);
    r = crontab_files_find(rest, rest_count, &m.arena, &m.files);
    if (r == 0)
        r = read_all(&m);
    if (r == 0 && m.v->yaml)
        print_specs(&m.list);
    else if (r == 0)
        r = carry_out(&m);
    arena_done(&m.arena);
    return r;
}

#define AT(field) offsetof(struct import_values, field)

static const struct arg_option import_options[] = {
    {"host", 0, ARG_STRING, "NAME", "whose crontabs these are (default: this machine)", NULL, NULL,
     AT(host), 0, 0},
    {"paused", 0, ARG_FLAG, NULL, "create the schedules paused: cron still runs the entries", NULL,
     NULL, AT(paused), 0, 0},
    {"tz", 'z', ARG_STRING, "ZONE", "time zone until a CRON_TZ (default: this machine's)", NULL,
     NULL, AT(time_zone), 0, 0},
    {"user-column", 0, ARG_SWITCH, NULL,
     "entries name a user (default: as the file's place and content say)", NULL, NULL,
     AT(user_column), 0, 0},
    {"without-users", 0, ARG_FLAG, NULL, "run all as the workers do; the user is only a label",
     NULL, NULL, AT(without_users), 0, 0},
    {"prefix", 0, ARG_STRING, "TEXT", "begin the names with this", NULL, NULL, AT(prefix), 0, 0},
    {"dry-run", 0, ARG_FLAG, NULL, "show the plan and change nothing", NULL, NULL, AT(dry_run), 0,
     0},
    {"yaml", 0, ARG_FLAG, NULL, "print YAML for apply instead; needs no cluster", NULL, NULL,
     AT(yaml), 0, 0},
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_schedule_import = {
    .name = "import",
    .summary = "keep schedules in step with the crontabs of a host",
    .positional = "FILE...",
    .details =
        "Shows the plan, then carries it out. Importing a file again changes, adds and removes "
        "what\n"
        "has changed there, and nothing else. The schedules do as cron does: runs beside each "
        "other,\n"
        "nothing caught up, no time limit, one attempt, at home. FILE may be a directory; - is\n"
        "standard input. A line `# chronos: NAME` above an entry names it.",
    .examples =
        "  chronos schedule import /etc/crontab /etc/cron.d --dry-run\n"
        "  chronos schedule import /etc/crontab /etc/cron.d --paused\n"
        "  crontab -l | chronos schedule import -",
    .options = import_options,
    .options_count = ARRAY_LEN(import_options),
    .values_bytes = sizeof(struct import_values),
    .rest_min = 1,
    .rest_max = PATHS_MAX,
    .run = run_import,
};
