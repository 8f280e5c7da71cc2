/* `chronos schedule revisions`, `diff` and `rollback`: the earlier definitions of a schedule.
 *
 * A rollback is an ordinary update, so the node checks the old definition like a new one. */
#include "cli/schedule/cli_schedule.h"

#include "cli/must.h"
#include "cli/apply/owner_edits.h"
#include "core/fsm/fsm.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#define KEYS_BYTES_MAX ((size_t) 64 * 1024)

struct history {
    struct client *client;
    struct arena arena;
    const char *name;
    Chronos__V1__Revision items[FSM_REVISIONS_MAX]; /* newest first, with consecutive numbers */
    size_t count;
};

static void history_done(struct history *h) {
    client_free(h->client);
    arena_done(&h->arena);
}

/* Connects and reads the revisions of @name. Like all functions below, returns 0, or the exit code
 * after printing the error. */
static int history_read(struct history *h, const struct cli_common *common, const char *name) {
    Chronos__V1__ListRevisionsRequest req = CHRONOS__V1__LIST_REVISIONS_REQUEST__INIT;
    int r = cli_connect(common, &h->client);

    arena_init(&h->arena, SCHEDULE_ARENA_BYTES);
    h->name = req.name = (char *) (uintptr_t) name;
    while (r == 0) {
        _cleanup_(cli_reply_freep) Chronos__V1__ListRevisionsResponse *res = NULL;
        struct client_error e;

        if (cli_try(h->client, &req.base, &res, &e) != 0)
            return cli_fail(name, &e);
        for (size_t i = 0; i < res->n_revisions && h->count < FSM_REVISIONS_MAX; i++) {
            Chronos__V1__Revision *x = &h->items[h->count++];

            *x = *res->revisions[i];
            x->base.n_unknown_fields = 0;
            x->created_by = must_have(arena_strdup(&h->arena, x->created_by));
            x->spec = x->spec ? schedule_spec_copy(x->spec, &h->arena) : NULL;
        }
        req.before = res->next_before;
        if (req.before == 0 || res->n_revisions == 0 || h->count == FSM_REVISIONS_MAX)
            return h->count > 0 ? 0 : cli_error("%s: the response contains no revision", name);
    }
    return r;
}

/* Finds the revision whose number is @text. If @text is NULL, finds the one that is @age older than
 * the current one. */
static int history_find(const struct history *h, const char *text, uint64_t age,
                        const Chronos__V1__Revision **ret) {
    const uint64_t newest = h->items[0].revision,
                   number = text ? strtoull(text, NULL, 10) : newest - age;

    if (text && text[strspn(text, "0123456789")] != '\0')
        return cli_usage(
            "%.64s: expected the number of a revision, as listed by \"chronos schedule "
            "revisions %s\"",
            text, h->name);
    if (number > newest || newest - number >= h->count) {
        (void) cli_error("%s has no revision %" PRIu64 "; the oldest is %" PRIu64
                         " and the current one is %" PRIu64,
                         h->name, number, h->items[h->count - 1].revision, newest);
        return EXIT_CODE_NOT_FOUND;
    }
    *ret = &h->items[newest - number];
    return (*ret)->spec ? 0
                        : cli_error("%s: revision %" PRIu64
                                    " has a name or queue outside the scope "
                                    "of this token; use a token that covers it",
                                    h->name, number);
}

int schedule_read_revision(const struct cli_common *common, const char *name, const char *number,
                           struct arena *arena, Chronos__V1__ScheduleSpec **ret) {
    _cleanup_(history_done) struct history h = {0};
    const Chronos__V1__Revision *found = NULL;
    int r = history_read(&h, common, name);

    if (r == 0)
        r = history_find(&h, number, 0, &found);
    if (r == 0 && found)
        *ret = schedule_spec_copy(found->spec, arena);
    return r;
}

/* ---- revisions ------------------------------------------------------------------------------- */

/* Adds the keys in which item @i differs from its predecessor. */
static void add_changes(struct table *t, struct history *h, size_t i) {
    const Chronos__V1__Revision *x = &h->items[i];
    _cleanup_(buf_done) struct buf keys = {.max = KEYS_BYTES_MAX};

    if (!x->spec)
        must_print(&keys, "(outside the token's scope)");
    else if (i + 1 == h->count || !x[1].spec)
        must_print(&keys, "-");
    else
        schedule_spec_differences(x[1].spec, x->spec, &h->arena, &keys);
    if (keys.len == 0)
        must_print(&keys, "(notation or hidden values)");
    table_add(t, NULL, "%.*s", (int) keys.len, (const char *) keys.data);
}

