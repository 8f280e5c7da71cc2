#include "crontab/syntax/cron_dialect.h"

#include "cli/must.h"
#include "lib/job/cron_rules.h"
#include "lib/host_cron/host_cron.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#define DEBIAN                                                                                     \
    .family = CRON_DEBIAN, .clock = &host_cron_debian_rules, .has_reversed = true,                 \
    .checks_end = true
#define DEBIAN_MARK .mark = "INSECURE MODE (mode 0600 expected)"
#define CRONIE .family = CRON_CRONIE, .clock = &cronie_clock, .has_empty_values = true
#define RANGES_1_6 .has_random = true, .has_reversed = true
#define CRONIE_1_7                                                                                 \
    CRONIE, RANGES_1_6, .expands_mail = true, .has_quiet = true,                                   \
                        .path = "/usr/bin:/bin:/usr/sbin:/sbin"
#define RED_HAT .other_file = "/etc/redhat-release", .other_mark = ""
#define ALPHANUMERIC "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"

/* Unlike Debian's cron, cronie repeats no fixed time after a step of exactly three hours back. */
static const struct host_cron_rules cronie_clock = {
    .late_s = 300, .step_s = 10800, .back_s = 10800, .pause_ms = 10000};

/* Ubuntu has Debian's cron with the option -P. Amazon Linux, SUSE and Arch do not change cronie's
 * rules. Red Hat has added the ranges of cronie 1.6 to older releases. */
const struct cron_dialect cron_dialects[] = {
    {"debian-13", DEBIAN_MARK, "/usr/bin/crontab", "unsafe mail", DEBIAN, .has_empty_values = true},
    {"debian", DEBIAN_MARK, DEBIAN},
    {"ubuntu", DEBIAN, .inherits_path = true},
    {"rhel-8", "cronie 1.5.2", RED_HAT, CRONIE, RANGES_1_6},
    {"rhel-9", "cronie 1.5.7", RED_HAT, CRONIE, RANGES_1_6, .expands_mail = true},
    {"cronie-1.5.2", "cronie 1.5.2", CRONIE},
    {"cronie-1.5", "cronie 1.5.", CRONIE, .checks_end = true, .checks_step = true,
     .expands_mail = true},
    {"cronie-1.6", "cronie 1.6.", CRONIE, RANGES_1_6, .expands_mail = true},
    {"cronie-1.7.2", "cronie 1.7.2", CRONIE_1_7, .inherits_sender = true},
    {"cronie-1.7", "cronie 1.7.", CRONIE_1_7},
    {0},
};

const struct cron_dialect *cron_dialect_find(const char *name) {
    for (const struct cron_dialect *d = cron_dialects; d->name; d++)
        if (strcmp(d->name, name) == 0)
            return d;
    return NULL;
}

char cron_dialect_set_options(struct cron_dialect *d, const char *arguments) {
    const bool is_cronie = d->family == CRON_CRONIE;
    const char *harmless = is_cronie ? "finP" : "fLP", *with_value = is_cronie ? "mx" : "Lx";
    bool is_option = false;
    char unsupported = '\0';

    d->arguments = arguments;
    for (const char *p = arguments; *p; p++) {
        const char letter = *p, *value = p + 1 + strspn(p + 1, " ");
        const bool is_off = is_cronie && letter == 'm' && strncmp(value, "off", 3) == 0;

        if (!is_option || letter == ' ') {
            is_option = letter == '-' && (p == arguments || p[-1] == ' ');
            continue;
        }
        d->inherits_path = d->inherits_path || letter == 'P';
        d->stays_in_foreground |= letter == 'f' || (is_cronie && letter == 'n');
        d->sends_no_mail = d->sends_no_mail || is_off || (is_cronie && letter == 's');
        if (letter == 'L') {
            d->logs_no_start = !(strtol(value, NULL, 10) & 1);
            d->logs_more = strtol(value, NULL, 10) > 1;
        }
        if (!unsupported && !is_off && !strchr(harmless, letter))
            unsupported = letter;
        if (strchr(with_value, letter))
            p = value + strcspn(value, " ") - 1;
    }
    return unsupported;
}

const char *cron_dialect_getenv(const struct cron_dialect *d, const char *name,
                                struct arena *arena) {
    const char *key = must_have(arena_printf(arena, "\n%s=", name)), *value = NULL;

    for (const char *p = d->environment; p && (p = strstr(p, key));)
        value = p += strlen(key);
    return value ? must_have(arena_printf(arena, "%.*s", (int) strcspn(value, "\n"), value)) : NULL;
}

static const char *add_default(const char *rules, const char *name, const char *value,
                               struct arena *arena) {
    return value && !strchr(value, ' ')
               ? must_have(arena_printf(arena, "%s " CRON_RULE_SET "%s=%s", rules, name, value))
               : rules;
}

const char *cron_dialect_rules(const struct cron_dialect *d, struct arena *arena) {
    char inherited[] =
        "LANG LANGUAGE LC_ADDRESS LC_ALL LC_COLLATE LC_CTYPE LC_IDENTIFICATION LC_MEASUREMENT "
        "LC_MESSAGES LC_MONETARY LC_NAME LC_NUMERIC LC_PAPER LC_TELEPHONE LC_TIME RANDOM_DELAY "
        "MAILFROM";
    const char *path = d->inherits_path ? cron_dialect_getenv(d, "PATH", arena) : NULL;
    const char *rules = must_have(arena_printf(arena, "%s%s",
                                               d->family == CRON_CRONIE ? " " CRON_RULE_CRONIE
                                               : d->inherits_path       ? " " CRON_RULE_PAM_PATH
                                                                        : "",
                                               d->service ? d->service : ""));

    if (d->family != CRON_CRONIE)
        return rules;
    rules = add_default(rules, "PATH", path ? path : d->path, arena);
    for (char *rest = inherited, *name; (name = strsep(&rest, " "));)
        if (d->inherits_sender || strcmp(name, "MAILFROM") != 0)
            rules = add_default(rules, name, cron_dialect_getenv(d, name, arena), arena);
    return rules;
}

/* Replaces each $NAME and ${NAME} with the daemon's variable. Those of the crontab do not count. */
static const char *expand(const struct cron_dialect *d, const char *rest, struct arena *arena) {
    const char *done = "";

    for (const char *at; strlen(rest) < 256 && (at = strchr(rest, '$'));) {
        const bool has_brace = at[1] == '{';
        const char *name = at + 1 + has_brace, *value;
        const int len = (int) strspn(name, ALPHANUMERIC "_");

        if (isdigit((unsigned char) *name) || (has_brace && (len == 0 || name[len] != '}')))
            break;
        value = cron_dialect_getenv(d, must_have(arena_printf(arena, "%.*s", len, name)), arena);
        done = must_have(
            arena_printf(arena, "%s%.*s%s", done, (int) (at - rest), rest, value ? value : ""));
        rest = name + len + has_brace;
    }
    return must_have(arena_printf(arena, "%s%s", done, rest));
}

const char *cron_dialect_addresses(const struct cron_dialect *d, const char *value,
                                   struct arena *arena) {
    const char *allowed =
        d->family == CRON_DEBIAN ? ALPHANUMERIC "@!:%-.,_+=/" : ALPHANUMERIC "@!:%-.,_+";

    value = d->expands_mail ? expand(d, value, arena) : value;
    return d->family == CRON_ANY || !value[0] ||
                   (isalnum((unsigned char) value[0]) && !value[strspn(value, allowed)])
               ? value
               : NULL;
}
