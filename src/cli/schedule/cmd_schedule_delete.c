/* `chronos schedule delete`: deletes schedules by name or by label. */
#include "cli/schedule/cli_schedule.h"

#include "cli/call/field_options.h"
#include "cli/apply/owner_edits.h"
#include "cli/must.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#define NAMES_MAX 10000

struct delete_values {
    struct cli_common common;
    struct arg_list labels;
    uint64_t version;
    bool cancel, yes;
};

/* A schedule that has the labels. It is deleted only if it is unchanged since it was listed. */
struct match {
    struct match *next;
    const char *name;
    Chronos__V1__Schedule owned; /* its spec is NULL unless its owner would recreate it */
    uint64_t version;
};

struct matches {
    struct arena arena;
    struct match *first, **end;
    size_t count;
};

static void report_deleted(const struct delete_values *v, const char *name,
                           const Chronos__V1__Schedule *s) {
    const char *reason = s && !schedule_hides_own_pause(s) ? s->pause_reason : "";

    if (s && s->spec)
        owner_warn_of_deletion(s);
    if (s && schedule_has_own_pause(s))
        text_warn("%s was paused%s%s; a new schedule of this name will not be", name,
                  reason[0] ? ": " : "", reason);
    if (s && s->postponed_tick_ms != 0)
        text_warn("%s: its postponed run of %s was dropped", name,
                  schedule_print_instant(s->postponed_tick_ms, (char[SCHEDULE_INSTANT_BYTES]){0}));
    if (v->common.output == CLI_TABLE)
        printf("%s deleted\n", name);
    else
        cli_print_object(AS_STRING("deleted", name));
}

static int delete_one(struct client *c, const struct delete_values *v, const char *name,
                      uint64_t version) {
    _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *before = NULL;
    struct client_error e;
    const int r = schedule_try_get(c, name, &before, &e);

    /* The read serves only the warning, but an unreachable cluster is not waited for twice. */
    if (r == RPC_UNAVAILABLE || r == RPC_DEADLINE_EXCEEDED ||
        schedule_try_delete(c, name, version, v->cancel, &e) != 0)
        return cli_fail(name, &e);
    report_deleted(v, name, r == 0 ? before->schedule : NULL);
    return 0;
}

static int add_match(void *arg, const Chronos__V1__Schedule *s) {
    struct matches *all = arg;
    struct match *m = arena_alloc(&all->arena, sizeof(*m));
    const char *name = arena_strdup(&all->arena, s->spec->name);

    if (!m || !name)
        return cli_fail_errno(-ENOMEM);
    *m = (struct match){.name = name, .version = s->version};
    m->owned.paused = s->paused;
    m->owned.pause_scope = s->pause_scope;
    m->owned.pause_reason = must_have(arena_strdup(&all->arena, s->pause_reason));
    m->owned.postponed_tick_ms = s->postponed_tick_ms;
    if (source_owner_text(s->owner, &(struct errtext){0})) {
        m->owned.spec = schedule_spec_copy(s->spec, &all->arena);
        m->owned.owner = must_have(arena_memdup(&all->arena, s->owner, sizeof(*s->owner)));
        m->owned.owner->name = must_have(arena_strdup(&all->arena, s->owner->name));
    }
    *all->end = m;
    all->end = &m->next;
    all->count++;
    return 0;
}

/* Lists the matches and asks whether to delete them. Returns 0 or the exit code. */
static int confirm(const struct matches *all) {
    char line[8];

    fprintf(stderr, "These labels select %zu schedule%s:\n", all->count,
            all->count == 1 ? "" : "s");
    for (const struct match *m = all->first; m; m = m->next)
        fprintf(stderr, "  %s\n", m->name);
    if (!isatty(STDIN_FILENO))
        return cli_error("nothing was deleted; add --yes to confirm");
    fputs("Type yes to delete: ", stderr);
    if (fgets(line, sizeof(line), stdin) && strcmp(line, "yes\n") == 0)
        return 0;
    return cli_error("nothing was deleted");
}

