/* The reader of crontab/syntax/crontab.h. */
#include "crontab/syntax/crontab.h"

#include "base/map.h"
#include "base/words.h"
#include "crontab/syntax/crontab_escape.h"
#include "crontab/syntax/crontab_grammar.h"
#include "crontab/syntax/crontab_times.h"
#include "crontab/syntax/host_zone.h"
#include "cli/must.h"
#include "lib/cron/cron.h"
#include "lib/job/cron_command.h"
#include "lib/job/cron_rules.h"

#include <ctype.h>
#include <inttypes.h>
#include <string.h>

#define VARIABLES_MAX 256
#define ZONE_SEARCHES_MAX 16
#define SLUG_BYTES_MAX 40
#define NAME_BYTES_MAX 129
#define LABEL_BYTES_MAX 255
#define STORED_BYTES_MAX (8U << 20) /* of a file that any user can have written */
#define ESCAPED_BYTES 20            /* of each byte, at most */
#define BAD_MAILTO "is too long, or has spaces or special characters, so no email is sent"

struct reader {
    const struct crontab_options *o;
    struct arena *arena;
    struct schedule_list list;
    struct buf *notes;
    struct errtext *reterr;
    uint32_t line;
    struct crontab_variable variables[VARIABLES_MAX]; /* the environment of the next entry */
    size_t variables_count;
    const char *time_zone;  /* NULL if no zone can express CRON_TZ */
    unsigned zone_searches; /* that are still allowed */
    const char *shell, *mailto;
    const char *common_rules, *sender_rule, *zone_rule; /* words of CRON_RULES, or "" */
    const char *rules;                                  /* all those words for the last job */
    const char *user;                                   /* of the last job */
    const char *blanks;                                 /* at the end of the current line */
    const char *given_name;                             /* by the comment above, or NULL */
    /* The last job, while no variable has changed. Those that follow share its environment. */
    const Chronos__V1__JobSpec *alike;
    bool full;     /* there are too many variables, and reading ends */
    bool migrated; /* the current line starts with CRONTAB_MIGRATED */
    bool is_valid; /* the daemon of the dialect accepts the current line */
    bool is_run;   /* that daemon would run it as an entry */
    bool and_days; /* the current entry needs day_match: and */
    bool lacks_newline;
    bool is_quiet;    /* the current entry has -n */
    bool is_unlogged; /* cron would not log its start */
    bool user_noted;
    size_t stored_bytes;   /* estimates the size of the entries, each with all its variables */
    bool given_name_used;  /* an entry above has @given_name */
    struct bytesmap names; /* made so far -> how often, as struct made */
};

struct made {
    uint32_t count;
    Chronos__V1__ScheduleSpec *spec; /* that has this name, or NULL */
};

static int refuse(const struct reader *r, const char *what, const char *why) {
    what = r->o->is_lenient ? "" : what;
    errtext_set(r->reterr, "%.128s:%u: %.96s%s%.280s", r->o->name, r->line, what,
                what[0] ? ": " : "", why);
    return 1;
}

/* Refuses an entry that has no effect under cron either. */
static int refuse_idle(struct reader *r, const char *what, const char *why) {
    r->is_run = false;
    return refuse(r, what, why);
}

static void note(struct reader *r, const char *what, const char *why) {
    must_print(r->notes, "%.128s:%u: %.200s: %s\n", r->o->name, r->line, what, why);
}

static const char *skip_space(const char *s) {
    return s + strspn(s, " \t");
}

/* The word at *p as a new text; *p moves behind it and the space after it. */
static const char *take_word(struct reader *r, const char **p) {
    size_t len = strcspn(*p, " \t");
    const char *word = must_have(arena_printf(r->arena, "%.*s", (int) len, *p));

    *p = skip_space(*p + len);
    return word;
}

/* ---- assignments ------------------------------------------------------------------------------
 */

/* NAME = VALUE, with quotes around either. False: it is none. */
static bool split_assignment(struct reader *r, const char *line, const char **ret_name,
                             const char **ret_value) {
    const char *p = line, *name;
    size_t len;
    char quote = *p == '"' || *p == '\'' ? *p++ : '\0';

    len = 0;
    while (isalnum((unsigned char) p[len]) || p[len] == '_')
        len++;
    if (len == 0 || isdigit((unsigned char) p[0]) || (quote && p[len] != quote))
        return false;
    name = must_have(arena_printf(r->arena, "%.*s", (int) len, p));
    p = skip_space(p + len + (quote ? 1 : 0));
    if (*p != '=')
        return false;
    p = skip_space(p + 1);
    len = strlen(p);
    while (len > 0 && (p[len - 1] == ' ' || p[len - 1] == '\t'))
        len--;
    if (len >= 2 && (*p == '"' || *p == '\'') && p[len - 1] == *p) {
        p++;
        len -= 2;
    }
    *ret_name = name;
    *ret_value = must_have(arena_printf(r->arena, "%.*s", (int) len, p));
    return true;
}

