/* The writer of crontab/syntax/crontab.h. */
#include "crontab/syntax/crontab.h"

#include "base/map.h"
#include "base/words.h"
#include "cli/must.h"
#include "lib/cron/cron.h"
#include "lib/job/cron_command.h"
#include "lib/job/cron_rules.h"
#include "lib/job/job_path.h"
#include "lib/job/job_payload.h"

#include <stdlib.h>
#include <string.h>

#define VARIABLES_MAX 256
#define SCRATCH_BYTES_MAX (16 * CRONTAB_BYTES_MAX)
#define COMMAND_BYTES_MAX 998 /* of Debian's cron: MAX_COMMAND with its end */

#define NO_AND "cron does not support day_match: and"

/* What the assignments written so far say. */
struct writer {
    struct buf *out;
    struct arena *arena;
    bool user_column;
    const char *default_user;               /* NULL = none */
    const char *time_zone, *shell, *mailto; /* NULL = not said yet */
    const char *names[VARIABLES_MAX];
    const char *values[VARIABLES_MAX];
    size_t variables_count;
};

/* A command as cron has it. */
struct command {
    const char *shell, *text;
    const char *input; /* NULL = none */
};

/* A schedule as an entry. */
struct entry {
    const Chronos__V1__ScheduleSpec *spec;
    struct command command;
    Chronos__V1__JobSpec__EnvEntry **env; /* the job's variables, and PATH if cron's differs */
    size_t env_count;
    /* For each variable: true if an assignment sets it, and false if the command does. */
    bool *assigned;
    const char *why_not; /* the reason why it is left out, or NULL */
    bool paused;
};

/* ---- what cannot be said ----------------------------------------------------------------------
 */

static const char *why_not(const Chronos__V1__ScheduleSpec *s) {
    if (s->n_steps > 0)
        return "it is a workflow, and a crontab entry can run only one command";
    if (s->n_params > 0)
        return "it declares parameters";
    if (s->n_after > 0)
        return "it depends on other schedules";
    if (s->n_exclude > 0)
        return "it has exclusions";
    if (s->n_skip_days > 0)
        return "it skips the days of a calendar";
    if (s->start_ms != 0 || (s->end_ms != 0 && !cron_entry_is_mirrored(s)))
        return "it has a start or end time";
    if (s->max_runs != 0)
        return "it has max_runs";
    if (s->job &&
        (s->job->env_file[0] || s->job->memory_bytes || s->job->cpu_milli || s->job->tasks))
        return "its job has an env_file or resource limits";
    if (s->job && s->job->container)
        return "its job runs in a container";
    if (s->spread_ms != 0 || s->jitter_ms != 0)
        return "it has spread or jitter";
    if (s->dst != CHRONOS__V1__DST_POLICY__DST_POLICY_ONCE)
        return "cron supports only dst: once";
    if (s->day_match != CHRONOS__V1__DAY_MATCH__DAY_MATCH_OR && !cron_entry_sets_day_match(s))
        return NO_AND;
    if (s->job && s->job->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK)
        return "it runs a task, and cron can run only commands";
    if (!s->job || (s->job->payload_case != CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL &&
                    s->job->payload_case != CHRONOS__V1__JOB_SPEC__PAYLOAD_COMMAND))
        return "it has no command";
    return NULL;
}

/* As every cron reads it, or a reason why that cannot be. A step begins behind a range or a star.
 */
static const char *make_plain(struct cron_item *item, size_t field) {
    static const uint16_t high[CRON_FIELDS] = {59, 59, 23, 31, 12, 6, CRON_YEAR_MAX};

    if (item->hashed)
        return "an expression has H";
    if (item->place != CRON_PLACE_NONE)
        return "an expression has L, W or #";
    if (item->step > 0 && !item->star && !item->range) {
        item->range = true;
        item->hi = high[field];
    }
    return NULL;
}

/* If @item is only the value @lowest, makes it a star with the step @count, and returns true. */
static bool make_star(struct cron_item *item, uint16_t lowest, uint16_t count) {
    if (item->star || item->lo != lowest || item->hi != lowest)
        return item->star;
    *item = (struct cron_item){.star = true, .step = count};
    return true;
}

