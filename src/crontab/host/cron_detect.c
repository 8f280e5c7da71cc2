/* A record has four lines with the dialect, its additions, the spool and the daemon's arguments.
 * The daemon's variables follow, one on each line. */
#include "crontab/host/cron_detect.h"

#include "cli/must.h"
#include "crontab/host/cron_daemon.h"
#include "crontab/host/cron_unit.h"
#include "crontab/syntax/host_zone.h"
#include "platform/os/files.h"

#include <glob.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define FILE_BYTES_MAX ((size_t) 8 * 1024 * 1024)
#define PROC_BYTES_MAX ((size_t) 256 * 1024)
#define BLANKS " \t"
#define SYSTEMD_PATH "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"

struct facts {
    struct arena *arena;
    const char *name, *additions, *spool, *arguments, *environment;
    struct cron_unit unit;
};

#define FORMAT(f, ...) ((char *) must_have(arena_printf((f)->arena, __VA_ARGS__)))

/* Returns the content of @path, followed by a NUL. It is empty if the file cannot be read. */
static struct slice read_file(struct facts *f, const char *path) {
    struct stat st;
    const size_t size = stat(path, &st) < 0 || !S_ISREG(st.st_mode) ? 0
                        : st.st_size == 0                           ? PROC_BYTES_MAX
                                          : MIN((size_t) st.st_size, FILE_BYTES_MAX);
    char *data = must_have(arena_zalloc(f->arena, size + 1));
    const ssize_t len = size > 0 ? files_read_text(path, data, size + 1) : 0;

    return slice_of(data, (size_t) MAX(len, 0));
}

static bool exists(const char *pattern) {
    glob_t found;
    const bool any = glob(pattern, GLOB_BRACE, NULL, &found) == 0;

    globfree(&found);
    return any;
}

/* ---- the dialect ----------------------------------------------------------------------------- */

/* Returns false if @path is the executable of an unknown daemon. A script is only a wrapper. */
static bool identify(struct facts *f, const char *path) {
    const struct slice program = read_file(f, path);

    for (const struct cron_dialect *d = cron_dialects; d->name; d++) {
        if (!d->mark || !slice_contains(program, d->mark) ||
            (d->other_file && !slice_contains(read_file(f, d->other_file), d->other_mark)))
            continue;
        f->name = d->name;
        /* A distribution can add -n to an older cronie. This message is part of that feature. */
        f->additions = slice_contains(program, "invalid job pid") ? "quiet" : "";
        f->spool = d->family == CRON_DEBIAN || slice_contains(program, "/var/spool/cron/crontabs")
                       ? "/var/spool/cron/crontabs/"
                   : slice_contains(program, "/var/spool/cron/tabs") ? "/var/spool/cron/tabs/"
                                                                     : "/var/spool/cron/";
        return true;
    }
    return program.len < 4 || memcmp(program.data, "\177ELF", 4) != 0;
}

/* Infers the dialect from the files that a daemon leaves behind. */
static const char *guess(void) {
    if (exists("{/etc,/usr/lib,/usr/etc}/pam.d/crond") || exists("/var/spool/cron/tabs"))
        return "cronie-1.7";
    if (exists("/var/spool/cron/crontabs"))
        return "debian";
    return exists("/etc/{redhat,system,arch}-release") ? "cronie-1.7" : "";
}

/* ---- the options and variables --------------------------------------------------------------- */

/* Returns the strings of the file @name of the process @pid, each after @separator. */
static char *read_strings(struct facts *f, pid_t pid, const char *name, char separator) {
    const struct slice file = read_file(f, FORMAT(f, "/proc/%d/%s", (int) pid, name));
    char *text = must_have(arena_zalloc(f->arena, file.len + 1));

    for (size_t i = 0; i < file.len; i++) {
        const char c = i > 0 ? (char) file.data[i - 1] : '\0';

        text[i] = c == '\0' ? separator : c == '\n' ? ' ' : c;
    }
    return text;
}

/* Adds the assignments in @text. Outside quotes, each of @separators ends an assignment. */
static void add_variables(struct facts *f, const char *text, const char *separators) {
    char *out = must_have(arena_zalloc(f->arena, strlen(text) + 1)), *at = out, quote = '\0';

    for (const char *p = text; *p; p++) {
        if (*p == '\n' || (!quote && strchr(separators, *p))) {
            *at++ = '\n';
            quote = '\0';
        } else if (quote ? *p == quote : *p == '"' || *p == '\'') {
            quote = quote ? '\0' : *p;
        } else if (!strchr(BLANKS, *p) || (at > out && at[-1] != '\n')) {
            *at++ = *p;
        }
    }
    f->environment = FORMAT(f, "%s\n%s", f->environment, out);
}

static const char *setting(const char *line, const char *key) {
    return strncmp(line, key, strlen(key)) == 0 ? line + strlen(key) : NULL;
}

/* Replaces the variables in the command line @rest, and omits its first word. */
static const char *expand_arguments(struct facts *f, char *rest) {
    const struct cron_dialect d = {.environment = f->environment};
    const char *arguments = "";

    for (strsep(&rest, BLANKS); rest;) {
        char *word = strsep(&rest, BLANKS), *name = word + strspn(word, "${");
        const char *value;

        name[strcspn(name, "}")] = '\0';
        value = word[0] == '$' ? cron_dialect_getenv(&d, name, f->arena) : word;
        if (value && value[0])
            arguments = FORMAT(f, "%s %s", arguments, value);
    }
    return arguments;
}