static int set_variable(struct reader *r, const char *name, const char *value) {
    r->alike = NULL;
    for (size_t i = 0; i < r->variables_count; i++) {
        if (strcmp(r->variables[i].name, name) == 0) {
            r->variables[i].value = value;
            return 0;
        }
    }
    r->full = r->variables_count == VARIABLES_MAX;
    if (r->full)
        return refuse(r, name, "a crontab can set at most 256 variables");
    r->variables[r->variables_count++] = (struct crontab_variable){.name = name, .value = value};
    return 0;
}

static void unset_variable(struct reader *r, const char *name) {
    size_t kept = 0;

    r->alike = NULL;
    for (size_t i = 0; i < r->variables_count; i++)
        if (strcmp(r->variables[i].name, name) != 0)
            r->variables[kept++] = r->variables[i];
    r->variables_count = kept;
}

/* Debian's cron also removes trailing blanks inside the quotes, and then a second pair of quotes.
 */
static const char *trim_like_debian(struct reader *r, const char *value) {
    size_t len = strlen(value);

    while (len > 0 && isblank((unsigned char) value[len - 1]))
        len--;
    if (len >= 2 && (*value == '"' || *value == '\'') && value[len - 1] == *value) {
        value++;
        len -= 2;
    }
    return must_have(arena_printf(r->arena, "%.*s", (int) len, value));
}

static void set_zone(struct reader *r, const char *value) {
    const bool is_cronie = r->o->dialect.family == CRON_CRONIE;

    if (!is_cronie && strcmp(value, r->o->time_zone) != 0)
        note(r, "CRON_TZ", "applies to the entries below it, although " CRONTAB_ZONE_NOTE);
    r->time_zone = !is_cronie ? value
                   : value[0] ? host_zone_resolve(value, &r->zone_searches, r->arena)
                              : r->o->time_zone;
    if (value[0] && r->time_zone && !strstr(value, r->time_zone))
        note(r, "CRON_TZ",
             must_have(arena_printf(
                 r->arena, "names no time zone of this host; as under cron, the entries follow %s",
                 r->time_zone)));
    r->zone_rule = is_cronie && r->time_zone && strlen(value) <= LABEL_BYTES_MAX &&
                           !strchr(value, ' ') && crontab_is_plain(value)
                       ? must_have(arena_printf(r->arena, " " CRON_RULE_SET "CRON_TZ=%s", value))
                       : "";
}

static int set_recipients(struct reader *r, const char *value) {
    const char *to =
        r->o->dialect.sends_no_mail ? "" : cron_dialect_addresses(&r->o->dialect, value, r->arena);
    char plain[LABEL_BYTES_MAX + 1];
    const bool is_valid = to && strcmp(words_plain(to, plain, sizeof(plain)), to) == 0;

    r->mailto = is_valid ? to : "";
    if (!is_valid && r->o->is_lenient)
        return refuse(r, "", "MAILTO " BAD_MAILTO);
    if (!is_valid)
        note(r, "MAILTO", BAD_MAILTO);
    return 0;
}

/* Without a rule, the worker uses the job's user under cronie, and otherwise MAILFROM or root. */
static void set_sender(struct reader *r, const char *value) {
    const char *from = cron_dialect_addresses(&r->o->dialect, value, r->arena);

    if (r->o->dialect.family != CRON_CRONIE)
        from = from ? NULL : "root";
    r->sender_rule = from && from[0] && strlen(from) <= LABEL_BYTES_MAX
                         ? must_have(arena_printf(r->arena, " " CRON_RULE_FROM "%s", from))
                         : "";
}

static int assign(struct reader *r, const char *name, const char *value) {
    const enum cron_family family = r->o->dialect.family;
    int rc = 0;

    if (family == CRON_DEBIAN)
        value = trim_like_debian(r, value);
    if (strcmp(name, "CRON_TZ") == 0 && family != CRON_DEBIAN) {
        set_zone(r, value);
        return 0;
    }
    if (strcmp(name, "CRON_TZ") == 0)
        note(r, name, "does not change the times, because " CRONTAB_ZONE_NOTE);
    if (strcmp(name, "SHELL") == 0) {
        r->shell = value[0] == '/' || r->o->is_lenient ? value : r->shell;
        if (value[0] != '/')
            return refuse(r, "", "SHELL: must be an absolute path");
    }
    if (strcmp(name, "MAILTO") == 0)
        rc = set_recipients(r, value);
    if (strcmp(name, "MAILFROM") == 0)
        set_sender(r, value);
    if (strncmp(name, "CHRONOS_", 8) == 0 && !r->o->is_lenient)
        return refuse(r, name, "variables that start with CHRONOS_ are reserved");
    if (strcmp(name, CRON_RULES) == 0 && !r->o->is_lenient)
        return refuse(r, name, "this variable is reserved");
    if (strcmp(name, CRON_GUARDS) == 0 && value[0] &&
        !words_have("on off", ' ', value, strlen(value)))
        note(r, name, "must be on or off; this value counts as off");
    if (strcmp(name, CRON_MOUNTS) == 0 && value[0] &&
        !words_have("required optional", ' ', value, strlen(value)))
        note(r, name, "must be required or optional; this value counts as required");
    if (strcmp(name, "RANDOM_DELAY") == 0)
        note(r, name, "has no effect in Chronos, and is only passed to the command");
    /* Cron overrides LOGNAME, and the shell is /bin/sh anyway. */
    if (strcmp(name, "LOGNAME") != 0 &&
        (strcmp(name, "SHELL") != 0 || strcmp(value, "/bin/sh") != 0))
        return set_variable(r, name, value) || rc;
    unset_variable(r, name);
    return 0;
}

