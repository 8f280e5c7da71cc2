#include "lib/args/args.h"

#include "base/units.h"
#include "base/words.h"
#include "lib/args/edition.h"
#include "lib/args/args_env.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#define SUGGEST_WORD_BYTES_MAX 64
#define PATH_BYTES_MAX 256

static void *field_of(const struct arg_option *opt, void *values) {
    return (char *) values + opt->offset;
}

bool args_option(const struct arg_command *cmd, size_t i, struct arg_option *ret) {
    for (const struct arg_group *const *g = cmd->groups; g && *g; g++) {
        for (size_t k = 0; (*g)->option((*g)->table, k, ret); k++) {
            if (i-- == 0)
                return true;
        }
    }
    if (i >= cmd->options_count)
        return false;
    *ret = cmd->options[i];
    return true;
}

bool args_listed_option(const struct arg_command *cmd, size_t i, struct arg_option *ret) {
    for (size_t k = 0; args_option(cmd, k, ret); k++)
        if (ret->help && i-- == 0)
            return true;
    return false;
}

/* ---- values -------------------------------------------------------------------------------- */

static int set_flag(const struct arg_option *opt, const char *text, void *values,
                    struct errtext *reterr) {
    bool on = strcasecmp(text, "true") == 0; /* YAML has True and TRUE, too */
    const char *word = on ? "true" : "false";
    const uint32_t choice = on ? (uint32_t) opt->max : 0;

    if (!on && strcasecmp(text, "false") != 0) {
        errtext_set(reterr, "\"%.64s\" is neither true nor false", text);
        return 1;
    }
    if (opt->max > 0)
        memcpy(field_of(opt, values), &choice, sizeof(choice));
    else if (opt->kind == ARG_FLAG)
        memcpy(field_of(opt, values), &on, sizeof(on));
    else
        memcpy(field_of(opt, values), &word, sizeof(word));
    return 0;
}

static int set_choice(const struct arg_option *opt, const char *text, void *values,
                      struct errtext *reterr) {
    char all[256] = "";
    size_t used = 0;

    for (uint32_t i = 0; opt->choices[i]; i++) {
        if (strcmp(opt->choices[i], text) == 0) {
            memcpy(field_of(opt, values), &i, sizeof(i));
            return 0;
        }
        if (used < sizeof(all))
            used += (size_t) snprintf(all + used, sizeof(all) - used, "%s%s", i > 0 ? ", " : "",
                                      opt->choices[i]);
    }
    errtext_set(reterr, "\"%.64s\" is not one of: %s", text, all);
    return 1;
}

static int append_list(struct arg_list *list, const char *text, struct errtext *reterr) {
    const char **items;

    if (list->count >= ARG_LIST_ITEMS_MAX) {
        errtext_set(reterr, "given more than %d times", ARG_LIST_ITEMS_MAX);
        return 1;
    }
    items = reallocarray(list->items, list->count + 1, sizeof(*items));
    if (!items)
        return -ENOMEM;
    items[list->count] = text;
    list->items = items;
    list->count++;
    return 0;
}

/* The bound as the user would write it. */
static const char *bound_text(const struct arg_option *opt, uint64_t v, char *out) {
    if (opt->kind == ARG_DURATION)
        return units_print_duration(v, out);
    if (opt->kind == ARG_SIZE)
        return units_print_size(v, out);
    (void) snprintf(out, UNITS_TEXT_BYTES_MAX, "%" PRIu64, v);
    return out;
}

static int set_number(const struct arg_option *opt, const char *text, void *values,
                      struct errtext *reterr) {
    char lo[UNITS_TEXT_BYTES_MAX], hi[UNITS_TEXT_BYTES_MAX];
    uint64_t v = 0;
    int r;

    if (opt->kind == ARG_DURATION)
        r = units_parse_duration(text, &v, reterr);
    else if (opt->kind == ARG_SIZE)
        r = units_parse_size(text, &v, reterr);
    else
        r = units_parse_uint(text, &v, reterr);
    if (r > 0)
        return 1;
    if (v < opt->min || (opt->max > 0 && v > opt->max)) {
        if (opt->max > 0)
            errtext_set(reterr, "%.64s is out of range; %s to %s is allowed", text,
                        bound_text(opt, opt->min, lo), bound_text(opt, opt->max, hi));
        else
            errtext_set(reterr, "%.64s is too small; the minimum is %s", text,
                        bound_text(opt, opt->min, lo));
        return 1;
    }
    memcpy(field_of(opt, values), &v, sizeof(v));
    return 0;
}

