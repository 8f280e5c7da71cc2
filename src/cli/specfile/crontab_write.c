/* The writer of cli/specfile/crontab.h. */
#include "cli/specfile/crontab.h"

#include "cli/must.h"
#include "lib/cron/cron.h"

#include <stdlib.h>
#include <string.h>

#define VARIABLES_MAX 256
#define SCRATCH_BYTES_MAX (16 * CRONTAB_BYTES_MAX)
#define COMMAND_BYTES_MAX 998 /* of Debian's cron: MAX_COMMAND with its end */

/* What the assignments written so far say. */
struct writer {
    struct buf *out;
    struct arena *arena;
    bool user_column;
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

/* ---- what cannot be said ----------------------------------------------------------------------
 */

static const char *why_not(const Chronos__V1__ScheduleSpec *s) {
    if (s->n_after > 0)
        return "it depends on other schedules";
    if (s->n_exclude > 0)
        return "it has exclusions";
    if (s->start_ms != 0 || s->end_ms != 0)
        return "it has a start or end time";
    if (s->max_runs != 0)
        return "it has max_runs";
    if (s->job &&
        (s->job->env_file[0] || s->job->memory_bytes || s->job->cpu_milli || s->job->tasks))
        return "its job has an env_file or resource limits";
    if (s->spread_ms != 0 || s->jitter_ms != 0)
        return "it has spread or jitter";
    if (s->dst != CHRONOS__V1__DST_POLICY__DST_POLICY_ONCE)
        return "cron supports only dst: once";
    if (s->day_match != CHRONOS__V1__DAY_MATCH__DAY_MATCH_OR)
        return "cron does not support day_match: and";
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

/* The expression as five fields into @out; a reason when it cannot be. */
static const char *five_fields(const char *text, char out[CRON_TEXT_BYTES_MAX]) {
    struct cron c;

    if (cron_parse(text, "", /* and_days= */ false, &c, NULL) != 0)
        return "an expression is invalid";
    if (c.times.kind != CRON_CALENDAR)
        return "an expression is not a five-field cron expression";
    if (c.fields != 5)
        return "an expression has seconds or years";
    for (size_t f = CRON_MINUTE; f <= CRON_WEEKDAY; f++) {
        for (size_t i = 0; i < c.items_count[f]; i++) {
            const char *why = make_plain(&c.items[f][i], f);

            if (why)
                return why;
        }
    }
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

/* Take apart what the reader put together: here-document, then *ret_rest. False: it is none. */
static bool split_here(struct arena *arena, const char *script, const char **ret_input,
                       const char **ret_rest) {
    static const char begin[] = CRONTAB_HERE;
    const char *mark = script + strlen("exec <<'"), *quote, *body, *end;
    char *closing;

    if (strncmp(script, begin, sizeof(begin) - 1) != 0)
        return false;
    quote = strchr(mark, '\'');
    if (!quote || quote[1] != '\n')
        return false;
    body = quote + 2;
    closing = must_have(arena_printf(arena, "\n%.*s\n", (int) (quote - mark), mark));
    end = strstr(body - 1, closing);
    if (!end)
        return false;
    *ret_input =
        end >= body ? must_have(arena_printf(arena, "%.*s", (int) (end - body), body)) : "";
    *ret_rest = end + strlen(closing);
    return true;
}

static struct command command_of(struct arena *arena, const Chronos__V1__JobSpec *j) {
    struct command ret = {.shell = "/bin/sh"};
    const Chronos__V1__Command *c = j->command;
    struct buf line;

    if (j->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL) {
        ret.text = j->shell;
        (void) split_here(arena, j->shell, &ret.input, &ret.text);
        return ret;
    }
    if (c->n_argv == 5 && strcmp(c->argv[1], "-c") == 0 &&
        split_here(arena, c->argv[2], &ret.input, &ret.text) &&
        strcmp(ret.text, CRONTAB_OTHER_SHELL) == 0) {
        ret.shell = c->argv[3];
        ret.text = c->argv[4];
        return ret;
    }
    if (c->n_argv == 3 && strcmp(c->argv[1], "-c") == 0 && c->argv[0][0] == '/')
        return (struct command){.shell = c->argv[0], .text = c->argv[2]};
    buf_init(&line, (size_t) 8 * 1024 * 1024);
    for (size_t i = 0; i < c->n_argv; i++) {
        if (i > 0)
            must_print(&line, " ");
        append_word(&line, c->argv[i]);
    }
    must_do(buf_append(&line, "", 1));
    ret = (struct command){
        .shell = "/bin/sh",
        .text = must_have(arena_memdup(arena, line.data, line.len)),
    };
    buf_done(&line);
    return ret;
}

/* Percent signs escaped; newlines, of the input only, are percent signs. */
static void append_escaped(struct buf *out, const char *text) {
    for (const char *p = text; *p; p++)
        must_print(out, "%s%c", *p == '%' ? "\\" : "", *p == '\n' ? '%' : *p);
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

static bool variables_fit(const struct writer *w, const Chronos__V1__JobSpec *j) {
    size_t count = w->variables_count;

    for (size_t i = 0; i < j->n_env; i++)
        count += find_variable(w, j->env[i]->key) == w->variables_count;
    return count <= VARIABLES_MAX;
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

static bool can_say_all(const Chronos__V1__ScheduleSpec *s, const struct command *c) {
    for (size_t i = 0; i < s->job->n_env; i++) {
        if (!quote_for(s->job->env[i]->value))
            return false;
    }
    return quote_for(s->time_zone) && quote_for(c->shell) &&
           quote_for(schedule_spec_label(s, CRONTAB_MAILTO_LABEL));
}

static void say_all(struct writer *w, const Chronos__V1__ScheduleSpec *s, const struct command *c) {
    const char *mailto = schedule_spec_label(s, CRONTAB_MAILTO_LABEL);

    say(w, "CRON_TZ", &w->time_zone, s->time_zone[0] ? s->time_zone : "UTC");
    if (w->shell || strcmp(c->shell, "/bin/sh") != 0)
        say(w, "SHELL", &w->shell, c->shell);
    if (w->mailto || mailto[0])
        say(w, "MAILTO", &w->mailto, mailto);
    for (size_t i = 0; i < s->job->n_env; i++)
        say_variable(w, s->job->env[i]->key, s->job->env[i]->value);
}

/* ---- entries ----------------------------------------------------------------------------------
 */

static const char *env_of(const Chronos__V1__JobSpec *j, const char *name) {
    for (size_t i = 0; i < j->n_env; i++) {
        if (strcmp(j->env[i]->key, name) == 0)
            return j->env[i]->value;
    }
    return NULL;
}

/* What assignments cannot do: take back a variable that an entry above has set, and a directory of
 * its own. */
static void append_prefix(struct writer *w, const Chronos__V1__JobSpec *j, struct buf *out) {
    const char *home = env_of(j, "HOME");
    const char *begin = home ? home : "~"; /* where it is without a word */

    for (size_t i = 0; i < w->variables_count; i++) {
        if (!env_of(j, w->names[i]))
            must_print(out, "unset %s; ", w->names[i]);
    }
    if (j->working_dir[0] && strcmp(j->working_dir, begin) != 0) {
        /* Within quotes a ~ would not stand for the home. */
        must_print(out, "cd %s", j->working_dir[0] == '~' ? "~" : "");
        if (strcmp(j->working_dir, "~") != 0)
            append_word(out, j->working_dir + (j->working_dir[0] == '~'));
        must_print(out, " && ");
    }
}

static void write_entry(struct writer *w, const Chronos__V1__ScheduleSpec *s,
                        const struct command *c, bool paused) {
    const char *user = s->job->user[0] ? s->job->user : schedule_spec_label(s, CRONTAB_USER_LABEL);
    struct buf prefix;

    must_print(w->out, "\n");
    say_all(w, s, c);
    must_print(w->out, "# chronos: %s\n", s->name);
    buf_init(&prefix, CRONTAB_BYTES_MAX);
    append_prefix(w, s->job, &prefix);
    must_do(buf_append(&prefix, "", 1));
    for (size_t i = 0; i < s->n_cron; i++) {
        char fields[CRON_TEXT_BYTES_MAX];

        if (five_fields(s->cron[i], fields))
            continue; /* cannot happen: looked at before */
        must_print(w->out, "%s%s ", paused ? "# paused: " : "", fields);
        if (w->user_column)
            must_print(w->out, "%s ", user[0] ? user : "root");
        append_escaped(w->out, (const char *) prefix.data);
        append_escaped(w->out, c->text);
        if (c->input) {
            must_print(w->out, "%%");
            append_escaped(w->out, c->input);
        }
        must_print(w->out, "\n");
    }
    buf_done(&prefix);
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

/* Returns true if the reader accepts the entry for @s and finds the same variables and input in it.
 * A crontab has no general way to quote: for example, a command cannot start with "-", and an
 * assignment to SHELL or MAILTO is a setting for all entries below it. */
static bool reads_back(const Chronos__V1__ScheduleSpec *s, const struct command *c,
                       bool user_column) {
    const struct crontab_options o = {
        .name = "", .time_zone = "UTC", .prefix = "", .user_column = user_column};
    struct schedule_list read = {0};
    struct buf text, notes;
    struct arena arena;
    struct writer alone = {.out = &text, .arena = &arena, .user_column = user_column};
    bool same;

    arena_init(&arena, SCRATCH_BYTES_MAX);
    buf_init(&text, SCRATCH_BYTES_MAX);
    buf_init(&notes, SCRATCH_BYTES_MAX);
    write_entry(&alone, s, c, /* paused= */ false);
    same = crontab_read((const char *) text.data, text.len, &o, &arena, &read, &notes, NULL) == 0 &&
           read.count == 1;
    if (same) {
        struct command again = command_of(&arena, read.items[0]->job);

        same = read.items[0]->job->n_env == s->job->n_env && same_input(c, &again);
    }
    buf_done(&notes);
    buf_done(&text);
    arena_done(&arena);
    return same;
}

/* False: it is left out. */
static bool write_one(struct writer *w, const Chronos__V1__ScheduleSpec *s, bool paused) {
    char fields[CRON_TEXT_BYTES_MAX];
    const char *why = why_not(s);
    struct command c = {0};

    if (!why && s->job->user[0] && !w->user_column)
        why = "it specifies a user, which requires --user-column";
    for (size_t i = 0; !why && i < s->n_cron; i++)
        why = five_fields(s->cron[i], fields);
    if (!why) {
        c = command_of(w->arena, s->job);
        if (strpbrk(c.text, "\n\r") || has_line_break(s->job))
            why = "its command or a variable has more than one line";
        else if (!can_say_all(s, &c))
            why = "a variable has quotes that cron cannot read";
        else if (strlen(c.text) + (c.input ? strlen(c.input) : 0) > COMMAND_BYTES_MAX)
            why = "its command is too long for cron";
        else if (!variables_fit(w, s->job))
            why = "the crontab would have more than 256 variables";
        else if (!reads_back(s, &c, w->user_column))
            why = "its command or a variable would have a different meaning in a crontab";
    }
    if (why)
        must_print(w->out, "\n# left out: %s: %s\n", s->name, why);
    else
        write_entry(w, s, &c, paused);
    return !why;
}

/* An assignment holds for all lines below it. Entries with few variables come first, so that those
 * that were read from one crontab need none taken back. */
static size_t count_variables(const Chronos__V1__ScheduleSpec *s) {
    return s->job ? s->job->n_env : 0;
}

size_t crontab_write(const struct schedule_list *l, bool user_column, struct arena *arena,
                     struct buf *out) {
    struct writer w = {.out = out, .arena = arena, .user_column = user_column};
    struct schedule_list sorted = schedule_list_sorted(l, count_variables, arena);
    size_t left_out = 0;

    must_print(out, "# Written by chronos schedule export --crontab.\n");
    must_print(out, "# " CRONTAB_ZONE_NOTE ".\n");
    for (size_t i = 0; i < l->count; i++)
        left_out += !write_one(&w, sorted.items[i], sorted.pauses[i] == SCHEDULE_PAUSE_ON);
    return left_out;
}