/* ---- the command ------------------------------------------------------------------------------
 */

/* Split at the first % that is not escaped; \% is a %, further ones are newlines of the input. In
 * the command, but not in the input, two backslashes are one, except under cronie. *ret_input
 * NULL = none. */
static void split_input(struct reader *r, const char *text, char **ret_command, char **ret_input) {
    size_t len = strlen(text);
    char *out = must_have(arena_alloc(r->arena, len + 2)), *at = out;
    bool escaped = false;

    *ret_command = out;
    *ret_input = NULL;
    for (const char *p = text; *p; p++) {
        if (escaped && *p == '\\' && !*ret_input) {
            at = stpcpy(at, r->o->dialect.family == CRON_CRONIE ? "\\\\" : "\\");
            escaped = false;
            continue;
        }
        if (escaped && *p != '%')
            *at++ = '\\';
        if (!escaped && *p == '%') {
            *at++ = *ret_input ? '\n' : '\0';
            if (!*ret_input)
                *ret_input = at;
            continue;
        }
        escaped = *p == '\\';
        if (!escaped)
            *at++ = *p;
    }
    if (escaped)
        *at++ = '\\';
    *at = '\0';
}

/* Whether a line of @text begins with @word: then the word cannot end it. */
static bool has_line(const char *text, const char *word) {
    size_t len = strlen(word);

    for (const char *p = text; p; p = strchr(p, '\n') ? strchr(p, '\n') + 1 : NULL) {
        if (strncmp(p, word, len) == 0)
            return true;
    }
    return false;
}

static char *script_with_input(struct reader *r, const char *input, const char *last) {
    const char *end = "CRON_INPUT";
    size_t len = strlen(input);

    while (has_line(input, end))
        end = must_have(arena_printf(r->arena, "%s_", end));
    return must_have(arena_printf(r->arena, "exec <<'%s'\n%s%s%s\n%s", end, input,
                                  len > 0 && input[len - 1] == '\n' ? "" : "\n", end, last));
}

static void set_argv(struct reader *r, Chronos__V1__JobSpec *job, const char *const *argv,
                     size_t count) {
    job->command = must_have(arena_zalloc(r->arena, sizeof(*job->command)));
    chronos__v1__command__init(job->command);
    job->command->argv = must_have(arena_memdup(r->arena, argv, count * sizeof(*argv)));
    job->command->n_argv = count;
    job->payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_COMMAND;
}

static int set_payload(struct reader *r, Chronos__V1__JobSpec *job, const char *text) {
    bool sh = strcmp(r->shell, "/bin/sh") == 0;
    char *command, *input;
    const char *script;

    split_input(r, text, &command, &input);
    if (!command[0])
        return refuse_idle(r, "", "the command is empty");
    if (input)
        note(r, "%",
             "ends the command, as in cron, and the rest is its standard input; write \\% for a "
             "literal percent sign");
    input = input ? must_have(arena_printf(r->arena, "%s%s", input, r->blanks)) : NULL;
    if (input && !input[0] && r->o->dialect.family != CRON_ANY)
        input = NULL;
    script = command;
    if (input)
        script = script_with_input(r, input, sh ? command : CRON_COMMAND_OTHER_SHELL);
    if (sh) {
        job->shell = (char *) (uintptr_t) script;
        job->payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL;
    } else if (input) {
        set_argv(r, job, (const char *[]){"/bin/sh", "-c", script, r->shell, command}, 5);
    } else {
        set_argv(r, job, (const char *[]){r->shell, "-c", command}, 3);
    }
    return 0;
}

/* ---- names ------------------------------------------------------------------------------------
 */

static uint32_t hash(uint32_t h, const char *text) {
    for (const char *p = text; *p; p++)
        h = (h ^ (uint8_t) *p) * 16777619U;
    return h * 16777619U;
}

static uint32_t identity(const char *user, const char *command) {
    uint32_t h = hash(2166136261U, user);

    for (const char *p = command; *p; p++)
        h = (h ^ (uint8_t) *p) * 16777619U;
    return h;
}