/* Writes expression @n of @s as five fields. Returns NULL, or the reason why that is impossible. */
static const char *five_fields(const Chronos__V1__ScheduleSpec *s, size_t n,
                               char out[CRON_TEXT_BYTES_MAX]) {
    const char *text = s->cron[n];
    struct cron c;

    if (cron_parse(text, "", /* and_days= */ false, &c, NULL) != 0)
        return "an expression is invalid";
    if (c.times.kind != CRON_CALENDAR && !c.at_boot)
        return "an expression is not a five-field cron expression";
    if (c.fields != 5 && !c.at_boot)
        return "an expression has seconds or years";
    for (size_t f = CRON_MINUTE; f <= CRON_WEEKDAY && !c.at_boot; f++) {
        for (size_t i = 0; i < c.items_count[f]; i++) {
            const char *why = make_plain(&c.items[f][i], f);

            if (why)
                return why;
        }
    }
    if (s->day_match == CHRONOS__V1__DAY_MATCH__DAY_MATCH_AND &&
        (strlen(text) + strlen("*/3") >= CRON_TEXT_BYTES_MAX ||
         !(make_star(c.items[CRON_DAY], 1, 31) || make_star(c.items[CRON_WEEKDAY], 0, 7))))
        return NO_AND;
    cron_print(&c, out);
    return NULL;
}

/* ---- the command ------------------------------------------------------------------------------
 */

