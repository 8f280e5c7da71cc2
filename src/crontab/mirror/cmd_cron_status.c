/* `chronos cron status`: compares this host's crontabs with the cluster. */
#include "crontab/mirror/cmd_cron_status.h"

#include "crontab/host/cron_daemon.h"
#include "cli/must.h"
#include "platform/os/files.h"

#include <fcntl.h>
#include <string.h>
#include <unistd.h>

int cron_begin(struct mirror *x, const char *dir, bool locks, bool reads, struct errtext *reterr) {
    mirror_done(x);
    return mirror_init(x, dir, reterr) || (locks && mirror_lock(x, reterr)) ||
           (reads && mirror_read(x, reterr));
}

int cron_run(struct cron_values *v, int (*command)(struct mirror *x, const struct cron_values *v)) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = SCHEDULE_ARENA_BYTES};
    _cleanup_(mirror_done) struct mirror x = {0};
    int r;

    if (geteuid() != 0)
        return cli_usage("cron: only root can read all crontabs; use sudo");
    r = mirror_find_directory(&v->data_dir, &arena);
    return r != 0 ? r : command(&x, v);
}

bool cron_worker_is_running(const char *dir) {
    char path[PATH_MAX];
    _cleanup_(files_close) int fd =
        open(worker_dir_cron_path(dir, "claim", path), O_RDONLY | O_CLOEXEC);
    struct flock lock = {.l_type = F_RDLCK};

    return fd >= 0 && fcntl(fd, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
}

static void print_problems(const struct mirror *x, FILE *out) {
    _cleanup_(freep) char *text =
        x->problems.len > 0 ? must_have(strndup((char *) x->problems.data, x->problems.len)) : NULL;
    _cleanup_(freep) char *escaped = text ? text_lines(text) : NULL;

    if (escaped)
        fprintf(out, "\nProblems:\n%s", escaped);
}

/* ---- the comparison -------------------------------------------------------------------------- */

struct row {
    const char *place, *name, *state;
    const char *needs_cluster; /* why the host cannot start it alone, or NULL */
    bool is_not_reported;
    enum host_permit permit;
};

/* Returns the entries and the schedules without an entry, followed by a zeroed row. */
static struct row *rows_of(struct mirror *x, bool is_plan) {
    static const char *const states[2][4] = {{"mirrored", "missing", "out of date", "not mirrored"},
                                             {"unchanged", "new", "changed", "taken over"}};
    const struct schedule_list others = import_deletions(&x->m);
    struct row *rows = must_have(
                   arena_zalloc(&x->m.arena, (x->m.count + others.count + 1) * sizeof(*rows))),
               *row = rows;

    for (const struct import_entry *e = x->m.entries; e < x->m.entries + x->m.count; e++) {
        const enum mirror_action action = mirror_action_of(e);

        *row++ = (struct row){
            .place = e->place,
            .name = e->spec->name,
            .state = action == MIRROR_KEEP && match_is_paused(&x->m, e->stored) ? "paused"
                     : is_plan && e->stored && match_is_held(&x->m, e->stored)
                         ? "changed; stays paused"
                         : states[is_plan][action],
            .needs_cluster = is_plan ? NULL : mirror_needs_cluster(x, e),
            .permit = is_plan ? HOST_PERMITTED : mirror_permit(x, e),
            .is_not_reported = !is_plan && e->stored &&
                               bytesmap_get(&x->not_reported, slice_of_text(e->stored->name))};
    }
    for (size_t i = 0; i < others.count; i++) {
        const Chronos__V1__ScheduleSpec *s = others.items[i];

        *row++ = (struct row){.place = schedule_spec_label(s, CRONTAB_FILE_LABEL),
                              .name = s->name,
                              .state = !cron_entry_is_mirrored(s)
                                           ? "no entry; stays an ordinary schedule"
                                       : match_is_foreign(&x->m, s)
                                           ? "from an earlier installation; kept, but does not run"
                                       : cron_entry_is_retired(s) || is_plan ? "removed"
                                                                             : "out of date"};
    }
    return rows;
}

static void print_rows(const struct row *rows) {
    static const struct table_column columns[] = {
        {.title = "ENTRY"}, {.title = "SCHEDULE"}, {.title = "STATE"}};
    struct table t = TABLE_OF(columns, /* spare= */ NULL);

    for (const struct row *row = rows; row->name; row++) {
        const bool is_stopped = row->permit != HOST_PERMITTED && strcmp(row->state, "paused") != 0;

        table_add(&t, NULL, "%s", row->place);
        table_add(&t, NULL, "%s", row->name);
        table_add(&t, NULL, "%s%s%s%s%s%s", row->state,
                  is_stopped ? "; does not start, because " : "",
                  is_stopped ? host_permit_because(row->permit) : "",
                  row->is_not_reported ? "; not reported" : "",
                  row->needs_cluster ? "; needs the cluster because of " : "",
                  row->needs_cluster ? row->needs_cluster : "");
    }
    if (rows->name)
        table_print(&t, stdout);
    table_done(&t);
}

static void print_json(struct mirror *x, const char *mode, const struct row *rows,
                       struct json_member more) {
    _cleanup_(buf_done) struct buf entries = {0};
    _cleanup_(buf_done) struct buf problems = {0};
    char *rest = must_have(arena_printf(&x->m.arena, "%.*s", (int) x->problems.len,
                                        x->problems.len ? (char *) x->problems.data : ""));

    for (const struct row *row = rows; row && row->name; row++)
        cli_json_add(&entries, AS_STRING("entry", row->place), AS_STRING("schedule", row->name),
                     AS_STRING("state", row->state),
                     AS_STRING("needs_cluster", row->needs_cluster ? row->needs_cluster : ""),
                     AS_STRING("stopped_because", host_permit_because(row->permit)),
                     AS_BOOL("not_reported", row->is_not_reported));
    while (rest && rest[0]) {
        _cleanup_(freep) char *line = text_line(strsep(&rest, "\n"));

        cli_json_put(&problems, AS_STRING(NULL, line));
    }
    cli_print_object(AS_STRING("mode", mode), AS_STRING("worker", x->worker.id),
                     AS_BOOL("cron_runs", cron_daemon_runs()), AS_LIST("entries", &entries),
                     AS_LIST("problems", &problems), more);
}

void cron_print_plan(struct mirror *x, uint32_t output, bool changes) {
    if (output == CLI_JSON)
        print_json(x, "mirror", rows_of(x, /* is_plan= */ true), AS_BOOL("changed", changes));
    else
        print_rows(rows_of(x, /* is_plan= */ true));
    print_problems(x, cli_prose(output));
}

bool cron_differs(struct mirror *x) {
    for (size_t i = 0; i < x->m.count; i++)
        if (mirror_action_of(&x->m.entries[i]) != MIRROR_KEEP)
            return true;
    return mirror_removed(x).count > 0;
}

/* A trigger is advised only if the boot has no job, because that job could start first. */
static const char *why_deferred(struct mirror *x, const struct import_entry *e, bool fetched) {
    const char *job = bytesmap_get(&x->open_jobs, slice_of_text(e->stored->name));

    if (mirror_permit(x, e) != HOST_PERMITTED)
        return host_permit_because(mirror_permit(x, e));
    if (job)
        return must_have(arena_printf(&x->m.arena, "its job waits; see \"chronos why %s\"", job));
    return fetched
               ? "the cluster has no job for it; start it with \"chronos schedule trigger NAME\""
               : "it needs the cluster";
}

/* Adds the problems that keep a mirrored host's entries from running or from being recorded. */
static void review(struct mirror *x, bool fetched) {
    struct errtext why;
    int64_t now_ms;

    if (worker_dir_is_held())
        must_print(&x->problems, "all entries are held; run \"chronos cron release\"\n");
    for (const struct import_entry *e = x->m.entries; e < x->m.entries + x->m.count; e++)
        if (e->stored && !match_is_paused(&x->m, e->stored) &&
            (mirror_is_listed(x, e, BOOT_AWAITED) ||
             (mirror_is_listed(x, e, BOOT_OWED) && mirror_permit(x, e) != HOST_PERMITTED)))
            must_print(&x->problems, "%s: the @reboot entry %s waits to start, because %s\n",
                       e->place, e->stored->name, why_deferred(x, e, fetched));
    if (fetched && mirror_check(x, &now_ms, &why) != 0)
        must_print(&x->problems, "%s\n", why.s);
    if (fetched && x->not_run)
        must_print(&x->problems, "%s\n", x->not_run);
    if (fetched && x->not_reported.count > 0)
        must_print(&x->problems,
                   "the cluster has no report of due entries; run \"chronos check\", see the "
                   "worker's log, and check this host's clock\n");
}

/* Without the cluster, the worker follows its last copy of the schedules. */
static void print_offline(struct mirror *x) {
    size_t local = 0;

    for (const struct import_entry *e = x->m.entries; e < x->m.entries + x->m.count; e++)
        local += !mirror_needs_cluster(x, e);
    printf(
        "While its worker runs, this host starts %zu of its %zu entries without the cluster,\n"
        "unless they are paused, and reports them later.\n",
        local, x->m.count);
}

static int status(struct mirror *x, const struct cron_values *v) {
    static const char *const names[] = {"off", "mirror", "migrated", "off"};
    const enum cron_mode mode = worker_dir_cron_mode(v->data_dir);
    const bool is_in_use = mode == CRON_MODE_MIRROR || mode == CRON_MODE_WATCH,
               cron_runs = cron_daemon_runs();
    const struct row *rows = NULL;
    struct errtext why;
    bool fetched, is_stopped;

    if (cron_begin(x, v->data_dir, /* locks= */ is_in_use, /* reads= */ is_in_use, &why))
        return cli_error("cron status: %s", why.s);
    x->ignores_rename = true; /* the worker updates the label within a minute */
    /* In any mode, an import or a restore can create a schedule for an entry that cron runs. */
    fetched = (is_in_use || mirror_read(x, &why) == 0) && mirror_fetch(x, &why) == 0;
    if (mode != CRON_MODE_MIRROR)
        x->problems.len = 0; /* invalid lines concern only cron */
    if (!fetched && is_in_use)
        must_print(&x->problems, "the crontabs cannot be compared with the cluster: %s\n", why.s);
    else if (!fetched)
        fprintf(stderr, "The crontabs cannot be compared with the cluster: %s\n", why.s);
    /* A connected worker may not have noticed a recent handover yet. */
    is_stopped =
        mode == CRON_MODE_MIRROR && !cron_runs && !fetched && !cron_worker_is_running(v->data_dir);
    if (is_stopped)
        must_print(&x->problems,
                   "cron and the worker are stopped, so no entry runs; run \"systemctl enable "
                   "--now chronos-worker\" or \"chronos cron disable\"\n");
    if (mode != CRON_MODE_MIRROR && fetched)
        mirror_find_disagreements(x, /* is_switch= */ false);
    if ((mode == CRON_MODE_OFF || mode == CRON_MODE_WATCH) && fetched)
        (void) mirror_find_stray(x);
    if (mode == CRON_MODE_MIRROR && !fetched) {
        mirror_load(x);
        mirror_pair(x);
    }
    if (mode == CRON_MODE_MIRROR)
        review(x, fetched);
    if (mode != CRON_MODE_MIRROR && !cron_runs)
        must_print(
            &x->problems,
            "cron is not running; run \"chronos cron enable\" or \"chronos cron disable\"\n");
    if (mode == CRON_MODE_MIRROR && fetched)
        rows = rows_of(x, /* is_plan= */ false);
    if (mode == CRON_MODE_MIRROR && !cron_daemon_review(&x->problems) && fetched && cron_differs(x))
        must_print(&x->problems,
                   "the schedules differ from the crontabs; if that lasts, see the worker's log\n");
    if (v->output == CLI_JSON) {
        print_json(x, names[mode], rows, (struct json_member){0});
        return x->problems.len > 0;
    }
    if (mode == CRON_MODE_MIRROR && !cron_runs && !is_stopped)
        printf("Chronos runs the crontabs of this host, on worker %s.\n\n", x->worker.id);
    else
        printf("%s runs the crontabs of this host%s.\n", cron_runs ? "Cron" : "Nothing",
               mode == CRON_MODE_WATCH ? ", and Chronos runs the entries that were migrated" : "");
    if (rows)
        print_rows(rows);
    else if (mode == CRON_MODE_MIRROR && !cron_runs)
        print_offline(x);
    print_problems(x, stdout);
    return x->problems.len > 0 ? EXIT_CODE_FAILED : EXIT_CODE_OK;
}

static int run_status(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    return cron_run(values, status);
}

#define AT(field) offsetof(struct cron_values, field)

static const struct arg_option status_options[] = {MIRROR_DATA_DIR_OPTION(AT(data_dir)),
                                                   CLI_OUTPUT_OPTION_AT(AT(output))};

const struct arg_command cmd_cron_status = {
    .name = "status",
    .summary = "compare this host's crontabs with the cluster",
    .details = "The exit code is 1 if there is a problem, such as an invalid line or a hold.",
    .examples = "  sudo chronos cron status",
    ARG_OPTIONS(status_options, struct cron_values),
    .run = run_status,
};