static struct made *made_of(struct reader *r, char *name) {
    struct slice key = slice_of(name, strlen(name));
    struct made *m = bytesmap_get(&r->names, key);

    if (!m) {
        m = must_have(arena_zalloc(r->arena, sizeof(*m)));
        must_do(bytesmap_put(&r->names, key, m));
    }
    return m;
}

/* Returns the name in a line `# chronos: NAME`, or NULL if @line is not such a line. The name is
 * not validated, and it may be empty. */
static char *name_in_comment(struct reader *r, const char *line) {
    static const char mark[] = "# chronos:";
    const char *p = skip_space(line);

    if (strncmp(p, mark, strlen(mark)) != 0)
        return NULL;
    p += strlen(mark);
    if (*p && !strchr(" \t\r", *p))
        return NULL;
    p = skip_space(p);
    return must_have(arena_printf(r->arena, "%.*s", (int) strcspn(p, " \t\r"), p));
}

/* Reserves the names in comments, so that make_name() never generates one of them. */
static void reserve_given_names(struct reader *r, const char *text, size_t len) {
    char *rest = must_have(arena_printf(r->arena, "%.*s", (int) len, text));

    while (rest) {
        char *name = name_in_comment(r, strsep(&rest, "\n"));

        if (name)
            made_of(r, name)->count = 1;
    }
}

static bool is_name_character(char c) {
    return isalnum((unsigned char) c) || c == '.' || c == '_' || c == '-';
}

static int check_given_name(struct reader *r) {
    const char *p = r->given_name;

    while (is_name_character(*p))
        p++;
    if (p > r->given_name && *p == '\0' &&
        (p - r->given_name < NAME_BYTES_MAX || !r->o->is_lenient))
        return 0;
    if (r->o->is_lenient) { /* for cron, it is only a comment */
        r->given_name = NULL;
        return 0;
    }
    return refuse(r, "",
                  "the `# chronos:` comment above this entry needs a name that consists of "
                  "letters, digits, '.', '_' and '-'");
}

/* "backup.sh-1f2e3d4c": the command's first word, and a hash of whose it is and all of it. Equal
 * ones are numbered. */
static char *make_name(struct reader *r, const char *user, const char *command) {
    size_t len = strcspn(command, " \t;|&<>%");
    const char *word = command;
    char slug[SLUG_BYTES_MAX + 1], *name;
    size_t used = 0;
    struct made *m;

    for (const char *p = command; p < command + len; p++) {
        if (*p == '/' && p + 1 < command + len)
            word = p + 1;
    }
    for (const char *p = word; p < command + len && used < SLUG_BYTES_MAX; p++)
        slug[used++] = is_name_character(*p) ? *p : '_';
    slug[used] = '\0';
    name = must_have(arena_printf(r->arena, "%s%s-%08" PRIx32, r->o->prefix,
                                  used > 0 ? slug : "entry", identity(user, command)));
    m = made_of(r, name);
    while (m->count++ > 0) {
        char *numbered = must_have(arena_printf(r->arena, "%s-%" PRIu32, name, m->count));

        if (made_of(r, numbered)->count++ == 0)
            return numbered;
    }
    return name;
}

/* ---- entries ----------------------------------------------------------------------------------
 */

#define SIXTH_FIELD "unexpected sixth time field; a crontab has five fields and no seconds"

static int take_fields(struct reader *r, const char **p, const char **ret) {
    enum { DAY = 2, WEEKDAY = 4 };
    const char *fields[5], *written[5];
    const char *why = NULL, *day;
    struct buf out = {.max = CRON_TEXT_BYTES_MAX * 4};

    for (size_t i = 0; i < ARRAY_LEN(fields); i++) {
        if (!**p)
            return refuse(r, "", "an entry needs five time fields and a command");
        fields[i] = written[i] = take_word(r, p);
        if (r->is_valid)
            fields[i] = crontab_grammar_field(&r->o->dialect, written[i], i, r->arena);
    }
    /* If both are restricted, either may match. One that matches nothing then has no effect. */
    if (written[DAY][0] != '*' && written[WEEKDAY][0] != '*' &&
        !fields[DAY][0] != !fields[WEEKDAY][0])
        fields[fields[DAY][0] ? WEEKDAY : DAY] = "*";
    for (size_t i = 0; i < ARRAY_LEN(fields); i++) {
        /* The schedule of a line that an earlier release has migrated keeps running. */
        fields[i] = !fields[i][0] && r->migrated ? written[i] : fields[i];
        if (!fields[i][0])
            return refuse_idle(
                r, "",
                "as under cron, the entry never runs, because a reversed range such as "
                "22-6 or mon-sun matches nothing");
    }
    if (r->is_valid)
        must_print(&out, "%s %s %s %s %s", fields[0], fields[1], fields[2], fields[3], fields[4]);
    else
        why = crontab_times(fields, r->arena, &out);
    *ret = must_have(arena_printf(r->arena, "%.*s", (int) out.len, (const char *) out.data));
    buf_done(&out);
    if (why)
        return refuse(r, *ret, why);
    /* Both day fields must match if one starts with a star. An expression has no star for a single
     * value, such as every 100th day. */
    day = strchr(strchr(*ret, ' ') + 1, ' ') + 1;
    r->and_days = (written[DAY][0] == '*' || written[WEEKDAY][0] == '*') && !strchr("*?", *day) &&
                  !strchr("*?", strrchr(*ret, ' ')[1]);
    return 0;
}

