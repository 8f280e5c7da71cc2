#include "lib/args/args_env.h"

#include <ctype.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

extern char **environ;

const char *args_env_name(const struct arg_command *cmd, const char *option,
                          char out[ARGS_ENV_NAME_BYTES]) {
    int n = snprintf(out, ARGS_ENV_NAME_BYTES, "%s%s", cmd->env_prefix, option);

    ASSERT(n < ARGS_ENV_NAME_BYTES);
    for (char *p = out; *p; p++)
        *p = *p == '.' || *p == '-' ? '_' : (char) toupper((unsigned char) *p);
    return out;
}

const char *args_env_value(const struct arg_command *cmd, const char *option) {
    char name[ARGS_ENV_NAME_BYTES];
    const char *text = cmd->env_prefix ? getenv(args_env_name(cmd, option, name)) : NULL;

    return text && text[0] ? text : NULL;
}

int args_env_read_values(const struct arg_command *cmd, void *values, struct errtext *reterr) {
    struct arg_option opt;

    for (size_t i = 0; cmd->env_prefix && args_option(cmd, i, &opt); i++) {
        const char *text = args_env_value(cmd, opt.name);
        char name[ARGS_ENV_NAME_BYTES];
        struct errtext why = {"~ is not expanded here; use the full path"};

        if (!text || opt.kind == ARG_LIST)
            continue;
        if ((text[0] == '~' && args_is_path(&opt)) || args_set(&opt, text, values, &why) != 0)
            return errtext_fail(reterr, 1, "%s: %s", args_env_name(cmd, opt.name, name), why.s);
    }
    return 0;
}

/* The array of items and a copy of @text share one allocation, which args_values_done() frees. */
static int split(const char *text, struct arg_list *ret) {
    const char *separators = strchr(text, '\n') ? "\n" : " \t";
    size_t len = strlen(text), items_max = len / 2 + 1;
    const char **items = malloc(items_max * sizeof(*items) + len + 1);
    char *copy, *save = NULL;

    if (!items)
        return -ENOMEM;
    copy = memcpy(items + items_max, text, len + 1);
    *ret = (struct arg_list){.items = items};
    for (char *p = strtok_r(copy, separators, &save); p; p = strtok_r(NULL, separators, &save))
        items[ret->count++] = p;
    return 0;
}

int args_env_read_lists(const struct arg_command *cmd, void *values) {
    struct arg_option opt;

    for (size_t i = 0; cmd->env_prefix && args_option(cmd, i, &opt); i++) {
        const char *text = opt.kind == ARG_LIST ? args_env_value(cmd, opt.name) : NULL;
        struct arg_list *list = (void *) ((char *) values + opt.offset);

        if (text && list->count == 0 && split(text, list) < 0)
            return -ENOMEM;
    }
    return 0;
}

/* Returns true if @variable belongs to an option. Otherwise, @near receives a similar name or "".
 * Names are compared without the prefix, which would make all of them look similar. */
static bool is_known(const struct arg_command *cmd, const char *variable,
                     char near[ARGS_ENV_NAME_BYTES]) {
    size_t skip = strlen(cmd->env_prefix);
    struct arg_option opt;

    near[0] = '\0';
    for (size_t i = 0; args_option(cmd, i, &opt); i++) {
        char name[ARGS_ENV_NAME_BYTES];
        const char *names[] = {args_env_name(cmd, opt.name, name) + skip, near + skip};

        if (strcmp(variable, name) == 0)
            return true;
        if (opt.help && args_suggest(variable + skip, names, near[0] ? 2 : 1) == names[0])
            memcpy(near, name, sizeof(name));
    }
    return false;
}

void args_env_warn_unknown(const struct arg_command *cmd, const char *path, FILE *out) {
    size_t skip = cmd->env_prefix ? strlen(cmd->env_prefix) : 0;

    for (char **e = environ; skip > 0 && *e; e++) {
        char variable[ARGS_ENV_NAME_BYTES], near[ARGS_ENV_NAME_BYTES];

        (void) snprintf(variable, sizeof(variable), "%.*s", (int) strcspn(*e, "="), *e);
        /* The systemd units expand PREFIX_OPTIONS into the command line. */
        if (strncmp(variable, cmd->env_prefix, skip) != 0 ||
            strcmp(variable + skip, "OPTIONS") == 0 || is_known(cmd, variable, near))
            continue;
        if (near[0])
            fprintf(out, "%s: ignoring the unknown variable %s; did you mean %s?\n", path, variable,
                    near);
        else
            fprintf(out, "%s: ignoring the unknown variable %s; see \"%s --help\"\n", path,
                    variable, path);
    }
}
