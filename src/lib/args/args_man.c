#include "lib/args/args_man.h"

#include <ctype.h>
#include <string.h>

#define PATH_BYTES 128
#define DEPTH_MAX 4

/* Writes @s and escapes the roff syntax in it: backslashes, dashes, and a dot or apostrophe at the
 * start of a line. */
static void put(const char *s, FILE *out) {
    bool begins = true;

    for (; *s; s++) {
        if (begins && (*s == '.' || *s == '\''))
            fputs("\\&", out);
        if (*s == '\\')
            fputs("\\e", out);
        else if (*s == '-')
            fputs("\\-", out);
        else
            fputc(*s, out);
        begins = *s == '\n';
    }
}

static void section(const char *name, FILE *out) {
    fprintf(out, ".SH %s\n", name);
}

/* Writes the summary as a sentence. */
static void put_summary(const struct arg_command *cmd, FILE *out) {
    fputc(toupper((unsigned char) cmd->summary[0]), out);
    put(cmd->summary + 1, out);
    fputs(".\n", out);
}

/* Writes paragraphs of text. Indented lines are not reflowed. */
static void put_details(const char *text, FILE *out) {
    char line[1024];
    bool is_example = false;

    fputs(".PP\n", out);
    while (*text) {
        size_t len = strcspn(text, "\n");
        bool indented = text[0] == ' ';

        (void) snprintf(line, sizeof(line), "%.*s", (int) len, text);
        if (indented != is_example && len > 0) {
            fputs(indented ? ".nf\n" : ".fi\n", out);
            is_example = indented;
        }
        if (len == 0)
            fputs(".PP", out);
        put(line, out);
        fputc('\n', out);
        text += len + (text[len] == '\n');
    }
    if (is_example)
        fputs(".fi\n", out);
}

static void put_option(const struct arg_option *o, FILE *out) {
    fputs(".TP\n\\fB", out);
    if (o->alias)
        fprintf(out, "\\-%c\\fR, \\fB", o->alias);
    fputs("\\-\\-", out);
    put(o->name, out);
    fputs("\\fR", out);
    for (size_t i = 0; o->choices && o->choices[i]; i++) {
        fputs(i > 0 ? "|" : " ", out);
        put(o->choices[i], out);
    }
    if (!o->choices && o->value_name) {
        fputs(" \\fI", out);
        put(o->value_name, out);
        fputs("\\fR", out);
    }
    fputc('\n', out);
    put(o->help, out);
    if (o->def && (args_takes_no_value(o) || o->def[0] != '\0')) {
        fputs(" (default ", out);
        put(o->def, out);
        fputc(')', out);
    }
    fputs(o->kind == ARG_LIST ? " (repeatable)\n" : "\n", out);
}

static void put_usage(const struct arg_command *cmd, const char *path, FILE *out) {
    struct arg_option o;

    fputs(".PP\n\\fB", out);
    put(path, out);
    fputs("\\fR", out);
    if (cmd->children && cmd->run)
        fputs(" [\\fIcommand\\fR] [\\fIoptions\\fR]", out);
    else if (cmd->children)
        fputs(" \\fIcommand\\fR [\\fIoptions\\fR]", out);
    else if (args_option(cmd, 0, &o))
        fputs(" [\\fIoptions\\fR]", out);
    if (cmd->positional) {
        fputc(' ', out);
        put(cmd->positional, out);
    }
    fputc('\n', out);
}

/* Writes the options and examples of a command or subcommand. */
static void put_command(const struct arg_command *cmd, FILE *out) {
    struct arg_option o;

    for (size_t i = 0; args_listed_option(cmd, i, &o); i++)
        put_option(&o, out);
    if (cmd->examples) {
        fputs(".PP\nExamples:\n.PP\n.nf\n", out);
        put(cmd->examples, out);
        fputs("\n.fi\n", out);
    }
}

/* Writes the subcommands recursively. The constant tables bound the depth. */
static void put_children(const struct arg_command *cmd, const char *path, int depth, FILE *out) {
    ASSERT(depth < DEPTH_MAX);
    for (size_t i = 0; cmd->children && cmd->children[i]; i++) {
        const struct arg_command *c = cmd->children[i];
        char below[PATH_BYTES];

        (void) snprintf(below, sizeof(below), "%s %s", path, c->name);
        fputs(".SS ", out);
        put(below, out);
        fputc('\n', out);
        put_summary(c, out);
        put_usage(c, below, out);
        if (c->details)
            put_details(c->details, out);
        put_command(c, out);
        put_children(c, below, depth + 1, out);
    }
}

static void put_title(const char *path, const char *version, FILE *out) {
    fputs(".\\\" Generated from the help texts of the program.\n.TH ", out);
    for (const char *p = path; *p; p++)
        fputc(*p == ' ' ? '-' : toupper((unsigned char) *p), out);
    fprintf(out, " 1 \"\" \"Chronos %s\" \"Chronos\"\n", version);
}

void args_man(const struct arg_command *cmd, const char *path, const char *version,
              const char *others, FILE *out) {
    bool is_root = strchr(path, ' ') == NULL;

    put_title(path, version, out);
    section("NAME", out);
    for (const char *p = path; *p; p++)
        fputs(*p == ' ' ? "\\-" : (const char[]){*p, '\0'}, out);
    fputs(" \\- ", out);
    put(cmd->summary, out);
    fputc('\n', out);
    section("SYNOPSIS", out);
    put_usage(cmd, path, out);
    section("DESCRIPTION", out);
    put_summary(cmd, out);
    if (cmd->details)
        put_details(cmd->details, out);
    if (cmd->run || cmd->main) {
        section("OPTIONS", out);
        put_command(cmd, out);
    }
    if (cmd->children) {
        section("COMMANDS", out);
        for (size_t i = 0; is_root && cmd->children[i]; i++) {
            fprintf(out, ".TP\n\\fB%s\\fR\n", cmd->children[i]->name);
            put(cmd->children[i]->summary, out);
            fputc('\n', out);
        }
        if (!is_root)
            put_children(cmd, path, 1, out);
        if (!cmd->run)
            put_command(cmd, out);
    }
    if (others[0]) {
        section("SEE ALSO", out);
        put(others, out);
        fputc('\n', out);
    }
}