/* The five fields, or the word with '@', with one space between them, or NULL if no date matches
 * them. 1 = refused. */
static int take_expression(struct reader *r, const char **p, const char **ret) {
    struct errtext why = {""};
    struct cron c;
    int rc = 0;

    r->and_days = false;
    if (**p == '@')
        *ret = take_word(r, p);
    else
        rc = take_fields(r, p, ret);
    if (rc == 0 && **p == '*') /* as cronie has it */
        return refuse(r, "", SIXTH_FIELD);
    if (rc != 0)
        return rc;
    rc = cron_parse(*ret, "", r->and_days, &c, &why);
    if (rc == CRON_E_NO_DATE) { /* a common way to disable an entry */
        note(r, *ret, "skipped, because no date matches");
        *ret = NULL;
        return 0;
    }
    if (rc == ERR_CONFIG)
        return refuse(r, *ret, why.s);
    must_do(rc);
    return 0;
}

static void set_labels(struct reader *r, Chronos__V1__ScheduleSpec *spec, const char *user) {
    const struct schedule_field *labels = schedule_field_of("labels", /* job= */ false);

    if (user[0] && r->o->users_as_labels)
        schedule_field_put(labels, &spec->base, CRONTAB_USER_LABEL, user, r->arena);
    if (r->o->host) {
        schedule_field_put(labels, &spec->base, CRONTAB_HOST_LABEL, r->o->host, r->arena);
        schedule_field_put(labels, &spec->base, CRONTAB_FILE_LABEL, r->o->file, r->arena);
    }
    if (r->and_days)
        schedule_field_put(labels, &spec->base, CRONTAB_DAYS_LABEL, "and", r->arena);
    if (r->mailto)
        schedule_field_put(labels, &spec->base, CRONTAB_MAILTO_LABEL, r->mailto, r->arena);
}

static void set_environment(struct reader *r, const char *user, Chronos__V1__JobSpec *job) {
    const struct schedule_field *env = schedule_field_of("env", /* job= */ true);
    const bool is_cronie = r->o->dialect.family == CRON_CRONIE, sets_user = is_cronie && user[0];
    const bool skips_pam = is_cronie && r->o->user_column && strcmp(user, "root") == 0;
    const char *rules = must_have(
        arena_printf(r->arena, "%s%s%s%s%s%s", r->common_rules, r->zone_rule, r->sender_rule,
                     skips_pam ? " " CRON_RULE_NO_PAM : "", r->is_quiet ? " " CRON_RULE_QUIET : "",
                     r->is_unlogged ? " " CRON_RULE_NO_LOG : ""));

    if (user[0] && !r->o->users_as_labels)
        job->user = (char *) (uintptr_t) user;
    job->working_dir = (char *) (uintptr_t) "~";
    if (r->alike && strcmp(rules, r->rules) == 0 && (!sets_user || strcmp(user, r->user) == 0)) {
        job->env = r->alike->env;
        job->n_env = r->alike->n_env;
        job->working_dir = r->alike->working_dir;
        return;
    }
    r->alike = job;
    r->rules = rules;
    r->user = user;
    if (rules[0])
        schedule_field_add(env, &job->base, CRON_RULES, rules + 1, r->arena);
    if (sets_user) /* stored schedules have this variable, and must not appear changed */
        schedule_field_add(env, &job->base, "USER", user, r->arena);
    for (size_t i = 0; i < r->variables_count; i++) {
        const struct crontab_variable *v = &r->variables[i];

        if (crontab_needs_export(v) || (sets_user && strcmp(v->name, "USER") == 0))
            continue;
        schedule_field_add(env, &job->base, v->name, v->value, r->arena);
        if (strcmp(v->name, "HOME") == 0 && v->value[0] == '/')
            job->working_dir = (char *) (uintptr_t) v->value;
    }
}

