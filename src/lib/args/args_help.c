/* Help texts, generated from the command tables.
 *
 * -h prints one screen. --help prints everything. It is wrapped only on a terminal, so that a pipe
 * gets one line for each option, and one list of all subcommands. Thread: any; no state. */
#include "lib/args/args.h"

#include "base/words.h"

#include <stdarg.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#define SCREEN_COLUMNS 80
#define SCREEN_ROWS 23 /* the shell's prompt takes the last row */
#define SCREEN_EXAMPLES 3
#define HELP_COLUMN 36
#define COMMAND_COLUMNS_MIN 12
#define TOPIC_COLUMN 18
#define TEXT_BYTES 512

struct page {
    const struct arg_command *cmd;
    FILE *out;    /* NULL to count the rows without printing */
    size_t width; /* 0 = do not wrap */
    size_t column, rows;
    size_t help_column;
    bool is_short;
};

size_t args_terminal_columns(FILE *out) {
    struct winsize w = {0};

    if (!isatty(fileno(out)))
        return 0;
    return ioctl(fileno(out), TIOCGWINSZ, &w) < 0 || w.ws_col == 0 ? SCREEN_COLUMNS : w.ws_col;
}

static void put(struct page *p, const char *s, size_t len) {
    for (size_t i = 0; i < len; i++) {
        p->rows += s[i] == '\n';
        p->column = s[i] == '\n' ? 0 : p->column + 1;
        if (p->out)
            fputc(s[i], p->out);
    }
}

_printf_(2, 3) static void print(struct page *p, const char *fmt, ...) {
    char text[TEXT_BYTES];
    va_list ap;

    va_start(ap, fmt);
    (void) vsnprintf(text, sizeof(text), fmt, ap);
    va_end(ap);
    put(p, text, strlen(text));
}

/* Returns the length of the word at @s. In a command line, quotes and an option's value belong to
 * the word. */
static size_t word_length(const char *s, size_t len, bool is_command) {
    bool is_option = is_command && s[0] == '-';
    char quote = '\0';
    size_t n = 0;

    for (; n < len && s[n] != '\n'; n++) {
        if (is_command && (quote ? s[n] == quote : s[n] == '\'' || s[n] == '"'))
            quote = (char) (quote ? '\0' : s[n]);
        if (s[n] == ' ' && !quote && (!is_option || strchr("-\\", s[n + 1])))
            break;
        is_option = is_option && s[n] != ' ';
    }
    return n;
}

/* Prints @len bytes and a newline. The text is wrapped, and continues at the column @indent. */
static void put_wrapped(struct page *p, const char *s, size_t len, size_t indent, bool is_command) {
    for (size_t at = 0, gap, n; p->width > 0 && at < len; at += gap + n) {
        for (gap = 0; strchr(" \n", s[at + gap]) || strncmp(s + at + gap, "\\\n", 2) == 0;)
            if (at + ++gap == len)
                break;
        n = word_length(s + at + gap, len - at - gap, is_command);
        if (at > 0 && p->column + gap + n + (is_command && at + gap + n < len ? 2 : 0) > p->width)
            print(p, "%s\n%*s", is_command ? " \\" : "", (int) indent, "");
        else
            print(p, "%*s", memchr(s + at, '\n', gap) ? 1 : (int) gap, "");
        put(p, s + at + gap, n);
    }
    put(p, s, p->width > 0 ? 0 : len);
    print(p, "\n");
}

/* Prints @text at @column. A short page omits trailing clauses if the rest fits on the line. */
static void put_description(struct page *p, const char *text, size_t column) {
    size_t len = strlen(text);

    if (p->column >= column)
        print(p, "\n");
    print(p, "%*s", (int) (column - p->column), "");
    for (size_t i = 0; p->is_short && column + strlen(text) > p->width && column + i <= p->width;
         i++)
        if (strncmp(text + i, "; ", 2) == 0 || strncmp(text + i, " (", 2) == 0 ||
            (i > column && strncmp(text + i, ", such as", strlen(", such as")) == 0))
            len = i;
    put_wrapped(p, text, len, column, /* is_command= */ false);
}

/* Prints paragraphs. An indented line is not joined with its neighbors. */
static void put_details(struct page *p, const char *s) {
    print(p, "\n");
    for (size_t len; *s; s += len + (s[len] == '\n')) {
        len = strcspn(s, "\n");
        while (len > 0 && s[0] != ' ' && s[len] && !strchr(" \n", s[len + 1]))
            len += 1 + strcspn(s + len + 1, "\n");
        put_wrapped(p, s, len, s[0] == ' ' ? strspn(s, " ") + 2 : 0, /* is_command= */ false);
    }
}

static void put_examples(struct page *p, size_t count) {
    const char *s = p->cmd->examples;

    print(p, "%s", s ? "\nExamples:\n" : "");
    for (size_t len; s && *s && count-- > 0; s += len + (s[len] == '\n')) {
        len = strcspn(s, "\n");
        while (len > 0 && s[len - 1] == '\\' && s[len])
            len += 1 + strcspn(s + len + 1, "\n");
        put_wrapped(p, s, len, strlen("      "), /* is_command= */ true);
    }
}