int args_set(const struct arg_option *opt, const char *text, void *values, struct errtext *reterr) {
    ASSERT(opt);
    ASSERT(text);
    switch (opt->kind) {
    case ARG_FLAG:
    case ARG_SWITCH:
        return set_flag(opt, text, values, reterr);
    case ARG_STRING:
    case ARG_TEXT:
        memcpy(field_of(opt, values), &text, sizeof(text));
        return 0;
    case ARG_UINT:
    case ARG_DURATION:
    case ARG_SIZE:
        return set_number(opt, text, values, reterr);
    case ARG_CHOICE:
        return set_choice(opt, text, values, reterr);
    case ARG_EDITION:
        return edition_check(text, reterr);
    case ARG_LIST:
        return append_list(field_of(opt, values), text, reterr);
    }
    return 1;
}

void args_defaults(const struct arg_command *cmd, void *values) {
    struct arg_option o;

    memset(values, 0, cmd->values_bytes);
    for (size_t i = 0; args_option(cmd, i, &o); i++) {
        int r;

        ASSERT(o.offset < cmd->values_bytes);
        if (!o.def)
            continue;
        ASSERT(o.kind != ARG_LIST);
        r = args_set(&o, o.def, values, /* reterr= */ NULL);
        ASSERT(r == 0);
    }
}

void args_values_done(const struct arg_command *cmd, void *values) {
    struct arg_option o;

    for (size_t i = 0; args_option(cmd, i, &o); i++) {
        struct arg_list *list;

        if (o.kind != ARG_LIST)
            continue;
        list = field_of(&o, values);
        free(list->items);
        *list = (struct arg_list){0};
    }
}

/* ---- suggestions --------------------------------------------------------------------------- */

/* How many letters must be added, taken away, replaced or swapped with their neighbour. Words are
 * cut at SUGGEST_WORD_BYTES_MAX. */
static size_t distance(const char *a, const char *b) {
    /* Of the last three beginnings of @a: to each beginning of @b. */
    size_t rows[3][SUGGEST_WORD_BYTES_MAX + 1];
    size_t la = strnlen(a, SUGGEST_WORD_BYTES_MAX);
    size_t lb = strnlen(b, SUGGEST_WORD_BYTES_MAX);

    for (size_t j = 0; j <= lb; j++)
        rows[0][j] = j;
    for (size_t i = 1; i <= la; i++) {
        size_t *row = rows[i % 3], *last = rows[(i + 2) % 3], *before = rows[(i + 1) % 3];

        row[0] = i;
        for (size_t j = 1; j <= lb; j++) {
            row[j] = MIN(MIN(last[j], row[j - 1]) + 1, last[j - 1] + (a[i - 1] != b[j - 1]));
            if (i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1])
                row[j] = MIN(row[j], before[j - 2] + 1);
        }
    }
    return rows[la % 3][lb];
}

const char *args_suggest(const char *word, const char *const *names, size_t count) {
    /* A third of the word may be wrong; more is another word. */
    size_t best = strnlen(word, SUGGEST_WORD_BYTES_MAX) / 3 + 1;
    const char *nearest = NULL;

    for (size_t i = 0; i < count; i++) {
        const char *dot = strrchr(names[i], '.');
        size_t d = distance(word, names[i]);

        if (d <= best) {
            best = d > 0 ? d - 1 : 0;
            nearest = names[i];
        } else if (!nearest && dot && strcmp(dot + 1, word) == 0) {
            nearest = names[i]; /* `listen` for `node.listen`: the section was forgotten */
        }
    }
    return nearest;
}

/* Writes a suggestion for the unknown option or subcommand @word of @cmd to @out, and returns false
 * if there is none. The synonyms of @root, which may be NULL, go before similar spellings. */
