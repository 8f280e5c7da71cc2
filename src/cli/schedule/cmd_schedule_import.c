/* `chronos schedule import`: synchronizes schedules with the crontabs of a host.
 *
 * Labels record the host and file that each schedule came from. Importing a file again updates,
 * adds and deletes only the schedules of that file. Releases before 0.3.0 set no such labels; the
 * import adopts an unlabelled schedule if it has the name that those releases gave the entry. */
#include "cli/schedule/cli_schedule.h"

#include "base/map.h"
#include "cli/job/cli_job.h"
#include "cli/specfile/crontab.h"
#include "cli/schedule/crontab_files.h"
#include "cli/schedule/crontab_mail.h"
#include "cli/must.h"

#include <errno.h>
#include <limits.h>
#include <string.h>
#include <unistd.h>

#include "chronos/v1/cluster_service.pb-c.h"

#define OUT_BYTES_MAX ((size_t) 1024 * 1024 * 1024)
#define NOTES_BYTES_MAX OUT_BYTES_MAX
#define PATHS_MAX 1000
#define HOST_BYTES 65
#define LIKENESS_BYTES 512

struct import_values {
    struct cli_common common;
    const char *time_zone, *prefix, *host, *worker, *user_column;
    bool without_users, dry_run, yaml, paused, anywhere, allow_empty;
};

struct import {
    const struct import_values *v;
    const char *host;
    struct crontab_files files;
    /* The inputs that are empty: blank files, and directories that contain no crontab. */
    struct crontab_files empty;
    struct arena arena;
    /* Both lists hold the same entries in the same order. In `earlier`, they have the names that
     * releases before 0.3.0 generated. */
    struct schedule_list list, earlier;
    const char *worker; /* worker that runs the entries; NULL = any */
    struct client *client;
    /* Maps the likeness_of() key of each entry to the entry's "FILE:LINE". */
    struct bytesmap likeness;
    /* The names from `earlier` that an entry has already adopted. */
    struct bytesmap taken;
};

/* ---- reading --------------------------------------------------------------------------------- */

/* Returns the machine's time zone, which is cron's default, from the target of /etc/localtime.
 * Returns "UTC" if that is not a link to a zone file. */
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

static void print_lines(struct buf *b) {
    if (b->len > 0)
        (void) fwrite(b->data, 1, b->len, stderr);
    buf_done(b);
}

/* Parses one crontab. Returns 0, or EXIT_CODE_USAGE after printing every invalid line. */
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
        schedule_list_join(&m->list, &list, &m->arena);
        schedule_list_join(&m->earlier, &earlier, &m->arena);
    }
    print_lines(&notes);
    print_lines(&faults);
    buf_done(&again);
    return r == 0 ? 0 : EXIT_CODE_USAGE;
}

static int read_all(struct import *m) {
    struct errtext why = {""};
    int r = 0, worst = 0;

    m->empty = crontab_files_empty_directories(&m->files, &m->arena);
    for (size_t i = 0; i < m->files.count; i++) {
        _cleanup_(freep) char *text = NULL;
        size_t len = 0;

        r = schedule_read_file(m->files.items[i].path, CRONTAB_BYTES_MAX, &text, &len);
        if (r == 0)
            r = read_text(m, &m->files.items[i], text, len);
        if (r == 0 && strspn(text, " \t\r\n") == len)
            m->empty.items[m->empty.count++] = m->files.items[i];
        worst = worst == 0 ? r : worst;
    }
    if (worst == 0 && schedule_list_check_names(&m->list, &m->arena, &why) != 0)
        worst = cli_usage("%s", why.s);
    if (worst != 0)
        fprintf(stderr, "chronos: import: nothing was changed\n");
    return worst;
}

/* ---- ownership ------------------------------------------------------------------------------ */

/* Which import a stored schedule belongs to. OWNER_NONE: the schedule does not exist. OWNER_US: it
 * came from this host and file. OWNER_NOBODY: it has no import labels. OWNER_OTHERS: it came from
 * another host or file. */
enum owner { OWNER_NONE, OWNER_US, OWNER_NOBODY, OWNER_OTHERS };

/* Takes over the worker and the notification rule from the schedule @stored, which @spec will
 * replace. The rule is not kept if it came from a MAILTO that has since been removed. */
static void inherit(struct import *m, Chronos__V1__ScheduleSpec *spec,
                    const Chronos__V1__ScheduleSpec *stored) {
    const char *mailto = schedule_spec_label(spec, CRONTAB_MAILTO_LABEL);

    if (!m->worker && stored->job && stored->job->host[0])
        m->worker = must_have(arena_strdup(&m->arena, stored->job->host));
    if (stored->notify && (mailto[0] || !schedule_spec_label(stored, CRONTAB_MAILTO_LABEL)[0]))
        spec->notify = schedule_spec_copy(stored, &m->arena)->notify;
}