/* Copies word number @i of @list to @out. Returns false if there is none. */
static bool word_at(const char *list, size_t i, char out[TEXT_BYTES]) {
    for (; i > 0 && *list; list++)
        i -= *list == ' ';
    return snprintf(out, TEXT_BYTES, "%.*s", (int) strcspn(list, " "), list) > 0;
}

/* Returns the heading under which the option or subcommand @name is listed, or NULL if it has none.
 * The heading of a common one is cmd->common itself. */
static const char *topic_of(const struct arg_command *cmd, const char *name) {
    if (cmd->common && words_have(cmd->common, ' ', name, strlen(name)))
        return cmd->common;
    for (size_t i = 0; cmd->topics && cmd->topics[i][0]; i++)
        if (words_have(cmd->topics[i][1], ' ', name, strlen(name)) ||
            words_have(cmd->topics[i][1], ' ', name, strcspn(name, ".-")))
            return cmd->topics[i][0];
    return NULL;
}

/* ---- subcommands ----------------------------------------------------------------------------- */

static void put_command(struct page *p, const char *name) {
    size_t width = COMMAND_COLUMNS_MIN;

    for (size_t i = 0; p->cmd->children[i]; i++)
        width = MAX(width, strlen(p->cmd->children[i]->name));
    print(p, "  %s", name);
    put_description(p, args_child(p->cmd, name)->summary, width + 3);
}

/* Prints the subcommands of @topic, or with NULL those that have none. */
static void put_topic(struct page *p, const char *topic, bool only_names) {
    char names[TEXT_BYTES] = "";

    print(p, only_names ? "%s commands:" : "\n%s commands:\n", topic ? topic : "Other");
    for (const struct arg_command *const *c = p->cmd->children; *c; c++) {
        const size_t used = strlen(names);

        if (topic_of(p->cmd, (*c)->name) == topic && only_names)
            (void) snprintf(names + used, sizeof(names) - used, used ? " %s" : "%s", (*c)->name);
        else if (topic_of(p->cmd, (*c)->name) == topic)
            put_command(p, (*c)->name);
    }
    if (only_names)
        put_description(p, names, TOPIC_COLUMN);
}

static void put_commands(struct page *p) {
    const struct arg_command *cmd = p->cmd;
    const bool is_grouped = cmd->common && (p->is_short || cmd->topics);
    const bool only_names = p->is_short || p->width == 0;
    char name[TEXT_BYTES];

    if (is_grouped) {
        print(p, "\n%s:\n", cmd->topics ? "Common commands" : "Commands");
        for (size_t i = 0; word_at(cmd->common, i, name); i++)
            if (args_child(cmd, name))
                put_command(p, name);
        print(p, "%s", only_names && cmd->topics ? "\n" : "");
        for (size_t i = 0; cmd->topics && cmd->topics[i][0]; i++)
            put_topic(p, cmd->topics[i][0], only_names);
        put_topic(p, /* topic= */ NULL, only_names);
    }
    if (is_grouped && (p->is_short || p->width > 0))
        return;
    print(p, "\nCommands:\n");
    for (size_t i = 0; cmd->children[i]; i++)
        put_command(p, cmd->children[i]->name);
}

/* ---- options --------------------------------------------------------------------------------- */

/* Prints the values of an option. If they do not fit on the line, a short page omits the last ones,
 * and a full page gives them a line of their own. */
static void put_choices(struct page *p, const char *const *choices) {
    size_t len = 0;

    for (size_t i = 0; choices[i]; i++)
        len += 1 + strlen(choices[i]);
    const bool fits = p->width == 0 || p->column + len <= p->width;

    print(p, "%s", fits || p->is_short ? "" : "\n ");
    for (size_t i = 0; choices[i]; i++) {
        if (!fits && p->is_short && p->column + strlen(choices[i]) + strlen("||...") > p->width) {
            print(p, "|...");
            return;
        }
        print(p, "%c%s", i > 0 ? '|' : ' ', choices[i]);
    }
}

/* Prints the left column of an option, such as "-o, --output table|json". */
static void put_syntax(struct page *p, const struct arg_option *o) {
    print(p, o->alias ? "  -%c, " : "     %c", o->alias ? o->alias : ' ');
    print(p, "--%s", o->name);
    if (o->choices)
        put_choices(p, o->choices);
    else if (o->value_name)
        print(p, " %s", o->value_name);
}

static void put_option(struct page *p, const struct arg_option *o) {
    const bool has_default = o->def && (args_takes_no_value(o) || o->def[0] != '\0');
    char text[TEXT_BYTES];

    (void) snprintf(text, sizeof(text), "%s%s%s%s%s", o->help, has_default ? " (default " : "",
                    has_default ? o->def : "", has_default ? ")" : "",
                    o->kind == ARG_LIST ? " (repeatable)" : "");
    put_syntax(p, o);
    if (p->column + 2 > p->help_column)
        print(p, "\n");
    put_description(p, text, p->help_column);
}