static bool suggest(const struct arg_command *root, const struct arg_command *cmd, const char *path,
                    const char *word, char out[PATH_BYTES_MAX]) {
    const bool is_option = word[0] == '-';
    const char *names[ARG_LIST_ITEMS_MAX / 16], *near = NULL;
    char typed[PATH_BYTES_MAX];
    struct arg_option o;
    size_t n = 0;

    (void) snprintf(typed, sizeof(typed), "%s %s", cmd == root ? "" : cmd->name, word);
    for (size_t i = 0; !near && root && root->synonyms && root->synonyms[i][0]; i++) {
        const char *const *s = root->synonyms[i];
        const char *key = strchr(s[1], ' ') ? typed + (cmd == root) : word;

        if (!words_have(s[0], ',', key, strlen(key)))
            continue;
        if (strncmp(s[1], "the ", 4) == 0) /* a description instead of a command */
            return snprintf(out, PATH_BYTES_MAX, "%s", s[1]) > 0;
        if (key != word)
            return snprintf(out, PATH_BYTES_MAX, "\"%s %s\"", root->name, s[1]) > 0;
        if (is_option ? args_option_words(cmd, s[1], &o) > 0 : args_child(cmd, s[1]) != NULL)
            near = s[1] + strspn(s[1], "-");
    }
    for (size_t i = 0; !near && cmd == root && cmd->children && cmd->children[i]; i++)
        if (args_child(cmd->children[i], word)) /* the name of the group is missing */
            return snprintf(out, PATH_BYTES_MAX, "\"%s %s %s\"", path, cmd->children[i]->name,
                            word) > 0;
    for (;
         n < ARRAY_LEN(names) && (is_option ? args_listed_option(cmd, n, &o) : !!cmd->children[n]);
         n++)
        names[n] = is_option ? o.name : cmd->children[n]->name;
    near = near ? near : args_suggest(word + strspn(word, "-"), names, n);
    if (near && is_option)
        return snprintf(out, PATH_BYTES_MAX, "--%s", near) > 0;
    return near && snprintf(out, PATH_BYTES_MAX, "\"%s %s\"", path, near) > 0;
}

/* ---- parsing ------------------------------------------------------------------------------- */

struct given {
    const char *name, *text;
    size_t offset;
};

struct parse {
    const struct arg_command *root; /* may be NULL */
    const struct arg_command *cmd;
    int argc;
    char **argv;
    int at;
    void *values;
    char **rest; /* owned until handed out */
    size_t rest_count;
    bool options_ended;
    struct errtext *reterr;
    size_t plain_count;  /* of them, those before "--" */
    int first_at;        /* the index of the first one in argv */
    const char *inner;   /* the first option that follows a word of the command, or NULL */
    struct given *given; /* the options so far that take one value; at most argc */
    size_t given_count;
};

enum { PARSE_OK = 0, PARSE_HELP = 1, PARSE_REFUSED = 2 };

bool args_find_option(const struct arg_command *cmd, const char *name, size_t len,
                      struct arg_option *ret) {
    for (size_t i = 0; args_option(cmd, i, ret); i++) {
        if (strlen(ret->name) == len && strncmp(ret->name, name, len) == 0)
            return true;
    }
    return false;
}

int args_option_words(const struct arg_command *cmd, const char *word, struct arg_option *ret) {
    if (strncmp(word, "--", 2) == 0 && args_find_option(cmd, word + 2, strcspn(word + 2, "="), ret))
        return args_takes_no_value(ret) || strchr(word, '=') ? 1 : 2;
    for (size_t i = 0; word[0] == '-' && args_option(cmd, i, ret); i++)
        if (ret->alias && ret->alias == word[1])
            return args_takes_no_value(ret) || word[2] ? 1 : 2;
    return 0;
}

/* The only option that begins so. */
static bool find_beginning(const struct arg_command *cmd, const char *name, size_t len,
                           struct arg_option *ret) {
    struct arg_option opt;
    size_t found = 0;

    for (size_t i = 0; args_option(cmd, i, &opt); i++) {
        if (strncmp(opt.name, name, len) != 0)
            continue;
        *ret = opt;
        found++;
    }
    return found == 1;
}

bool args_is_path(const struct arg_option *opt) {
    return opt->value_name &&
           (strcmp(opt->value_name, "DIR") == 0 || strcmp(opt->value_name, "FILE") == 0);
}

/* Returns the number of bytes in the field of @opt, or 0 if its values are compared as text. */
static size_t value_bytes(const struct arg_option *opt) {
    if (opt->kind == ARG_UINT || opt->kind == ARG_DURATION || opt->kind == ARG_SIZE)
        return sizeof(uint64_t);
    if (opt->kind == ARG_CHOICE || (args_takes_no_value(opt) && opt->max > 0))
        return sizeof(uint32_t);
    return opt->kind == ARG_FLAG ? sizeof(bool) : 0;
}