/* A definition that does what cron would. */
static int build(struct reader *r, const char *expression, const char *user, const char *command,
                 Chronos__V1__ScheduleSpec **ret) {
    Chronos__V1__ScheduleSpec *spec = must_have(arena_zalloc(r->arena, sizeof(*spec)));
    Chronos__V1__JobSpec *job = must_have(arena_zalloc(r->arena, sizeof(*job)));
    int rc;

    chronos__v1__schedule_spec__init(spec);
    chronos__v1__job_spec__init(job);
    spec->job = job;
    spec->time_zone = (char *) (uintptr_t) r->time_zone;
    if (r->and_days)
        spec->day_match = CHRONOS__V1__DAY_MATCH__DAY_MATCH_AND;
    cron_entry_set_policies(spec, cron_is_reboot(expression));
    rc = set_payload(r, job, command);
    if (rc == 0 && r->o->is_lenient)
        crontab_escape(r->variables, r->variables_count, job, r->arena);
    set_labels(r, spec, user);
    set_environment(r, user, job);
    spec->name = r->given_name ? (char *) (uintptr_t) r->given_name : make_name(r, user, command);
    if (rc == 0 && strlen(spec->name) >= NAME_BYTES_MAX)
        return refuse(r, spec->name, "the name is longer than 128 bytes");
    *ret = spec;
    return rc;
}

static void append(struct reader *r, Chronos__V1__ScheduleSpec *spec) {
    const char *place = must_have(arena_printf(r->arena, "%.128s:%u", r->o->name, r->line));

    made_of(r, spec->name)->spec = spec;
    schedule_list_add(&r->list, spec, place, SCHEDULE_PAUSE_UNSAID, r->arena);
    if (r->o->on_entry)
        r->o->on_entry(r->o->arg, &(struct crontab_entry){.spec = spec,
                                                          .place = place,
                                                          .named = r->given_name != NULL,
                                                          .migrated = r->migrated});
}

/* The schedule that lines of the same given name already made, or NULL. 1 = refused. */
static int find_merged(struct reader *r, Chronos__V1__ScheduleSpec *spec,
                       Chronos__V1__ScheduleSpec **ret) {
    Chronos__V1__ScheduleSpec above;
    struct arena scratch = {.max_bytes = 16 * CRONTAB_BYTES_MAX};
    bool differs;

    *ret = r->given_name ? made_of(r, spec->name)->spec : NULL;
    if (!*ret)
        return 0;
    above = **ret;
    above.n_cron = 0; /* @spec has none yet */
    differs = schedule_spec_changes(&above, spec, &scratch);
    arena_done(&scratch);
    return differs
               ? refuse(r, spec->name, "an earlier entry has the same name but a different command")
               : 0;
}

/* What stands between the times and the command. 1 = refused. */
static int take_user(struct reader *r, const char **p, const char **ret) {
    *ret = r->o->user ? r->o->user : "";
    if (r->o->user_column)
        *ret = take_word(r, p);
    if (strchr(*ret, '/'))
        return refuse_idle(r, *ret,
                           "not a valid user name; if the crontab has no user column, specify "
                           "--user-column=false");
    if (r->o->dialect.family == CRON_CRONIE && (**ret == '-' || strchr(*ret, ':')))
        return refuse_idle(r, "", "cron ignores this line, which has an invalid user name");
    if (**p == '-' && r->o->dialect.family != CRON_ANY && !r->o->dialect.has_quiet && !r->migrated)
        return refuse_idle(r, "",
                           "the entry cannot run, because this cron has no options such as -n");
    r->is_quiet = strncmp(*p, "-n", 2) == 0 && isblank((unsigned char) (*p)[2]);
    *p = r->is_quiet ? skip_space(*p + 3) : *p;
    r->is_quiet = r->is_quiet && r->o->dialect.has_quiet;
    if (!**p)
        return refuse_idle(r, "",
                           r->o->user_column
                               ? "an entry needs a user and a command after the time fields"
                               : "the command is missing");
    if (**p == '-')
        return refuse_idle(r, take_word(r, p), "-n is the only option allowed before a command");
    if (!(r->o->is_lenient && r->is_run) && **p != '%' &&
        (**p == '*' || strspn(*p, "0123456789*?,-") == strcspn(*p, " \t%")))
        return refuse(r, "", SIXTH_FIELD);
    return 0;
}

/* Returns 1 if the entry @line makes a leniently read file too large. */
static int count_entry(struct reader *r, const char *line) {
    r->stored_bytes += strlen(line) * (crontab_is_plain(line) ? 1 : ESCAPED_BYTES);
    for (const struct crontab_variable *v = r->variables; v < r->variables + r->variables_count;
         v++)
        r->stored_bytes +=
            strlen(v->name) + strlen(v->value) * (crontab_needs_export(v) ? ESCAPED_BYTES : 1);
    r->full = r->stored_bytes > STORED_BYTES_MAX;
    return r->full ? refuse(r, "",
                            "the entries and their variables exceed 8 MiB, so the rest of the file "
                            "is ignored")
                   : 0;
}