/* Finds the common option number @i. If the command names none, all its options are common. */
static bool common_option(const struct arg_command *cmd, size_t i, struct arg_option *ret) {
    char name[TEXT_BYTES];

    for (size_t k = 0; cmd->common && word_at(cmd->common, k, name); k++)
        if (args_find_option(cmd, name, strlen(name), ret) && i-- == 0)
            return true;
    return !cmd->common && args_listed_option(cmd, i, ret);
}

static void put_common_options(struct page *p, const char *title, size_t count) {
    struct arg_option o;

    for (size_t i = 0; p->is_short && i < count && common_option(p->cmd, i, &o); i++) {
        struct page measure = {0};

        put_syntax(&measure, &o);
        if (measure.column + 2 <= HELP_COLUMN)
            p->help_column = MAX(p->help_column, measure.column + 2);
    }
    for (size_t i = 0; i < count && common_option(p->cmd, i, &o); i++) {
        if (i == 0)
            print(p, "\n%s:\n", title);
        put_option(p, &o);
    }
}

/* Prints the options of @topic whose numbers are at least @first and less than @end. */
static void put_options(struct page *p, const char *title, const char *topic, size_t first,
                        size_t end) {
    struct arg_option o;

    for (size_t i = first, count = 0; i < end && args_option(p->cmd, i, &o); i++) {
        if (!o.help || (p->cmd->topics && topic_of(p->cmd, o.name) != topic))
            continue;
        if (count++ == 0)
            print(p, "\n%s%s:\n", title, topic ? " options" : "");
        put_option(p, &o);
    }
}

static void put_all_options(struct page *p) {
    const struct arg_command *cmd = p->cmd;
    struct arg_option o;
    size_t end = 0;

    put_common_options(p, "Main options", cmd->topics ? SIZE_MAX : 0);
    for (size_t i = 0; cmd->topics && cmd->topics[i][0]; i++)
        put_options(p, cmd->topics[i][0], cmd->topics[i][0], 0, SIZE_MAX);
    for (const struct arg_group *const *g = cmd->groups; g && *g; g++) {
        const size_t first = end;

        while ((*g)->option((*g)->table, end - first, &o))
            end++;
        put_options(p, (*g)->title, /* topic= */ NULL, first, end);
    }
    put_options(p, cmd->children && !cmd->run ? "Global options" : "Options", /* topic= */ NULL,
                end, SIZE_MAX);
}

/* ---- pages ----------------------------------------------------------------------------------- */

/* Returns the number of rows. A short page has at most @options options. */
static size_t put_page(struct page p, const char *path, size_t options) {
    const struct arg_command *cmd = p.cmd;
    const char *lead = p.is_short ? "Usage: " : "\nUsage:\n  ";
    char text[TEXT_BYTES];
    struct arg_option o;

    print(&p, "%s - ", path);
    put_wrapped(&p, cmd->summary, strlen(cmd->summary), 2, /* is_command= */ false);
    print(&p, "%s%s", lead, path);
    if (cmd->children && cmd->run)
        print(&p, " [options]\n%*s", (int) p.column, path);
    (void) snprintf(text, sizeof(text), "%s%s%s%s", cmd->children ? " <command>" : "",
                    cmd->children || args_option(cmd, 0, &o) ? " [options]" : "",
                    cmd->positional ? " " : "", cmd->positional ? cmd->positional : "");
    put_wrapped(&p, text, strlen(text), 4, /* is_command= */ false);
    if (cmd->details && !p.is_short)
        put_details(&p, cmd->details);
    if (cmd->children)
        put_commands(&p);
    if (p.is_short)
        put_common_options(&p, "Options", options);
    else
        put_all_options(&p);
    put_examples(&p, p.is_short ? SCREEN_EXAMPLES : SIZE_MAX);
    if (p.is_short)
        print(&p, "\nRun \"%s --help\" for the full help.\n", path);
    else if (cmd->children)
        print(&p, "\nRun \"%s <command> --help\" for help on a command.\n", path);
    return p.rows;
}

void args_help(const struct arg_command *cmd, const char *path, FILE *out) {
    struct page p = {.cmd = cmd, .out = out, .width = args_terminal_columns(out)};

    p.help_column = p.width > 0 ? MIN(p.width * 2 / 5, (size_t) HELP_COLUMN) : HELP_COLUMN;
    (void) put_page(p, path, 0);
}

void args_help_as_asked(const struct arg_command *cmd, const char *path, int argc, char **argv,
                        FILE *out) {
    const size_t columns = args_terminal_columns(out);
    struct page p = {.cmd = cmd, .width = columns ? columns : SCREEN_COLUMNS, .is_short = true};
    size_t options = SCREEN_ROWS;

    for (int i = 0; i < argc; i++) {
        if (strcmp(argv[i], "--help") == 0 || (i == 0 && strcmp(argv[i], "help") == 0)) {
            args_help(cmd, path, out);
            return;
        }
    }
    while (options > 1 && put_page(p, path, options) > SCREEN_ROWS)
        options--;
    p.out = out;
    (void) put_page(p, path, options);
}