static int run_revisions(void *values, char **rest, _unused_ size_t rest_count) {
    static const struct table_column columns[] = {{"REVISION", TABLE_RIGHT, false},
                                                  {"CREATED", TABLE_LEFT, false},
                                                  {"BY", TABLE_LEFT, true},
                                                  {"CHANGES", TABLE_LEFT, true}};
    const struct cli_common *common = values;
    _cleanup_(history_done) struct history h = {0};
    _cleanup_(table_done) struct table t = TABLE_OF(columns, /* spare= */ NULL);
    _cleanup_(buf_done) struct buf json = {0};
    char when[32];
    int r = history_read(&h, common, rest[0]);

    if (r != 0)
        return r;
    if (common->output == CLI_JSON) {
        for (size_t i = 0; i < h.count; i++)
            cli_json_put(&json, AS_MESSAGE(NULL, &h.items[i].base));
        cli_print_object(AS_LIST("revisions", &json));
        return 0;
    }
    for (size_t i = 0; i < h.count; i++) {
        table_add(&t, NULL, "%" PRIu64, h.items[i].revision);
        table_add(&t, NULL, "%s", text_time(h.items[i].created_at_ms, when));
        table_add(&t, NULL, "%s", h.items[i].created_by[0] ? h.items[i].created_by : "-");
        add_changes(&t, &h, i);
    }
    table_print(&t, stdout);
    return 0;
}

const struct arg_command cmd_schedule_revisions = {
    .name = "revisions",
    .summary = "list the last 10 definitions of a schedule, with author and time",
    .positional = "NAME",
    .examples =
        "  chronos schedule revisions report\n"
        "  chronos schedule diff report 3 5\n"
        "  chronos schedule rollback report 3",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_revisions,
};

/* ---- diff ------------------------------------------------------------------------------------ */

static int run_diff(void *values, char **rest, size_t rest_count) {
    const struct cli_common *common = values;
    _cleanup_(history_done) struct history h = {0};
    _cleanup_(buf_done) struct buf json = {0};
    const Chronos__V1__Revision *from = NULL, *to = NULL;
    const struct schedule_change *changes;
    int r = history_read(&h, common, rest[0]);

    if (r == 0)
        r = history_find(&h, rest_count > 1 ? rest[1] : NULL, h.count > 1, &from);
    if (r == 0)
        r = history_find(&h, rest_count > 2 ? rest[2] : NULL, 0, &to);
    if (r != 0 || !from || !to)
        return r;
    changes = schedule_spec_changes(from->spec, to->spec, &h.arena);
    if (common->output == CLI_JSON) {
        schedule_changes_as_json(changes, &json);
        cli_print_object(AS_NUMBER("from", (int64_t) from->revision),
                         AS_NUMBER("to", (int64_t) to->revision), AS_LIST("values", &json));
        return 0;
    }
    printf("%s: revision %" PRIu64 " -> %" PRIu64 "%s\n", h.name, from->revision, to->revision,
           changes ? "" : ": no visible differences");
    schedule_print_changes(changes);
    return 0;
}

const struct arg_command cmd_schedule_diff = {
    .name = "diff",
    .summary = "show the differences between two revisions of a schedule",
    .positional = "NAME [FROM] [TO]",
    .details = "By default, FROM is the previous revision and TO is the current one.",
    .examples =
        "  chronos schedule diff report\n  chronos schedule diff report 3 5\n"
        "  chronos schedule diff report 3",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_diff,
};

/* ---- rollback -------------------------------------------------------------------------------- */

static int run_rollback(void *values, char **rest, _unused_ size_t rest_count) {
    const struct cli_common *common = values;
    _cleanup_(history_done) struct history h = {0};
    _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *before = NULL, *after = NULL;
    const Chronos__V1__Revision *old = NULL;
    char next[SCHEDULE_AFTER_BYTES];
    struct client_error e;
    int r = history_read(&h, common, rest[0]);

    if (r == 0)
        r = history_find(&h, rest[1], 0, &old);
    if (r != 0 || !old)
        return r;
    if (schedule_try_get(h.client, h.name, &before, &e) != 0)
        return cli_fail_in_file(h.name, &e);
    old->spec->name = rest[0];
    owner_keep_marks(old->spec, before->schedule->spec, &h.arena);
    if (schedule_try_update(h.client, old->spec, before->schedule->version, &after, &e) != 0)
        return cli_fail_in_file(h.name, &e);
    if (after->schedule->revision != before->schedule->revision)
        owner_warn_of_edit(before->schedule);
    schedule_warn_of_dropped_run(old->spec, before->schedule->postponed_tick_ms);
    if (common->output == CLI_JSON)
        return cli_print_message(&after->schedule->base);
    printf("%s has the definition of revision %" PRIu64 " as revision %" PRIu64 "; next run %s\n",
           h.name, old->revision, after->schedule->revision,
           schedule_next_text(after->schedule, next, sizeof(next)));
    schedule_print_changes(
        schedule_spec_changes(before->schedule->spec, after->schedule->spec, &h.arena));
    return 0;
}

const struct arg_command cmd_schedule_rollback = {
    .name = "rollback",
    .summary = "restore an earlier definition of a schedule",
    .positional = "NAME REVISION",
    .details =
        "The restored definition becomes a new revision. The schedule keeps its current name,\n"
        "source and pause. Runs that have already been created are not changed.",
    .examples = "  chronos schedule rollback report 3",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_rollback,
};