/* Like args_set(), but also returns 1 if an earlier option has given the field another value. */
static int set_once(struct parse *p, const struct arg_option *opt, const char *text,
                    struct errtext *reterr) {
    const size_t bytes = value_bytes(opt);
    struct given *g = p->given;
    uint64_t before = 0;
    int r;

    memcpy(&before, field_of(opt, p->values), bytes);
    r = args_set(opt, text, p->values, reterr);
    if (r != 0 || opt->kind == ARG_LIST || opt->kind == ARG_EDITION)
        return r;
    while (g < p->given + p->given_count && g->offset != opt->offset)
        g++;
    if (g == p->given + p->given_count)
        p->given_count++;
    else if (bytes > 0 ? memcmp(&before, field_of(opt, p->values), bytes) : strcmp(g->text, text))
        r = strcmp(g->name, opt->name) == 0
                ? errtext_fail(reterr, 1, "accepts only one value, but is given twice; remove one")
                : errtext_fail(reterr, 1, "cannot be combined with --%s", g->name);
    *g = (struct given){.name = opt->name, .text = text, .offset = opt->offset};
    return r;
}

static int parse_value(struct parse *p, const struct arg_option *opt, const char *text) {
    struct errtext why;
    int r;

    if (text[0] == '\0' && opt->kind != ARG_TEXT && !p->cmd->empty_resets) {
        errtext_set(p->reterr, "--%s: the value is empty; give a value or omit the option",
                    opt->name);
        return PARSE_REFUSED;
    }
    r = p->cmd->last_value_wins ? args_set(opt, text, p->values, &why)
                                : set_once(p, opt, text, &why);
    if (r == 0 && text[0] == '~' && args_is_path(opt)) { /* a shell leaves --dir=~/x as it is */
        errtext_set(&why, "~ is not expanded here; use the full path");
        r = 1;
    }
    if (r <= 0)
        return r;
    errtext_set(p->reterr, "--%s: %s", opt->name, why.s);
    return PARSE_REFUSED;
}

/* The option's value is the next argument. */
static int parse_next_value(struct parse *p, const struct arg_option *opt) {
    if (args_takes_no_value(opt))
        return parse_value(p, opt, "true");
    if (p->at + 1 >= p->argc) {
        errtext_set(p->reterr, "--%s needs a value: --%s %s", opt->name, opt->name,
                    opt->value_name ? opt->value_name : "VALUE");
        return PARSE_REFUSED;
    }
    p->at++;
    return parse_value(p, opt, p->argv[p->at]);
}

static int parse_long(struct parse *p, const char *arg) {
    const char *name = arg + 2;
    const char *equals = strchr(name, '=');
    size_t len = equals ? (size_t) (equals - name) : strlen(name);
    char word[SUGGEST_WORD_BYTES_MAX], near[PATH_BYTES_MAX];
    struct arg_option opt;

    if (args_find_option(p->cmd, name, len, &opt))
        return equals ? parse_value(p, &opt, equals + 1) : parse_next_value(p, &opt);
    if (strcmp(name, "help") == 0)
        return PARSE_HELP;
    if (p->cmd->abbreviates && find_beginning(p->cmd, name, len, &opt))
        return equals ? parse_value(p, &opt, equals + 1) : parse_next_value(p, &opt);
    (void) snprintf(word, sizeof(word), "%.*s", (int) MIN(len + 2, sizeof(word) - 1), arg);
    if (suggest(p->root, p->cmd, "", word, near))
        errtext_set(p->reterr, "unknown option %s; did you mean %s?", word, near);
    else
        errtext_set(p->reterr, "unknown option %s", word);
    return PARSE_REFUSED;
}

/* `-o json`, `-ojson`, `-f`; letters of flags do not combine. */
static int parse_short(struct parse *p, const char *arg) {
    struct arg_option opt;
    const bool is_known = args_option_words(p->cmd, arg, &opt) > 0;

    if (is_known && arg[2] == '\0')
        return parse_next_value(p, &opt);
    if (is_known && !args_takes_no_value(&opt))
        return parse_value(p, &opt, arg + (arg[2] == '=' ? 3 : 2));
    if (strcmp(arg, "-h") == 0)
        return PARSE_HELP;
    errtext_set(p->reterr, "unknown option %.32s", arg);
    return PARSE_REFUSED;
}