/* Deletes the matches. An upstream schedule can be deleted only after its dependents, so the
 * rejected ones are tried again until a round deletes nothing. Returns 0 or the exit code. */
static int delete_matches(struct client *c, const struct delete_values *v, struct matches *all) {
    int worst = EXIT_CODE_OK;
    size_t before;

    do {
        before = all->count;
        for (struct match **at = &all->first; *at;) {
            struct client_error e;
            int r = schedule_try_delete(c, (*at)->name, (*at)->version, v->cancel, &e);

            if (r == RPC_FAILED_PRECONDITION) {
                at = &(*at)->next;
                continue;
            }
            if (r != 0)
                return cli_fail((*at)->name, &e);
            report_deleted(v, (*at)->name, &(*at)->owned);
            *at = (*at)->next;
            all->count--;
        }
    } while (all->count < before);
    for (const struct match *m = all->first; m && worst != EXIT_CODE_UNAVAILABLE; m = m->next) {
        int r = delete_one(c, v, m->name, m->version);

        worst = cli_combine(worst, r);
    }
    return worst;
}

static int delete_by_label(struct client *c, const struct delete_values *v) {
    const struct schedule_filter f = {.labels = &v->labels};
    struct matches all = {.end = &all.first};
    int r;

    arena_init(&all.arena, SCHEDULE_ARENA_BYTES);
    r = schedule_each(c, &f, add_match, &all);
    if (r == 0 && all.count == 0) {
        cli_error("no schedule has these labels");
        r = EXIT_CODE_NOT_FOUND;
    }
    if (r == 0 && !v->yes)
        r = confirm(&all);
    if (r == 0)
        r = delete_matches(c, v, &all);
    arena_done(&all.arena);
    return r;
}

static int run_delete(void *values, char **rest, size_t rest_count) {
    const struct delete_values *v = values;
    _cleanup_(client_freep) struct client *c = NULL;
    int worst;

    if ((rest_count > 0) == (v->labels.count > 0))
        return cli_usage("specify either NAME... or --label");
    if (v->version > 0 && rest_count != 1)
        return cli_usage("--version can be used with only one schedule");
    worst = field_options_check_labels(&v->labels);
    if (worst == 0)
        worst = cli_connect(&v->common, &c);
    if (worst != 0)
        return worst;
    if (rest_count == 0)
        return delete_by_label(c, v);
    for (size_t i = 0; i < rest_count && worst != EXIT_CODE_UNAVAILABLE; i++) {
        int r = delete_one(c, v, rest[i], v->version);

        worst = cli_combine(worst, r);
    }
    return worst;
}

#define AT(field) offsetof(struct delete_values, field)

static const struct arg_option delete_options[] = {
    LIST_OPTION("label", 'l', "KEY=VALUE", AT(labels), "select all schedules with this label"),
    FLAG_OPTION("yes", 0, AT(yes), "with --label, do not ask for confirmation"),
    {"version", 0, ARG_UINT, "N", "delete the schedule only if it has this version", NULL, NULL,
     AT(version), 1, 0},
    FLAG_OPTION("cancel-open-runs", 0, AT(cancel), "also cancel its unfinished runs"),
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_schedule_delete = {
    .name = "delete",
    .summary = "delete schedules",
    .positional = "[NAME...]",
    .details =
        "For 30 days, \"chronos schedule restore\" undoes a deletion. A new schedule of the same\n"
        "name starts afresh. Undecided approval steps are cancelled.\n"
        "Unfinished runs continue unless you specify --cancel-open-runs. With --label, the\n"
        "command lists the schedules that have all the labels and asks for confirmation.",
    .examples =
        "  chronos schedule delete report --cancel-open-runs\n"
        "  chronos schedule delete --label team=billing\n"
        "  chronos schedule delete report backup",
    ARG_OPTIONS(delete_options, struct delete_values),
    .rest_max = NAMES_MAX,
    .run = run_delete,
};
