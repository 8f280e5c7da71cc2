#include "lib/args/args_complete.h"

#include "base/words.h"

#include <string.h>

/* ---- position of the word -------------------------------------------------------------------- */

/* Copies the name of positional argument @index from a synopsis such as "NAME [-- ARGUMENT...]". A
 * name that ends in "..." also applies to all later arguments. */
static void name_place(const char *positional, size_t index, char *out, size_t bytes) {
    const char *p = positional ? positional : "";

    out[0] = '\0';
    for (size_t i = 0;; i++) {
        size_t len;
        bool repeats;

        p += strspn(p, " [");
        len = strcspn(p, " ].[");
        if (len == 0 || strncmp(p, "--", 2) == 0)
            return;
        repeats = strncmp(p + len, "...", 3) == 0;
        if (i == index || repeats) {
            (void) snprintf(out, bytes, "%.*s", (int) len, p);
            return;
        }
        p += strcspn(p, " ");
    }
}

/* Scans a command's arguments up to the word that is being completed. */
static void look(struct arg_completion *c, const char *const *words, size_t count) {
    size_t places = 0;

    for (size_t i = 0; i + 1 < count; i++) {
        const char *word = words[i];

        if (strcmp(word, "--") == 0) {
            c->is_command_line = true;
            return;
        }
        if (word[0] != '-' || word[1] == '\0') {
            places++;
            /* The remaining words are the job's command line. */
            c->is_command_line = c->command->rest_after_first;
            if (c->is_command_line)
                return;
            continue;
        }
        if (args_option_words(c->command, word, &c->option) < 2)
            continue;
        /* Bash splits --name=value into 3 words. */
        if (i + 2 < count && strcmp(words[i + 1], "=") == 0)
            i++;
        if (i + 2 == count || (i + 3 == count && strcmp(words[i + 1], "=") == 0)) {
            c->is_value = true;
            return;
        }
        i++;
    }
    name_place(c->command->positional, places, c->what, sizeof(c->what));
}

/* Handles "--name=val" given as one word. */
static void split(struct arg_completion *c) {
    const char *equals = strchr(c->typed, '=');
    size_t len = equals ? (size_t) (equals - c->typed) + 1 : 0;

    if (strncmp(c->typed, "--", 2) != 0 || len == 0 || len >= sizeof(c->lead) ||
        !args_option_words(c->command, c->typed, &c->option) || args_takes_no_value(&c->option))
        return;
    (void) snprintf(c->lead, sizeof(c->lead), "%.*s", (int) len, c->typed);
    c->typed += len;
    c->is_value = true;
}

bool args_complete(const struct arg_command *root, const char *const *words, size_t count,
                   struct arg_completion *ret) {
    size_t i = 0;

    ASSERT(count > 0);
    *ret = (struct arg_completion){.group = root, .command = root, .typed = words[count - 1]};
    for (; i + 1 < count && ret->command->children; i++) {
        const struct arg_command *child = args_child(ret->command, words[i]);
        const size_t global = (size_t) args_option_words(root, words[i], &ret->option);

        if (!child && ret->command->run && words[i][0] == '-')
            break;
        if (!child && global > 0 && i + global >= count) /* its value is being completed */
            break;
        if (!child && global == 0)
            return false;
        if (child && ret->command == root)
            ret->group = child;
        ret->command = child ? child : ret->command;
        i += child ? 0 : global - 1;
    }
    ret->offers_children = i + 1 == count && ret->command->children;
    look(ret, words + i, count - i);
    if (!ret->is_value && !ret->is_command_line)
        split(ret);
    if (ret->is_value) {
        if (strcmp(ret->typed, "=") == 0) /* bash: "--name=" without a value yet */
            ret->typed = "";
        (void) snprintf(ret->what, sizeof(ret->what), "%s",
                        ret->option.value_name ? ret->option.value_name : "");
        ret->what[strcspn(ret->what, "[,")] = '\0';
    }
    return true;
}

/* ---- candidates ------------------------------------------------------------------------------ */

void args_complete_word(const struct arg_completion *c, const char *word, const char *help,
                        FILE *out) {
    if (strncmp(word, c->typed, strlen(c->typed)) == 0)
        fprintf(out, "%s%s\t%s\n", c->lead, word, help);
}

static void print_options(const struct arg_completion *c, FILE *out) {
    struct arg_option o;
    char name[80];

    for (size_t i = 0; args_listed_option(c->command, i, &o); i++) {
        (void) snprintf(name, sizeof(name), "--%s", o.name);
        args_complete_word(c, name, o.help, out);
    }
    args_complete_word(c, "--help", "show help for this command", out);
}

void args_complete_print(const struct arg_completion *c, FILE *out) {
    if (c->is_command_line)
        return;
    if (c->is_value) {
        for (size_t i = 0; c->option.choices && c->option.choices[i]; i++)
            args_complete_word(c, c->option.choices[i], c->option.help, out);
        return;
    }
    for (size_t i = 0; c->offers_children && c->command->children[i]; i++)
        args_complete_word(c, c->command->children[i]->name, c->command->children[i]->summary, out);
    for (const struct arg_alias *a = c->command->aliases; c->offers_children && a && a->name; a++)
        if (c->command->common && words_have(c->command->common, ' ', a->name, strlen(a->name)))
            args_complete_word(c, a->name, a->command->summary, out);
    /* If a positional argument or subcommand is expected, offer options only after a dash. */
    if (c->typed[0] == '-' || (!c->offers_children && c->what[0] == '\0'))
        print_options(c, out);
}