static int read_entry(struct reader *r, const char *line) {
    const char *p = line + (line[0] == '-'); /* cronie does not log such an entry */
    const char *expression = "", *user = "";
    Chronos__V1__ScheduleSpec *spec = NULL, *merged = NULL;
    int rc = take_expression(r, &p, &expression);

    /* Only mirrored entries are logged. */
    r->is_unlogged =
        r->o->is_lenient && !r->migrated && (line[0] == '-' || r->o->dialect.logs_no_start);
    if (rc == 0)
        rc = take_user(r, &p, &user);
    if (rc != 0 || !expression)
        return rc;
    if (r->shell[0] != '/')
        return refuse_idle(r, "", "the entry cannot run, because SHELL is not an absolute path");
    if (!r->time_zone)
        return refuse(r, "",
                      "the entry does not run, because no time zone was found for its CRON_TZ; use "
                      "a name such as Europe/Paris");
    if (user[0] && r->o->users_as_labels && !r->user_noted) {
        r->user_noted = true;
        note(r, user,
             "users are recorded in the label " CRONTAB_USER_LABEL
             "; jobs run as the worker's user");
    }
    /* Under cron, each line runs, even at the same time as another line of that name. */
    if (r->o->is_lenient && !r->migrated && r->given_name &&
        made_of(r, (char *) (uintptr_t) r->given_name)->spec)
        r->given_name = NULL;
    rc = r->given_name ? check_given_name(r) : 0;
    if (rc == 0 && r->o->is_lenient)
        rc = count_entry(r, line);
    if (rc == 0)
        rc = build(r, expression, user, p, &spec);
    if (rc != 0)
        return rc;
    rc = find_merged(r, spec, &merged);
    if (rc != 0 && r->given_name &&
        r->given_name_used) { /* It is not a further time of that job. */
        r->given_name = NULL;
        spec->name = make_name(r, user, p);
        merged = NULL;
        rc = 0;
    }
    if (rc != 0)
        return rc;
    r->given_name_used = true;
    if (!merged)
        append(r, spec);
    return schedule_field_set(schedule_field_of("cron", /* job= */ false),
                              merged ? &merged->base : &spec->base, expression, r->arena, NULL);
}

/* Returns 1 if cronie ignores @line. Debian's cron ignores whole files, which the caller checks. */
static int check_grammar(struct reader *r, const char *line) {
    const struct cron_dialect *d = &r->o->dialect;
    const char *fault =
        d->family == CRON_ANY ? NULL : crontab_grammar_fault(d, line, r->o->user_column);

    if (!fault && line[0] == '-' && !r->o->user_column && r->o->user &&
        strcmp(r->o->user, "root") != 0)
        fault = "starts with -, which only root may use";
    r->is_valid = d->family != CRON_ANY && !fault;
    if (!fault && r->lacks_newline)
        fault = "does not end with a newline";
    r->is_run = r->is_valid && !fault && !r->migrated && !crontab_grammar_is_assignment(d, line);
    return fault && d->family == CRON_CRONIE && !r->migrated
               ? refuse(
                     r, "",
                     must_have(arena_printf(r->arena, "cron ignores this line, which %s", fault)))
               : 0;
}

static int read_line(struct reader *r, const char *text) {
    const char *line, *name, *value;

    r->migrated = strncmp(text, CRONTAB_MIGRATED, strlen(CRONTAB_MIGRATED)) == 0;
    line = skip_space(text + (r->migrated ? strlen(CRONTAB_MIGRATED) : 0));
    if (*line == '\0') {
        r->given_name = NULL;
        return 0;
    }
    if (*line == '#') {
        r->given_name = name_in_comment(r, line);
        r->given_name_used = false;
        return 0;
    }
    for (const char *p = line; *p && !r->o->is_lenient; p++) {
        if (((unsigned char) *p < 0x20 && *p != '\t') || *p == 0x7f)
            return refuse(r, "", "the line contains a control character");
    }
    if (!r->o->is_lenient && !crontab_is_plain(line))
        return refuse(
            r, "",
            "the line is not valid UTF-8; convert the file with iconv -f latin1 -t utf-8 FILE");
    if (check_grammar(r, line) != 0)
        return 1;
    if (split_assignment(r, line, &name, &value))
        return assign(r, name, value);
    if (!r->o->is_lenient || (line[strcspn(line, " \t=")] != '=' &&
                              !crontab_grammar_is_assignment(&r->o->dialect, line)))
        return read_entry(r, line);
    return refuse_idle(r, "",
                       "this variable is not set, because its name is not a shell identifier; pass "
                       "it with env(1)");
}

/* Reads the line at @text. The blanks at its end matter only as part of an entry's input. */
static int read_raw_line(struct reader *r, const char *text, size_t len) {
    const size_t whole = len;
    char *blanks;

    r->is_run = memchr(text, '\0', len); /* cron may run the text before it */
    if (!r->o->is_lenient && len > 1 && memchr(text, '\r', len - 1) && text[len - 2] != '\r')
        return refuse(r, "",
                      "the line contains a carriage return; lines must end with a line feed");
    if (r->is_run)
        return refuse(r, "", "the line contains a NUL byte; the file may be UTF-16");
    while (len > 0 && strchr(" \t\r", text[len - 1]) && (len < 2 || text[len - 2] != '\\'))
        len--;
    r->blanks = blanks = must_have(arena_printf(r->arena, "%.*s", (int) (whole - len), text + len));
    blanks[strcspn(blanks, "\r")] = '\0';
    return read_line(r, must_have(arena_printf(r->arena, "%.*s", (int) len, text)));
}

