/* Help texts, generated from the command tables. */
#include "lib/args/args.h"

#include <string.h>

#define HELP_COLUMN 34
#define COMMAND_COLUMNS_MIN 12

/* Formats the left column of an option, such as "-o, --output table|json". */
static void option_left(const struct arg_option *o, char *out, size_t bytes) {
    char choices[128] = "";
    const char *value = o->value_name ? o->value_name : "";
    size_t used = 0;

    if (o->choices) {
        for (size_t i = 0; o->choices[i] && used < sizeof(choices); i++)
            used += (size_t) snprintf(choices + used, sizeof(choices) - used, "%s%s",
                                      i > 0 ? "|" : "", o->choices[i]);
        value = choices;
    }
    if (o->alias)
        (void) snprintf(out, bytes, "-%c, --%s %s", o->alias, o->name, value);
    else
        (void) snprintf(out, bytes, "    --%s %s", o->name, value);
}

static void option_line(const struct arg_option *o, FILE *out) {
    char left[256];

    option_left(o, left, sizeof(left));
    if (strlen(left) > HELP_COLUMN - 2)
        fprintf(out, "  %s\n  %*s", left, HELP_COLUMN, "");
    else
        fprintf(out, "  %-*s", HELP_COLUMN, left);
    fprintf(out, "%s", o->help);
    if (o->def && (args_takes_no_value(o) || o->def[0] != '\0'))
        fprintf(out, " (default %s)", o->def);
    if (o->kind == ARG_LIST)
        fprintf(out, " (repeatable)");
    fputc('\n', out);
}

void args_help(const struct arg_command *cmd, const char *path, FILE *out) {
    struct arg_option o;

    fprintf(out, "%s - %s\n\nUsage:\n  %s", path, cmd->summary, path);
    if (cmd->children && cmd->run)
        fprintf(out, " [options]\n  %s", path);
    if (cmd->children)
        fprintf(out, " <command> [options]");
    else if (args_option(cmd, 0, &o))
        fprintf(out, " [options]");
    if (cmd->positional)
        fprintf(out, " %s", cmd->positional);
    fputc('\n', out);
    if (cmd->details)
        fprintf(out, "\n%s\n", cmd->details);
    if (cmd->children) {
        int width = COMMAND_COLUMNS_MIN;

        for (size_t i = 0; cmd->children[i]; i++)
            width = MAX(width, (int) strlen(cmd->children[i]->name));
        fprintf(out, "\nCommands:\n");
        for (size_t i = 0; cmd->children[i]; i++)
            fprintf(out, "  %-*s %s\n", width, cmd->children[i]->name, cmd->children[i]->summary);
    }
    for (const struct arg_group *const *g = cmd->groups; g && *g; g++) {
        fprintf(out, "\n%s:\n", (*g)->title);
        for (size_t i = 0; (*g)->option((*g)->table, i, &o); i++)
            option_line(&o, out);
    }
    if (cmd->options_count > 0) {
        fprintf(out, "\nOptions:\n");
        for (size_t i = 0; i < cmd->options_count; i++)
            option_line(&cmd->options[i], out);
    }
    if (cmd->examples)
        fprintf(out, "\nExamples:\n%s\n", cmd->examples);
    if (cmd->children)
        fprintf(out, "\nRun \"%s <command> --help\" for help on a command.\n", path);
}