/* Determines which import owns the stored schedule @name. Unless another import owns it, @spec
 * inherits its worker and notification rule. Returns 0 or the exit code. */
static int find_owner(struct import *m, const char *name, Chronos__V1__ScheduleSpec *spec,
                      enum owner *ret) {
    const char *file = schedule_spec_label(spec, CRONTAB_FILE_LABEL);
    _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *res = NULL;
    const Chronos__V1__ScheduleSpec *s;
    struct client_error e;
    int r = schedule_try_get(m->client, name, &res, &e);

    *ret = OWNER_NONE;
    if (r == RPC_NOT_FOUND)
        return 0;
    if (r != 0)
        return cli_fail(name, &e);
    s = res->schedule->spec;
    if (!schedule_spec_label(s, CRONTAB_HOST_LABEL)[0])
        *ret = OWNER_NOBODY;
    else
        *ret = strcmp(schedule_spec_label(s, CRONTAB_HOST_LABEL), m->host) == 0 &&
                       strcmp(schedule_spec_label(s, CRONTAB_FILE_LABEL), file) == 0
                   ? OWNER_US
                   : OWNER_OTHERS;
    if (*ret != OWNER_OTHERS)
        inherit(m, spec, s);
    return 0;
}

/* Chooses the schedule name for entry @i. If a release before 0.3.0 imported the entry under a
 * different name, the entry keeps that name. Fails if the entry is named explicitly and another
 * import owns that name. Returns 0 or the exit code. */
static int claim(struct import *m, size_t i) {
    Chronos__V1__ScheduleSpec *spec = m->list.items[i];
    char *earlier = m->earlier.items[i]->name;
    struct slice key = slice_of(earlier, strlen(earlier));
    enum owner owner;
    int r = find_owner(m, spec->name, spec, &owner);

    if (r != 0)
        return r;
    if (strcmp(spec->name, earlier) == 0) /* named by a "# chronos:" comment */
        return owner != OWNER_OTHERS ? 0
                                     : cli_usage(
                                           "%s: schedule %.128s was imported from another host or "
                                           "file; give this entry a different name",
                                           m->list.places[i], spec->name);
    if (owner != OWNER_NONE || bytesmap_get(&m->taken, key))
        return 0;
    r = find_owner(m, earlier, spec, &owner);
    if (r == 0 && (owner == OWNER_US || owner == OWNER_NOBODY)) {
        spec->name = earlier;
        must_do(bytesmap_put(&m->taken, key, spec));
    }
    return r;
}

/* ---- worker selection ----------------------------------------------------------------------- */

static bool is_of_host(const Chronos__V1__WorkerStatus *w, const char *host) {
    /* The default worker id is this prefix followed by the host name. */
    static const char usual[] = "worker-";

    for (size_t i = 0; i < w->n_labels; i++)
        if (strcmp(w->labels[i]->key, "host") == 0)
            return strcmp(w->labels[i]->value, host) == 0;
    return strcmp(w->id, host) == 0 ||
           (strncmp(w->id, usual, strlen(usual)) == 0 && strcmp(w->id + strlen(usual), host) == 0);
}

/* Finds the worker that runs on the crontab's host. The entries should run there, because their
 * commands use that host's files. Returns 0 or the exit code. */
static int find_worker(struct import *m) {
    const Chronos__V1__GetClusterStatusRequest req = CHRONOS__V1__GET_CLUSTER_STATUS_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__GetClusterStatusResponse *s = NULL;
    struct client_error e;
    int r = cli_try(m->client, &req.base, &s, &e);

    if (r != 0 && r != RPC_PERMISSION_DENIED)
        return cli_fail("import", &e);
    for (size_t i = 0; r == 0 && i < s->n_workers; i++)
        if (is_of_host(s->workers[i], m->host) && (!m->worker || s->workers[i]->is_alive))
            m->worker = must_have(arena_strdup(&m->arena, s->workers[i]->id));
    if (m->worker || !m->v->host)
        return 0;
    return cli_usage(
        "import: no worker was found on host %.64s; start one there, or specify --worker ID or "
        "--anywhere",
        m->host);
}

static void set_worker(struct import *m) {
    if (m->v->anywhere || m->list.count == 0)
        return;
    if (m->worker)
        fprintf(stderr, "The entries run on worker %s.\n", m->worker);
    else
        fprintf(stderr,
                "The entries run on any worker, not only on %s. To choose one, use --worker ID.\n",
                m->host);
    for (size_t i = 0; m->worker && i < m->list.count; i++)
        m->list.items[i]->job->host = (char *) (uintptr_t) m->worker;
}

