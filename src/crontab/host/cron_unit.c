#include "crontab/host/cron_unit.h"

#include "base/words.h"
#include "cli/must.h"
#include "platform/os/files.h"
#include "platform/process/service_settings.h"

#include <fnmatch.h>
#include <glob.h>
#include <string.h>

#define FILE_BYTES_MAX 65536
/* A file hides those with the same name in later directories. */
#define DIRECTORIES                                                                                \
    "{{/etc,/run}/systemd/system.control,{/etc,/run,/usr/local/lib,/usr/lib,/lib}/systemd/system}"
#define FORMAT(...) ((char *) must_have(arena_printf(arena, __VA_ARGS__)))

/* These keys concern only the daemon, or cron_detect.c interprets them. The assignments at the end
 * describe what the worker does too. Any other setting is reported. */
static const char harmless[] =
    "Description Documentation Before WantedBy Alias RefuseManualStop Type PIDFile ExecReload "
    "Environment EnvironmentFile Restart RestartSec StartLimitInterval StartLimitIntervalSec "
    "StartLimitBurst TimeoutStartSec TimeoutStopFailureMode SyslogFacility SyslogIdentifier "
    "StandardOutput StandardError KillMode=process IgnoreSIGPIPE=false IgnoreSIGPIPE=no "
    "TasksMax=infinity ExecStart=/usr/sbin/cron ExecStart=/usr/sbin/crond ExecStart=/usr/bin/crond";

/* These keys limit what an entry can access or where it runs, or are exceptions to such limits. */
static const char restricting[] =
    "@(Protect*|Private*|Restrict*|Inaccessible*|ReadOnly*|ReadWrite*|?(No)ExecPaths|Bind*Paths|"
    "IPAddress@(Deny|Allow)|SocketBind@(Deny|Allow)|TemporaryFileSystem|NetworkNamespacePath|"
    "RootDirectory|RootImage|NoNewPrivileges|"
    "CapabilityBoundingSet|SystemCallFilter|AppArmorProfile|SELinuxContext|RequiresMountsFor|"
    "Requires|Requisite|BindsTo|Condition*|Assert*|ExecCondition|ExecStartPre)=*";

/* Returns the assignments of the file @path, each as "\nKEY=VALUE". It omits the limits and other
 * process settings that systemd ignores, so that an earlier assignment stays in effect. */
static const char *read_settings(const char *path, struct arena *arena) {
    char text[FILE_BYTES_MAX] = "";
    const char *all = "";
    bool is_in_section = false;

    (void) !files_read_text(path, text, sizeof(text));
    for (char *rest = text, *line; (line = strsep(&rest, "\n"));) {
        char *end = strchr(line += strspn(line, " \t"), '\0');
        const char *value = strchr(line, '=');

        while (end > line && strchr(" \t\r", end[-1]))
            *--end = '\0';
        if (strchr("#;", *line))
            continue;
        if (end[-1] == '\\' && rest) { /* the next line continues this one */
            memset(end - 1, ' ', (size_t) (rest - end + 1));
            rest = line;
        } else if (line[0] == '[') {
            is_in_section = strcmp(line, "[Service]") == 0 || strcmp(line, "[Manager]") == 0;
        } else if (value) {
            const char *setting = FORMAT("%.*s=%s", (int) strcspn(line, " \t="), line,
                                         value + 1 + strspn(value + 1, " \t"));
            const size_t skip = strncmp(setting, "Default", 7) == 0 ? 7 : 0;

            if (!service_setting_is_ignored(setting + skip, is_in_section))
                all = FORMAT("%s\n%s", all, setting);
        }
    }
    return all;
}

/* Returns the settings of the files that match @pattern, in the order of their names. */
static const char *read_drop_ins(const char *pattern, struct arena *arena) {
    const char *all = "", *last = "", *next;
    glob_t found = {0};

    (void) glob(pattern, GLOB_BRACE, NULL, &found);
    do {
        next = NULL;
        for (size_t i = 0; i < found.gl_pathc; i++)
            if (strcmp(basename(found.gl_pathv[i]), last) > 0 &&
                (!next || strcmp(basename(found.gl_pathv[i]), basename(next)) < 0))
                next = found.gl_pathv[i];
        all = next ? FORMAT("%s%s", all, read_settings(next, arena)) : all;
    } while (next && (last = basename(next)));
    globfree(&found);
    return all;
}