/* Takes the options and variables from the unit. */
static void use_unit(struct facts *f) {
    const char *files = "", *start = "", *value;

    f->environment = "\nPATH=" SYSTEMD_PATH;
    add_variables(f, (const char *) read_file(f, "/etc/locale.conf").data, "");
    for (char *rest = FORMAT(f, "%s", f->unit.settings), *line; (line = strsep(&rest, "\n"));) {
        if ((value = setting(line, "Environment=")))
            add_variables(f, value, BLANKS);
        else if ((value = setting(line, "EnvironmentFile=")))
            files = FORMAT(f, "%s\n%s", files,
                           (const char *) read_file(f, value + (value[0] == '-')).data);
        else if ((value = setting(line, "ExecStart=")))
            start = value;
    }
    add_variables(f, files, "");
    f->arguments = expand_arguments(f, FORMAT(f, "%s", start));
}

/* ---- the result ------------------------------------------------------------------------------ */

static void recall(struct facts *f, const char *record) {
    const char **const lines[] = {&f->name, &f->additions, &f->spool, &f->arguments};

    for (size_t i = 0; i < ARRAY_LEN(lines); i++) {
        const size_t len = strcspn(record, "\n");

        *lines[i] = FORMAT(f, "%.*s", (int) len, record);
        record += len + (record[len] && i + 1 < ARRAY_LEN(lines));
    }
    f->environment = record;
}

/* Returns the path of the daemon's executable if it is unknown, or NULL. */
static const char *gather(struct facts *f) {
    const pid_t pid = cron_daemon_pid();
    char path[PATH_MAX];
    const char *process = FORMAT(f, "/proc/%d/exe", (int) pid), *program;

    if (pid != 0 && access(process, R_OK) == 0) {
        const char *command = read_strings(f, pid, "cmdline", ' ');

        f->arguments = command[0] ? strchrnul(command + 1, ' ') : "";
        f->environment = read_strings(f, pid, "environ", '\n');
        program = process;
    } else {
        if (!f->environment[0] && !f->arguments[0] && f->unit.exists)
            use_unit(f);
        program = exists("/usr/sbin/cron") ? "/usr/sbin/cron" : "/usr/sbin/crond";
    }
    if (identify(f, program))
        return NULL;
    return FORMAT(f, "%s", realpath(program, path) ? path : program);
}

struct cron_detection cron_detect(const char *record, struct arena *arena) {
    struct facts f = {.arena = arena, .unit = cron_unit_read(arena)};
    struct cron_detection h = {0};
    const struct cron_dialect *row;
    const char *unknown, *tz;
    char option;

    recall(&f, record);
    unknown = gather(&f);
    row = cron_dialect_find(f.name[0] ? f.name : guess());
    h.is_identified = f.name[0];
    h.dialect = row ? *row : h.dialect;
    h.dialect.has_quiet = h.dialect.has_quiet || f.additions[0];
    h.dialect.spool = f.spool[0] ? f.spool : NULL;
    h.dialect.environment = f.environment;
    option = cron_dialect_set_options(&h.dialect, f.arguments);
    h.service = f.unit.reproduced;
    h.dropped = FORMAT(&f, "%s%s", f.unit.dropped,
                       h.dialect.logs_more ? " -L (only starts are logged)" : "");
    tz = cron_dialect_getenv(&h.dialect, "TZ", arena);
    h.zone = host_zone_find(tz, arena, &h.zone_is_exact);
    h.description = FORMAT(&f, "%s%s%s%s",
                           unknown ? "unknown"
                           : row   ? row->name
                                   : "none",
                           row && !unknown && !h.is_identified ? " (inferred from its files)" : "",
                           f.arguments[0] ? ", with the options" : "", f.arguments);
    h.record =
        FORMAT(&f, "%s\n%s\n%s\n%s%s", f.name, f.additions, f.spool, f.arguments, f.environment);
    if (unknown)
        h.objection =
            FORMAT(&f,
                   "%s is an unknown cron daemon; Chronos knows the rules of Debian's "
                   "and Ubuntu's cron, and of cronie 1.5.2 to 1.7. Install one of them, or "
                   "move the entries with \"chronos schedule import FILE\"",
                   unknown);
    else if (option)
        h.objection = FORMAT(&f,
                             "Chronos cannot reproduce the cron daemon's option -%c; remove it "
                             "from the service, and restart the daemon",
                             option);
    else if (f.unit.restrictions[0])
        h.objection = FORMAT(&f,
                             "the entries would run without these restrictions of cron's "
                             "service:%s; copy them to the worker with \"systemctl edit "
                             "chronos-worker.service\" and restart it if it runs, or remove them "
                             "from cron's service",
                             f.unit.restrictions);
    else if (!h.zone_is_exact)
        h.objection =
            "no time zone has the offsets that the cron daemon uses; set one with \"timedatectl "
            "set-timezone\", remove any TZ from the service, and restart the daemon";
    /* The daemons keep their offset until daylight saving time begins or ends. */
    else if ((!tz || strstr(tz, HOST_ZONE_FILE)) && cron_daemon_predates(HOST_ZONE_FILE))
        h.objection = HOST_ZONE_FILE
            " has changed since the cron daemon started, so the daemon may "
            "still use another time zone; check the times of the entries, restart the daemon, and "
            "repeat the command";
    return h;
}