/* Rejects an option that may belong to the command, because no "--" separates the two. */
static int refuse_inner(const struct parse *p) {
    errtext_set(p->reterr, "%.32s may be an option of the command %.64s; write %s", p->inner,
                p->rest[1], p->cmd->positional);
    return PARSE_REFUSED;
}

static int parse_option(struct parse *p, const char *arg) {
    struct arg_option opt;

    if (p->cmd->name_before_command && p->rest_count > 1) {
        p->inner = p->inner ? p->inner : arg;
        if (arg[1] != '-' && args_option_words(p->cmd, arg, &opt) == 0)
            return refuse_inner(p);
    }
    return arg[1] == '-' ? parse_long(p, arg) : parse_short(p, arg);
}

/* Returns true if @arg would begin the command, but is meant for a flag: `--paused true -- ls`. */
static bool is_flag_value(const struct parse *p, const char *arg) {
    struct arg_option opt;
    int end = p->at + 1;

    while (end < p->argc && strcmp(p->argv[end], "--") != 0)
        end++;
    return end + 1 < p->argc && (strcasecmp(arg, "true") == 0 || strcasecmp(arg, "false") == 0) &&
           args_option_words(p->cmd, p->argv[p->at - 1], &opt) > 0 && args_takes_no_value(&opt);
}

static int parse_one(struct parse *p) {
    const char *arg = p->argv[p->at];

    if (!p->options_ended && strcmp(arg, "--") == 0) {
        p->options_ended = true;
        return PARSE_OK;
    }
    if (!p->options_ended && arg[0] == '-' && arg[1] != '\0')
        return parse_option(p, arg);
    /* In NAME COMMAND OPTIONS -- ARGUMENTS, the options can only be those of this program. */
    if (p->inner && !(p->options_ended && p->argv[2] == p->rest[1]))
        return refuse_inner(p);
    if (p->cmd->rest_has_command && p->rest_count == (p->cmd->rest_after_first ? 0U : 1U) &&
        is_flag_value(p, arg)) {
        errtext_set(p->reterr, "%.32s takes no value; give or omit the flag", p->argv[p->at - 1]);
        return PARSE_REFUSED;
    }
    if (p->rest_count == 0)
        p->first_at = p->at;
    p->plain_count += !p->options_ended;
    p->rest[p->rest_count++] = p->argv[p->at];
    if (p->cmd->rest_after_first)
        p->options_ended = true;
    return PARSE_OK;
}

/* Counts the arguments that the synopsis @s names before "--". A bracketed group counts as one. */
static size_t count_named(const char *s, bool with_optional) {
    size_t count = 0;

    for (int depth = 0, first = 1; *s && strncmp(s + (*s == '['), "--", 2) != 0; s++) {
        count += first && (*s != '[' || with_optional);
        depth += (*s == '[') - (*s == ']');
        first = *s == ' ' && depth == 0;
    }
    return count;
}

/* Warns if the first positional may be the first word of the command instead of a name. These
 * orders of the words are not rejected, because released scripts may use them. */
static void warn_about_name(const struct parse *p) {
    if (p->plain_count == 1 || p->rest[0][0] == '-')
        return;
    /* A first word that an option follows is clearly a name. */
    if (p->plain_count == 0 || p->first_at > 1 || p->argv[2] == p->rest[1])
        fprintf(stderr,
                "warning: \"%.64s\" is taken as the name, not as part of the command; write %s\n",
                p->rest[0], p->cmd->positional);
    else if (p->inner)
        fprintf(stderr, "warning: %.32s is not passed to the command; write %s\n", p->inner,
                p->cmd->positional);
}