static bool has_mail(const struct schedule_list *l) {
    for (size_t i = 0; i < l->count; i++)
        if (strchr(schedule_spec_label(l->items[i], CRONTAB_MAILTO_LABEL), '@'))
            return true;
    return false;
}

/* Asks the node to validate the entries without applying them. Their notification rules are
 * omitted, because the notifiers may not exist yet. Returns 0 or the exit code. */
static int check_entries(struct import *m) {
    const struct schedule_plan_options o = {.common = &m->v->common, .check_only = true};
    struct schedule_list bare = {0};

    schedule_list_join(&bare, &m->list, &m->arena);
    for (size_t i = 0; i < bare.count; i++) {
        bare.items[i] = must_have(arena_memdup(&m->arena, bare.items[i], sizeof(**bare.items)));
        bare.items[i]->notify = NULL;
    }
    return schedule_carry_out(&o, &bare, &m->arena);
}

static int reject_if_emptied(void *arg, const Chronos__V1__Schedule *stored) {
    const struct import *m = arg;
    const char *file = schedule_spec_label(stored->spec, CRONTAB_FILE_LABEL);
    _cleanup_(freep) char *shown = NULL;

    if (!crontab_files_have(&m->empty, file))
        return 0;
    shown = text_line(file);
    return cli_usage(
        "import: the input for \"%s\" is empty, which would delete %s and every other schedule "
        "imported from there. Nothing was changed. If that is intended, add --allow-empty",
        shown, stored->spec->name);
}

/* Rejects empty input that would delete schedules. Such input is usually the result of a failed
 * command, as in `ssh host crontab -l | chronos schedule import -`. */
static int check_empty_input(struct import *m, const struct arg_list *host_label) {
    const struct schedule_filter f = {.labels = host_label};

    if (m->v->allow_empty || m->empty.count + m->empty.directories_count == 0)
        return 0;
    return schedule_each(m->client, &f, reject_if_emptied, m);
}

/* Completes the definitions with names, a worker and notifiers from the cluster. Returns 0 or the
 * exit code. */
static int complete(struct import *m, const struct arg_list *host_label) {
    int r = cli_connect(&m->v->common, &m->client);

    if (r == 0)
        r = check_empty_input(m, host_label);
    bytesmap_init(&m->taken);
    for (size_t i = 0; r == 0 && i < m->list.count; i++)
        r = claim(m, i);
    bytesmap_done(&m->taken);
    if (r == 0 && !m->worker && !m->v->anywhere && m->list.count > 0)
        r = find_worker(m);
    if (r == 0)
        set_worker(m);
    /* Validate first, so that an import that will be rejected creates no notifiers. */
    if (r == 0 && !m->v->dry_run && has_mail(&m->list))
        r = check_entries(m);
    if (r == 0)
        crontab_mail_take(m->client, &m->list, m->v->dry_run, &m->arena,
                          cli_prose(m->v->common.output));
    m->client = client_free(m->client);
    return r;
}

/* Returns a key for detecting copies of a crontab entry. The key consists of the cron expression
 * and the command up to its first long option. */
static struct slice likeness_of(struct import *m, const Chronos__V1__ScheduleSpec *s) {
    char text[LIKENESS_BYTES];
    const char *command = s->job ? cli_job_command_text(s->job, text, sizeof(text)) : "";
    const char *key =
        must_have(arena_printf(&m->arena, "%s %s", s->n_cron > 0 ? s->cron[0] : "", command));
    const char *option = strstr(key, " --");

    return slice_of(key, option ? (size_t) (option - key) : strlen(key));
}

/* Returns true if @stored came from one of the imported files. Otherwise warns if it resembles an
 * imported entry, because a copied or renamed file would run its entries twice. */
static bool may_prune(void *arg, const Chronos__V1__ScheduleSpec *stored) {
    struct import *m = arg;
    const char *file = schedule_spec_label(stored, CRONTAB_FILE_LABEL), *place;

    if (crontab_files_have(&m->files, file))
        return true;
    place = bytesmap_get(&m->likeness, likeness_of(m, stored));
    if (place) {
        _cleanup_(freep) char *other = text_line(file);

        fprintf(stderr, "%s: resembles %s from %s; both will run unless you delete one\n", place,
                stored->name, other);
    }
    return false;
}

/* ---- the command ----------------------------------------------------------------------------- */