/* All lines that are refused are told; *reterr keeps the first. */
static int read_lines(struct reader *r, const char *text, size_t len) {
    struct errtext first = {""}, *reterr = r->reterr;
    struct errtext why;
    size_t faults = 0;

    r->reterr = &why;
    for (size_t at = 0; at < len && !r->full;) {
        const char *end = memchr(text + at, '\n', len - at);
        size_t n = end ? (size_t) (end - (text + at)) : len - at;

        r->line++;
        r->lacks_newline = !end;
        why.s[0] = '\0';
        if (read_raw_line(r, text + at, n) != 0) {
            if (faults++ == 0)
                first = why;
            if (r->o->faults)
                must_print(r->o->faults, "%s\n", why.s);
            if (r->o->lost && (r->is_run || r->full))
                must_print(r->o->lost, "%s\n", why.s);
        }
        at += n + 1;
    }
    r->reterr = reterr;
    if (faults > 0 && reterr)
        *reterr = first;
    return faults > 0;
}

int crontab_read(const char *text, size_t len, const struct crontab_options *o, struct arena *arena,
                 struct schedule_list *ret, struct buf *notes, struct errtext *reterr) {
    struct reader r = {.o = o,
                       .arena = arena,
                       .notes = notes,
                       .reterr = reterr,
                       .time_zone = must_have(arena_strdup(arena, o->time_zone)),
                       .zone_searches = ZONE_SEARCHES_MAX,
                       .shell = "/bin/sh",
                       .mailto = o->dialect.sends_no_mail ? "" : NULL,
                       .common_rules = cron_dialect_rules(&o->dialect, arena),
                       .sender_rule = "",
                       .zone_rule = ""};
    const char *sender = cron_dialect_getenv(&o->dialect, "MAILFROM", arena);
    /* A byte order mark, as editors of other systems write it, is none of the first line. */
    size_t at = o->dialect.family != CRON_CRONIE && len >= 3 && memcmp(text, "\xef\xbb\xbf", 3) == 0
                    ? 3
                    : 0;
    int rc;

    ASSERT(text && ret);
    if (len > CRONTAB_BYTES_MAX) {
        errtext_set(reterr, "%.128s: the file is larger than 16MiB", o->name);
        return 1;
    }
    if (len >= 2 && (memcmp(text, "\xff\xfe", 2) == 0 || memcmp(text, "\xfe\xff", 2) == 0)) {
        errtext_set(reterr,
                    "%.128s: the file is UTF-16; convert it with iconv -f utf-16 -t utf-8 FILE",
                    o->name);
        return 1;
    }
    if (sender && o->dialect.inherits_sender)
        set_sender(&r, sender);
    bytesmap_init(&r.names);
    reserve_given_names(&r, text + at, len - at);
    rc = read_lines(&r, text + at, len - at);
    bytesmap_done(&r.names);
    if (rc == 0)
        *ret = r.list;
    return rc;
}

bool crontab_is_daemons_variable(const Chronos__V1__JobSpec *job, size_t i) {
    return strcmp(job->env[i]->key, CRON_RULES) == 0 ||
           (strcmp(job->env[i]->key, "USER") == 0 && strcmp(job->env[i]->value, job->user) == 0);
}

bool crontab_is_entry(const char *line, struct arena *arena) {
    struct reader r = {.arena = arena};
    const char *p = skip_space(line), *ignored;

    return !strchr("#\r\n", *p) && !split_assignment(&r, p, &ignored, &ignored);
}

const char *crontab_mailto(const Chronos__V1__ScheduleSpec *spec) {
    for (size_t i = 0; i < spec->n_labels; i++)
        if (strcmp(spec->labels[i]->key, CRONTAB_MAILTO_LABEL) == 0)
            return spec->labels[i]->value;
    return NULL;
}

const char *crontab_recipients(const Chronos__V1__ScheduleSpec *spec) {
    const char *mailto = crontab_mailto(spec);

    return mailto               ? mailto
           : spec->job->user[0] ? spec->job->user
                                : schedule_spec_label(spec, CRONTAB_USER_LABEL);
}

const char *crontab_sixth_word(const char *line, struct arena *arena, const char **ret_next) {
    struct reader r = {.arena = arena};
    const char *p = skip_space(line), *word;

    if (!crontab_is_entry(line, arena))
        return NULL;
    for (int i = p[*p == '-'] == '@' ? 4 : 0; i < 5; i++)
        (void) take_word(&r, &p);
    word = take_word(&r, &p);
    if (!*p)
        return NULL;
    *ret_next = take_word(&r, &p);
    return word;
}