static int check_rest(const struct parse *p) {
    const char *positional = p->cmd->positional ? p->cmd->positional : "";
    size_t max = p->cmd->rest_max ? p->cmd->rest_max : count_named(positional, true);

    if (p->rest_count < count_named(positional, false)) {
        errtext_set(p->reterr, "missing argument: %s", positional);
        return PARSE_REFUSED;
    }
    if (p->rest_count > max + p->cmd->rest_dashed_max ||
        (p->cmd->rest_dashed_max > 0 && p->plain_count > max)) {
        errtext_set(p->reterr, "unexpected argument \"%.64s\"", p->rest[max]);
        return PARSE_REFUSED;
    }
    for (size_t i = 0; i < p->rest_count; i++) {
        if (p->rest[i][0] == '\0' && (i == 0 || !p->cmd->rest_has_command)) {
            errtext_set(p->reterr, "argument %zu is empty; expected %s", i + 1, positional);
            return PARSE_REFUSED;
        }
    }
    if (p->root && p->cmd->rest_has_command && p->options_ended && p->plain_count > 1) {
        fputs("warning: words before \"--\" are part of the command; the command is:", stderr);
        for (size_t i = 1; i < p->rest_count; i++)
            fprintf(stderr, " %s%s", p->rest[i], i + 1 < p->rest_count ? "" : "\n");
    }
    if (p->root && p->cmd->name_before_command)
        warn_about_name(p);
    return PARSE_OK;
}

static int parse_all(const struct arg_command *root, const struct arg_command *cmd, int argc,
                     char **argv, void *values, char ***ret_rest, size_t *ret_rest_count,
                     struct errtext *reterr) {
    struct parse p = {
        .root = root, .cmd = cmd, .argc = argc, .argv = argv, .values = values, .reterr = reterr};
    _cleanup_(freep) struct given *given = NULL;
    _cleanup_(freep) char **rest = NULL;
    int r;

    ASSERT(argc >= 1);
    ASSERT(ret_rest);
    rest = calloc((size_t) argc, sizeof(*rest));
    given = calloc((size_t) argc, sizeof(*given));
    if (!rest || !given)
        return -ENOMEM;
    p.rest = rest;
    p.given = given;
    if (args_env_read_values(cmd, values, reterr) != 0)
        return PARSE_REFUSED;
    for (p.at = 1; p.at < argc; p.at++) {
        r = parse_one(&p);
        if (r != PARSE_OK)
            return r;
    }
    r = check_rest(&p);
    if (r == PARSE_OK)
        r = args_env_read_lists(cmd, values);
    if (r != PARSE_OK)
        return r;
    *ret_rest_count = p.rest_count;
    *ret_rest = TAKE_PTR(rest);
    return 0;
}

int args_parse(const struct arg_command *cmd, int argc, char **argv, void *values, char ***ret_rest,
               size_t *ret_rest_count, struct errtext *reterr) {
    return parse_all(/* root= */ NULL, cmd, argc, argv, values, ret_rest, ret_rest_count, reterr);
}

/* Returns the value of the option at @argv[@at], which has @words words. */
static const char *value_at(char **argv, int at, int words) {
    const char *equals = strchr(argv[at], '=');

    return words == 2 ? argv[at + 1] : equals ? equals + 1 : "true";
}

void args_warn_overridden(const struct arg_command *cmd, const char *path, int argc, char **argv,
                          FILE *out) {
    struct arg_option o, later;

    for (int i = 1, n; cmd->last_value_wins && i < argc; i += MAX(n, 1)) {
        n = args_option_words(cmd, argv[i], &o);
        for (int k = i + n, m; n > 0 && o.kind != ARG_LIST && k < argc; k += MAX(m, 1)) {
            m = args_option_words(cmd, argv[k], &later);
            if (m == 0 || k + m > argc || strcmp(o.name, later.name) != 0)
                continue;
            if (strcmp(value_at(argv, i, n), value_at(argv, k, m)) != 0)
                fprintf(out, "%s: warning: --%s is given twice, so only its last value applies\n",
                        path, o.name);
            break;
        }
    }
}

/* ---- dispatch ------------------------------------------------------------------------------ */

const struct arg_command *args_child(const struct arg_command *cmd, const char *name) {
    for (size_t i = 0; cmd->children && cmd->children[i]; i++) {
        if (strcmp(cmd->children[i]->name, name) == 0)
            return cmd->children[i];
    }
    for (const struct arg_alias *a = cmd->aliases; a && a->name; a++) {
        if (strcmp(a->name, name) == 0)
            return a->command;
    }
    return NULL;
}

static int refuse_child(const struct arg_command *root, const struct arg_command *cmd,
                        const char *path, const char *word) {
    char near[PATH_BYTES_MAX];

    if (word[0] == '-')
        fprintf(stderr, "%s: %.64s is not a global option; put it after the command\n", path, word);
    else if (strlen(word) < SUGGEST_WORD_BYTES_MAX && suggest(root, cmd, path, word, near))
        fprintf(stderr, "%s: unknown command \"%.64s\"; did you mean %s?\n", path, word, near);
    else
        fprintf(stderr, "%s: unknown command \"%.64s\"; see \"%s --help\"\n", path, word, path);
    return EXIT_CODE_USAGE;
}