/* A word as sh reads it back. */
static void append_word(struct buf *out, const char *word) {
    static const char plain[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_@+=:,./-";

    if (word[0] && strspn(word, plain) == strlen(word)) {
        must_print(out, "%s", word);
        return;
    }
    must_print(out, "'");
    for (const char *p = word; *p; p++)
        must_print(out, *p == '\'' ? "'\\''" : "%c", *p);
    must_print(out, "'");
}

/* An escaped command stays packed, because a crontab that can be imported cannot have its parts. */
static struct command command_of(struct arena *arena, const Chronos__V1__JobSpec *j) {
    const Chronos__V1__Command *c = j->command;
    struct cron_command x;
    const int r = cron_command_unpack(j, arena, &x);
    _cleanup_(buf_done) struct buf line = {.max = (size_t) 8 * 1024 * 1024};

    must_do(MIN(r, 0));
    if (r == 0 && x.input) /* a crontab implies the final newline */
        *strrchr(x.input, '\n') = '\0';
    if (r == 0)
        return x.is_escaped ? (struct command){"/bin/sh", j->shell, NULL}
                            : (struct command){x.shell, x.text, x.input};
    if (j->payload_case != CHRONOS__V1__JOB_SPEC__PAYLOAD_COMMAND)
        return (struct command){.shell = "/bin/sh", .text = ""};
    for (size_t i = 0; i < c->n_argv; i++) {
        if (i > 0)
            must_print(&line, " ");
        append_word(&line, c->argv[i]);
    }
    must_do(buf_append(&line, "", 1));
    return (struct command){"/bin/sh", must_have(arena_memdup(arena, line.data, line.len)), NULL};
}

const char *crontab_command_text(const Chronos__V1__JobSpec *job, struct arena *arena) {
    return command_of(arena, job).text;
}

const char *crontab_input_text(const Chronos__V1__JobSpec *job, struct arena *arena) {
    const char *input = command_of(arena, job).input;

    return input ? input : "";
}

/* Escapes percent signs, and writes the newlines of the input as percent signs. In a command, it
 * also doubles a backslash that cron would combine with the next character. */
static void append_escaped(struct buf *out, const char *text, bool is_command) {
    for (const char *p = text; *p; p++) {
        const bool escapes = *p == '%' || (is_command && *p == '\\' && strchr("\\%", p[1]));

        must_print(out, "%s%c", escapes ? "\\" : "", *p == '\n' ? '%' : *p);
    }
}

/* ---- assignments ------------------------------------------------------------------------------
 */

/* The quote around a value; NULL = cron cannot read it. Quotes keep spaces at the ends and an empty
 * value. Cron has no escapes: a quoted value ends at the next quote of its kind. */
static const char *quote_for(const char *value) {
    size_t len = strlen(value);

    if (len > 0 && !strpbrk(value, " \t\"'"))
        return "";
    if (len == 0 || !strchr(value, '"'))
        return "\"";
    if (!strchr(value, '\''))
        return "'";
    return strchr(" \t\"'", value[0]) || strchr(" \t", value[len - 1]) ? NULL : "";
}

static void say(struct writer *w, const char *name, const char **said, const char *value) {
    const char *quote = quote_for(value);

    ASSERT(quote);
    if (!*said || strcmp(*said, value) != 0)
        must_print(w->out, "%s=%s%s%s\n", name, quote, value, quote);
    *said = value;
}

/* Returns the index of a variable, or variables_count if it has not been assigned yet. */
static size_t find_variable(const struct writer *w, const char *name) {
    size_t i = 0;

    while (i < w->variables_count && strcmp(w->names[i], name) != 0)
        i++;
    return i;
}

static void say_variable(struct writer *w, const char *name, const char *value) {
    size_t i = find_variable(w, name);

    ASSERT(i < VARIABLES_MAX);
    if (i == w->variables_count) {
        w->names[i] = name;
        w->values[i] = NULL;
        w->variables_count++;
    }
    say(w, name, &w->values[i], value);
}

static const char *user_of(const struct writer *w, const Chronos__V1__ScheduleSpec *s) {
    const char *user = s->job->user[0] ? s->job->user : schedule_spec_label(s, CRONTAB_USER_LABEL);

    return user[0] || !w->default_user ? user : w->default_user;
}

/* Returns true if the assignment of MAILTO or SHELL for @e also sets the variable @v. */
static bool is_setting(const struct entry *e, const Chronos__V1__JobSpec__EnvEntry *v) {
    const char *mailto = crontab_mailto(e->spec);

    return (strcmp(v->key, "MAILTO") == 0 && mailto && strcmp(v->value, mailto) == 0) ||
           (strcmp(v->key, "SHELL") == 0 && strcmp(v->value, e->command.shell) == 0);
}

/* Returns true if an assignment would only set the variable @v, and has no other meaning. */
static bool is_assignable(const Chronos__V1__JobSpec__EnvEntry *v) {
    static const char special[] = "CRON_TZ LOGNAME MAILTO SHELL";

    return !words_have(special, ' ', v->key, strlen(v->key)) && quote_for(v->value);
}

static void say_all(struct writer *w, const struct entry *e) {
    const Chronos__V1__ScheduleSpec *s = e->spec;
    const char *mailto = crontab_mailto(s);

    say(w, "CRON_TZ", &w->time_zone, s->time_zone[0] ? s->time_zone : "UTC");
    if (w->shell || strcmp(e->command.shell, "/bin/sh") != 0)
        say(w, "SHELL", &w->shell, e->command.shell);
    if (w->mailto || mailto)
        say(w, "MAILTO", &w->mailto, mailto ? mailto : user_of(w, s));
    for (size_t i = 0; i < e->env_count; i++)
        if (e->assigned[i])
            say_variable(w, e->env[i]->key, e->env[i]->value);
}

/* ---- entries ----------------------------------------------------------------------------------
 */

/* Appends the commands that set the directory, and the variables that no assignment sets. */
static void append_prefix(const struct entry *e, struct buf *out) {
    const char *dir = e->spec->job->working_dir;
    const char *start = "~"; /* where cron starts the command */

    for (size_t i = 0; i < e->env_count; i++)
        if (e->assigned[i] && strcmp(e->env[i]->key, "HOME") == 0)
            start = e->env[i]->value;
    if (dir[0] && strcmp(dir, start) != 0) {
        /* Within quotes a ~ would not stand for the home. */
        must_print(out, "cd %s", dir[0] == '~' ? "~" : "");
        if (dir[0] == '~' && dir[1] == '/')
            must_print(out, "/");
        if (strcmp(dir, "~") != 0)
            append_word(out, dir[0] == '~' ? dir + 2 : dir);
        /* With &&, the second command of "a; b" would run in the wrong directory. */
        must_print(out, " || exit 1; ");
    }
    for (size_t i = 0; i < e->env_count; i++) {
        if (e->assigned[i] || is_setting(e, e->env[i]))
            continue;
        must_print(out, "export %s=", e->env[i]->key);
        append_word(out, e->env[i]->value);
        must_print(out, "; ");
    }
}

/* Returns the text of @e after its times and its user. */
static const char *line_of(const struct entry *e, struct arena *arena) {
    _cleanup_(buf_done) struct buf command = {0}, line = {0};

    buf_init(&command, SCRATCH_BYTES_MAX);
    buf_init(&line, SCRATCH_BYTES_MAX);
    append_prefix(e, &command);
    must_do(buf_append(&command, e->command.text, strlen(e->command.text) + 1));
    append_escaped(&line, (const char *) command.data, /* is_command= */ true);
    if (e->command.input) {
        must_print(&line, "%%");
        append_escaped(&line, e->command.input, /* is_command= */ false);
    }
    must_do(buf_append(&line, "", 1));
    return must_have(arena_memdup(arena, line.data, line.len));
}

static void write_entry(struct writer *w, const struct entry *e, bool paused) {
    const Chronos__V1__ScheduleSpec *s = e->spec;
    const char *line = line_of(e, w->arena);

    must_print(w->out, "\n");
    say_all(w, e);
    must_print(w->out, "# chronos: %s\n", s->name);
    for (size_t i = 0; i < s->n_cron; i++) {
        char fields[CRON_TEXT_BYTES_MAX];

        if (five_fields(s, i, fields))
            continue; /* cannot happen: looked at before */
        must_print(w->out, "%s%s ", paused ? "# paused: " : "", fields);
        if (w->user_column)
            must_print(w->out, "%s ", user_of(w, s));
        must_print(w->out, "%s\n", line);
    }
}

/* A value of an assignment that a line cannot hold. */
static bool has_line_break(const Chronos__V1__JobSpec *j) {
    for (size_t i = 0; i < j->n_env; i++) {
        if (strpbrk(j->env[i]->value, "\n\r"))
            return true;
    }
    return strpbrk(j->working_dir, "\n\r");
}

static bool same_input(const struct command *a, const struct command *b) {
    size_t len;

    if (!a->input || !b->input)
        return a->input == b->input;
    /* The reader treats a final newline of the input as the end of its last line. */
    len = strlen(b->input);
    return strncmp(a->input, b->input, len) == 0 &&
           (a->input[len] == '\0' || strcmp(a->input + len, "\n") == 0);
}

/* Returns true if the reader accepts the entry @e and finds the same input in it. A crontab has no
 * general way to quote: for example, a command cannot start with "-". */
static bool reads_back(const struct writer *w, const struct entry *e) {
    const struct crontab_options o = {
        .name = "", .time_zone = "UTC", .prefix = "", .user_column = w->user_column};
    struct schedule_list read = {0};
    struct buf text, notes;
    _cleanup_(arena_done) struct arena arena = {.max_bytes = SCRATCH_BYTES_MAX};
    struct writer alone = {.out = &text,
                           .arena = &arena,
                           .user_column = w->user_column,
                           .default_user = w->default_user};
    bool same;

    buf_init(&text, SCRATCH_BYTES_MAX);
    buf_init(&notes, SCRATCH_BYTES_MAX);
    write_entry(&alone, e, /* paused= */ false);
    same = crontab_read((const char *) text.data, text.len, &o, &arena, &read, &notes, NULL) == 0 &&
           read.count == 1;
    if (same) {
        struct command again = command_of(&arena, read.items[0]->job);

        same = same_input(&e->command, &again);
    }
    buf_done(&notes);
    buf_done(&text);
    return same;
}

/* Returns true if the job of @s finds programs where cron does not. */
static bool needs_path(const Chronos__V1__ScheduleSpec *s) {
    return s->job && !s->job->like_cron && !schedule_spec_label(s, CRONTAB_FILE_LABEL)[0] &&
           !job_payload_env(s->job, "PATH", NULL);
}

/* Fills in @e from its spec. Returns the reason why it must be left out, or NULL. */
static const char *prepare(const struct writer *w, struct entry *e) {
    const Chronos__V1__ScheduleSpec *s = e->spec;
    const char *why = why_not(s);
    char fields[CRON_TEXT_BYTES_MAX];

    for (size_t i = 0; !why && i < s->n_cron; i++)
        why = five_fields(s, i, fields);
    if (why)
        return why;
    if (s->job->user[0] && !w->user_column)
        return "it specifies a user, which requires --user-column";
    if (w->user_column && !user_of(w, s)[0])
        return "it names no user; choose one with --default-user";
    e->command = command_of(w->arena, s->job);
    if (strpbrk(e->command.text, "\n\r") || has_line_break(s->job))
        return "its command or a variable has more than one line";
    if (!quote_for(s->time_zone) || !quote_for(e->command.shell) ||
        !quote_for(schedule_spec_label(s, CRONTAB_MAILTO_LABEL)))
        return "a variable has quotes that cron cannot read";
    e->env = must_have(arena_zalloc(w->arena, (s->job->n_env + 1) * sizeof(*e->env)));
    e->assigned = must_have(arena_zalloc(w->arena, s->job->n_env + 1));
    for (size_t i = 0; i < s->job->n_env; i++)
        if (strcmp(s->job->env[i]->key, CRON_RULES) != 0)
            e->env[e->env_count++] = s->job->env[i];
    if (needs_path(s)) {
        Chronos__V1__JobSpec__EnvEntry path = {.key = (char *) (uintptr_t) "PATH",
                                               .value = (char *) (uintptr_t) JOB_PATH};

        e->env[e->env_count++] = must_have(arena_memdup(w->arena, &path, sizeof(path)));
    }
    return NULL;
}

/* Decides which variables of @e are set by assignments. An assignment cannot be taken back, so it
 * is possible only for a variable that all later entries assign too. @below is the next entry that
 * is written, or NULL. Returns the reason why @e must be left out, or NULL. */
static const char *choose_assignments(const struct writer *w, struct entry *e,
                                      const struct entry *below) {
    _cleanup_(bytesmap_done) struct bytesmap allowed = {0};
    size_t count = 0;

    for (size_t i = 0; below && i < below->env_count; i++)
        if (below->assigned[i])
            must_do(bytesmap_put(&allowed, slice_of_text(below->env[i]->key), e));
    for (size_t i = 0; i < e->env_count; i++) {
        e->assigned[i] = is_assignable(e->env[i]) &&
                         (!below || bytesmap_get(&allowed, slice_of_text(e->env[i]->key)));
        count += e->assigned[i];
    }
    if (count > VARIABLES_MAX)
        return "the crontab would have more than 256 variables";
    if (strlen(line_of(e, w->arena)) > COMMAND_BYTES_MAX)
        return "its command is too long for cron";
    return reads_back(w, e) ? NULL : "its command would have a different meaning in a crontab";
}

/* Entries with few variables come first, so that the entries of one crontab need only assignments.
 */
static size_t count_variables(const Chronos__V1__ScheduleSpec *s) {
    size_t count = needs_path(s);

    for (size_t i = 0; s->job && i < s->job->n_env; i++)
        count += is_assignable(s->job->env[i]) && strcmp(s->job->env[i]->key, CRON_RULES) != 0;
    return 2 * count + (crontab_mailto(s) != NULL);
}

size_t crontab_write(const struct schedule_list *l, bool user_column, const char *default_user,
                     struct arena *arena, struct buf *out) {
    struct writer w = {
        .out = out, .arena = arena, .user_column = user_column, .default_user = default_user};
    const struct schedule_list sorted = schedule_list_sorted(l, count_variables, arena);
    struct entry *entries = must_have(arena_zalloc(arena, (l->count + 1) * sizeof(*entries)));
    const struct entry *below = NULL;
    size_t left_out = 0;

    for (size_t i = l->count; i-- > 0;) {
        struct entry *e = &entries[i];

        e->spec = sorted.items[i];
        e->paused = sorted.pauses[i] == SCHEDULE_PAUSE_ON;
        e->why_not = prepare(&w, e);
        if (!e->why_not)
            e->why_not = choose_assignments(&w, e, below);
        below = e->why_not ? below : e;
    }
    must_print(out, "# Written by chronos schedule export --crontab.\n");
    must_print(out, "# " CRONTAB_ZONE_NOTE ".\n");
    for (const struct entry *e = entries; e < entries + l->count; e++) {
        if (e->why_not)
            must_print(out, "\n# left out: %s: %s\n", e->spec->name, e->why_not);
        else
            write_entry(&w, e, e->paused);
        left_out += e->why_not != NULL;
    }
    return left_out;
}
