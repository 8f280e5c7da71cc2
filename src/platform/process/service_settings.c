#include "platform/process/service_settings.h"

#include "base/units.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define LIMIT(name) [RLIMIT_##name] = "Limit" #name "="

enum { UMASK = RLIM_NLIMITS, NICE };

static const char *const keys[] = {
    LIMIT(CPU),    LIMIT(FSIZE),       LIMIT(DATA),     LIMIT(STACK),   LIMIT(CORE),
    LIMIT(RSS),    LIMIT(NPROC),       LIMIT(NOFILE),   LIMIT(MEMLOCK), LIMIT(AS),
    LIMIT(LOCKS),  LIMIT(SIGPENDING),  LIMIT(MSGQUEUE), LIMIT(NICE),    LIMIT(RTPRIO),
    LIMIT(RTTIME), [UMASK] = "UMask=", [NICE] = "Nice="};

enum verdict { APPLIED, NOT_UNDERSTOOD, IGNORED_BY_SYSTEMD };

/* Parses a whole number from @min to @max. Like systemd, base 0 accepts octal and hexadecimal. */
static enum verdict parse_number(const char *text, int base, long min, long max, long *ret) {
    char *end;

    *ret = strtol(text, &end, base);
    return *end || end == text || *ret < min || *ret > max ? IGNORED_BY_SYSTEMD : APPLIED;
}

static enum verdict parse_limit(int key, const char *text, rlim_t *ret) {
    const bool is_time = key == RLIMIT_CPU || key == RLIMIT_RTTIME;
    const bool is_count = key == RLIMIT_NPROC || key == RLIMIT_NOFILE || key == RLIMIT_LOCKS ||
                          key == RLIMIT_SIGPENDING || key == RLIMIT_RTPRIO || key == RLIMIT_NICE;
    uint64_t value = RLIM_INFINITY;
    struct errtext why = {""};
    long number;

    if (key == RLIMIT_NICE && (text[0] == '+' || text[0] == '-'))
        return NOT_UNDERSTOOD;
    if (key != RLIMIT_NICE && strcmp(text, "infinity") == 0) {
        *ret = RLIM_INFINITY;
        return APPLIED;
    }
    if (is_count) {
        const enum verdict v =
            parse_number(text, 0, 0, key == RLIMIT_NICE ? 40 : LONG_MAX, &number);

        *ret = (rlim_t) number;
        return v;
    }
    if (!is_time && text[strspn(text, "0123456789.+BKMGTPE")])
        return IGNORED_BY_SYSTEMD;
    /* Systemd reads "1M" as a month in a time limit, and has no decimal units such as MB. */
    if ((is_time || strchr(text, 'B') ? units_parse_uint : units_parse_size)(text, &value, &why) !=
        0)
        return NOT_UNDERSTOOD;
    *ret = value;
    return APPLIED;
}

/* Returns the index in `keys` of the setting @word, or -1. */
static int find_key(const char *word) {
    int key = NICE;

    while (key >= 0 && strncmp(word, keys[key], strlen(keys[key])) != 0)
        key--;
    return key;
}

static enum verdict parse(const char *word, struct spawn_settings *io) {
    const int key = find_key(word);
    char text[64], *hard = text;
    struct rlimit limit;
    enum verdict v;
    long number;

    if (key < 0 || sscanf(word + strlen(keys[key]), "%63[^ ]", text) != 1)
        return NOT_UNDERSTOOD;
    if (key >= UMASK) {
        v = key == UMASK ? parse_number(text, 8, 0, 07777, &number)
                         : parse_number(text, 0, -20, 19, &number);
        io->umask = key == UMASK && v == APPLIED ? (mode_t) number : io->umask;
        io->nice = key == NICE && v == APPLIED ? (int) number : io->nice;
        return v;
    }
    (void) strsep(&hard, ":");
    v = parse_limit(key, text, &limit.rlim_cur);
    if (v == APPLIED)
        v = parse_limit(key, hard ? hard : text, &limit.rlim_max);
    if (v == APPLIED && limit.rlim_cur > limit.rlim_max)
        return IGNORED_BY_SYSTEMD;
    if (v == APPLIED)
        io->limits[key] = limit;
    return v;
}

bool service_setting_read(const char *word, struct spawn_settings *io) {
    return parse(word, io) == APPLIED;
}

bool service_setting_is_ignored(const char *word, bool is_in_section) {
    return is_in_section ? parse(word, &(struct spawn_settings){0}) == IGNORED_BY_SYSTEMD
                         : find_key(word) >= 0;
}