static int run_leaf(const struct arg_command *root, const struct arg_command *cmd, const char *path,
                    int argc, char **argv) {
    _cleanup_(freep) void *values = calloc(1, cmd->values_bytes + 1);
    _cleanup_(freep) char **rest = NULL;
    size_t rest_count = 0;
    struct errtext why = {""};
    int r = -ENOMEM;

    if (values) {
        args_defaults(cmd, values);
        r = parse_all(root, cmd, argc, argv, values, &rest, &rest_count, &why);
    }
    if (r == PARSE_OK) {
        args_env_warn_unknown(cmd, path, stderr);
        args_warn_overridden(cmd, path, argc, argv, stderr);
        r = cmd->run(values, rest, rest_count);
    } else if (r == PARSE_HELP) {
        args_help_as_asked(cmd, path, argc - 1, argv + 1, stdout);
        r = EXIT_CODE_OK;
    } else if (r == PARSE_REFUSED) {
        fprintf(stderr, "%s: %s\nSee \"%s --help\".\n", path, why.s, path);
        r = cmd->usage_code ? cmd->usage_code : EXIT_CODE_USAGE;
    } else {
        fprintf(stderr, "%s: out of memory\n", path);
        r = EXIT_CODE_FAILED;
    }
    if (values)
        args_values_done(cmd, values);
    return r;
}

/* Prints the help for a command line such as `chronos help job submit`. @words start at "help".
 * @path is the name of @cmd, and is extended. Returns the exit code. */
static int help_of_descendant(const struct arg_command *root, const struct arg_command *cmd,
                              char *path, size_t path_bytes, char **words, size_t count) {
    const struct arg_command *child = cmd;
    size_t i = 1;

    for (; i < count && cmd->children && words[i][0] != '-' && (child = args_child(cmd, words[i]));
         i++) {
        const size_t used = strlen(path);

        (void) snprintf(path + used, path_bytes - used, " %s", words[i]);
        cmd = child;
    }
    args_help_as_asked(cmd, path, (int) count, words, stdout);
    (void) fflush(stdout); /* the message comes last, where it does not scroll away */
    if (!child && strcmp(words[i], "help") != 0) /* the released exit code is 0 all the same */
        (void) refuse_child(root, cmd, path, words[i]);
    return EXIT_CODE_OK;
}

int args_dispatch(const struct arg_command *root, int argc, char **argv) {
    const struct arg_command *cmd = root;
    char path[PATH_BYTES_MAX];
    struct arg_option o;
    size_t used;
    int at = 1; /* the words of argv before this one, except the first, are global options */

    ASSERT(argc >= 1);
    used = (size_t) snprintf(path, sizeof(path), "%s", root->name);
    while (cmd->children) {
        char *word = at < argc ? argv[at] : NULL;
        const struct arg_command *child;

        if (cmd->run && (!word || word[0] == '\0' || word[0] == '-'))
            break;
        if (!word) {
            args_help_as_asked(cmd, path, 0, argv, stderr);
            return EXIT_CODE_USAGE;
        }
        if (strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0 || strcmp(word, "help") == 0)
            return help_of_descendant(root, cmd, path, sizeof(path), argv + at,
                                      (size_t) (argc - at));
        if (args_option_words(root, word, &o) > 0) {
            at += args_option_words(root, word, &o);
            continue;
        }
        child = args_child(cmd, word);
        if (!child)
            return refuse_child(root, cmd, path, word);
        used += (size_t) snprintf(path + used, sizeof(path) - used, " %s", word);
        ASSERT(used < sizeof(path));
        cmd = child;
        memmove(argv + 2, argv + 1, (size_t) (at - 1) * sizeof(*argv));
        argv[1] = word;
        argc--;
        argv++;
    }
    /* An option of the same name may take a value here, and must not consume the next argument. */
    for (int i = 1; i < at; i += args_option_words(root, argv[i], &o))
        if (args_option_words(cmd, argv[i], &o) > args_option_words(root, argv[i], &o))
            return refuse_child(root, cmd, path, argv[i]);
    return cmd->main ? cmd->main(argc, argv) : run_leaf(root, cmd, path, argc, argv);
}