static void print_specs(struct import *m) {
    struct schedule_list *l = &m->list;
    struct buf b;

    set_worker(m);
    if (has_mail(l))
        fprintf(stderr,
                "MAILTO is exported only as a label. To send email, add notify_to to the file.\n");
    for (size_t i = 0; i < l->count; i++) {
        schedule_spec_strip(l->items[i]);
        if (m->v->paused)
            l->pauses[i] = SCHEDULE_PAUSE_ON;
    }
    if (m->v->common.output == CLI_JSON) {
        cli_print_json(schedule_yaml_as_json(l));
        return;
    }
    buf_init(&b, OUT_BYTES_MAX);
    schedule_yaml_write(l, &b);
    cli_print_buf(&b);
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
    int r = complete(m, &labels);

    if (r != 0)
        return r;
    for (size_t i = 0; i < m->list.count; i++)
        must_do(bytesmap_put(&m->likeness, likeness_of(m, m->list.items[i]),
                             (void *) (uintptr_t) m->list.places[i]));
    r = schedule_carry_out(&o, &m->list, &m->arena);
    bytesmap_done(&m->likeness);
    return r;
}

static int run_import(void *values, char **rest, size_t rest_count) {
    struct import m = {.v = values};
    char own[HOST_BYTES] = "";
    int r;

    if (!m.v->host && (gethostname(own, sizeof(own) - 1) < 0 || !own[0]))
        return cli_usage("could not determine the host name; specify --host NAME");
    if (m.v->worker && m.v->anywhere)
        return cli_usage("--worker cannot be combined with --anywhere");
    m.worker = m.v->worker;
    m.host = m.v->host ? m.v->host : own;
    arena_init(&m.arena, SCHEDULE_ARENA_BYTES);
    r = crontab_files_find(rest, rest_count, &m.arena, &m.files);
    if (r == 0)
        r = read_all(&m);
    if (r == 0 && m.v->yaml)
        print_specs(&m);
    else if (r == 0)
        r = carry_out(&m);
    arena_done(&m.arena);
    return r;
}

#define AT(field) offsetof(struct import_values, field)

static const struct arg_option import_options[] = {
    {"host", 0, ARG_STRING, "NAME", "host that the crontabs belong to (default: this machine)",
     NULL, NULL, AT(host), 0, 0},
    {"worker", 0, ARG_STRING, "ID", "run the entries on this worker (default: the host's worker)",
     NULL, NULL, AT(worker), 0, 0},
    {"anywhere", 0, ARG_FLAG, NULL, "run the entries on any worker", NULL, NULL, AT(anywhere), 0,
     0},
    {"paused", 0, ARG_FLAG, NULL,
     "create the schedules paused, for use while cron still runs the entries", NULL, NULL,
     AT(paused), 0, 0},
    {"tz", 'z', ARG_STRING, "ZONE",
     "time zone of entries that have no CRON_TZ (default: this machine's)", NULL, NULL,
     AT(time_zone), 0, 0},
    {"user-column", 0, ARG_SWITCH, NULL,
     "the entries have a user column (default: detect from path and content)", NULL, NULL,
     AT(user_column), 0, 0},
    {"without-users", 0, ARG_FLAG, NULL,
     "run jobs as the worker's default user, and record the user only as a label", NULL, NULL,
     AT(without_users), 0, 0},
    {"prefix", 0, ARG_STRING, "TEXT", "prefix for generated schedule names", NULL, NULL, AT(prefix),
     0, 0},
    {"allow-empty", 0, ARG_FLAG, NULL, "let an empty file or directory delete its schedules", NULL,
     NULL, AT(allow_empty), 0, 0},
    {"dry-run", 0, ARG_FLAG, NULL, "show the plan without applying it", NULL, NULL, AT(dry_run), 0,
     0},
    {"yaml", 0, ARG_FLAG, NULL,
     "print YAML for \"schedule apply\" instead of importing; needs no cluster", NULL, NULL,
     AT(yaml), 0, 0},
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_schedule_import = {
    .name = "import",
    .summary = "import crontab entries as schedules",
    .positional = "FILE...",
    .details =
        "Prints a plan and then applies it. Importing a file again updates, adds and deletes\n"
        "the schedules of that file, and no others. FILE may be a directory, or - for\n"
        "standard input. A comment `# chronos: NAME` above an entry names its schedule.\n\n"
        "Imported schedules behave like cron: runs may overlap, missed ticks are skipped, and\n"
        "each run has one attempt, has no time limit and starts in the home directory.",
    .examples =
        "  chronos schedule import /etc/crontab /etc/cron.d --dry-run\n"
        "  chronos schedule import /etc/crontab /etc/cron.d --paused\n"
        "  crontab -l | chronos schedule import -",
    ARG_OPTIONS(import_options, struct import_values),
    .rest_min = 1,
    .rest_max = PATHS_MAX,
    .run = run_import,
};