static bool is_off(const char *value) {
    static const char off[] = "no false off 0 default ~";

    return !value[0] || words_have(off, ' ', value, strlen(value));
}

/* Returns the keys of the restrictions in @settings that the worker's service lacks, each after a
 * space. Most of them are lists, to which every assignment adds. */
static const char *find_restrictions(const char *settings, struct arena *arena) {
    const char *worker = FORMAT(
        "%s\n", read_drop_ins(DIRECTORIES "/{chronos-worker.service,service}.d/*.conf", arena));
    const char *keys = "";

    for (char *rest = FORMAT("%s", settings), *line; (line = strsep(&rest, "\n"));) {
        const int len = (int) strcspn(line, "=");
        const char *key = FORMAT(" %.*s=", len, line);
        bool applies = fnmatch(restricting, line, FNM_EXTMATCH) == 0 && !is_off(line + len + 1);

        for (char *all = FORMAT("%s", rest ? rest : ""), *later;
             applies && (later = strsep(&all, "\n"));)
            applies = strncmp(later, line, (size_t) len + 1) != 0 || !is_off(later + len + 1);
        if (applies && !strstr(worker, FORMAT("\n%s\n", line)) && !strstr(keys, key))
            keys = FORMAT("%s%s", keys, key);
    }
    return keys;
}

struct cron_unit cron_unit_read(struct arena *arena) {
    static const char *const units[] = {CRON_UNITS};
    const char *names = FORMAT("%s,%s,%s", units[0], units[1], units[2]);
    /* The names can be aliases of one unit, which then has the drop-ins of all. */
    const char *added = read_drop_ins(
        FORMAT("{" DIRECTORIES "/{%s}.d," DIRECTORIES "/service.d}/*.conf", names), arena);
    const char *manager = FORMAT("%s%s", read_settings("/etc/systemd/system.conf", arena),
                                 read_drop_ins(DIRECTORIES ".conf.d/*.conf", arena));
    const char *defaults = "";
    struct cron_unit u = {.settings = "", .reproduced = "", .dropped = ""};
    glob_t found = {0};

    (void) glob(FORMAT(DIRECTORIES "/{%s}", names), GLOB_BRACE, NULL, &found);
    for (size_t i = 0; i < found.gl_pathc && !u.settings[0]; i++) /* a mask is empty */
        u.settings = read_settings(found.gl_pathv[i], arena);
    globfree(&found);
    u.exists = u.settings[0];
    while (u.exists && (manager = strstr(manager, "\nDefaultLimit"))) {
        manager += strlen("\nDefault");
        defaults = FORMAT("%s\n%.*s", defaults, (int) strcspn(manager, "\n"), manager);
    }
    u.settings = FORMAT("%s%s%s", defaults, u.settings, added);
    u.restrictions = find_restrictions(u.exists ? u.settings : "", arena);
    for (char *rest = FORMAT("%s", u.settings), *line; (line = strsep(&rest, "\n"));) {
        const int len = (int) strcspn(line, "=");

        /* The last assignment of a key decides, and an empty one restores the default. */
        if (!line[0] || !line[len + 1] ||
            strstr(FORMAT("\n%s", rest ? rest : ""), FORMAT("\n%.*s=", len, line)))
            continue;
        if (fnmatch(restricting, line, FNM_EXTMATCH) == 0 &&
            !strstr(u.restrictions, FORMAT(" %.*s=", len, line)))
            continue; /* it is off, or the worker has it too */
        if (!strchr(line, ' ') && service_setting_read(line, &(struct spawn_settings){0}))
            u.reproduced = FORMAT("%s %s", u.reproduced, line);
        else if (!words_have(harmless, ' ', line, (size_t) len) &&
                 !words_have(harmless, ' ', line, strcspn(line, " ")) &&
                 (strncmp(line, "After=", 6) != 0 ||
                  strstr(added, "\nAfter="))) /* the worker has the usual ordering */
            u.dropped = FORMAT("%s %.*s=", u.dropped, len, line);
    }
    return u;
}
