#include "platform/process/service_settings.h"

#include "base/units.h"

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

static bool parse_limit(int key, const char *text, rlim_t *ret) {
    uint64_t value = RLIM_INFINITY;
    struct errtext why = {""};
    /* Systemd reads "1M" as a month in a time limit, and has no decimal units such as MB. */
    const bool has_unit = key != RLIMIT_CPU && key != RLIMIT_RTTIME && !strchr(text, 'B');

    if (strcmp(text, "infinity") != 0 &&
        (has_unit ? units_parse_size : units_parse_uint)(text, &value, &why) != 0)
        return false;
    *ret = value;
    return true;
}

bool service_setting_read(const char *word, struct spawn_settings *io) {
    char text[64], *hard = text;
    struct rlimit limit;
    int key = NICE;

    while (key >= 0 && strncmp(word, keys[key], strlen(keys[key])) != 0)
        key--;
    if (key < 0 || sscanf(word + strlen(keys[key]), "%63[^ ]", text) != 1)
        return false;
    if (key >= UMASK) {
        const long number = strtol(text, &hard, key == UMASK ? 8 : 10);

        io->umask = key == UMASK && !*hard ? (mode_t) number : io->umask;
        io->nice = key == NICE && !*hard ? (int) number : io->nice;
        return !*hard;
    }
    (void) strsep(&hard, ":");
    if (!parse_limit(key, text, &limit.rlim_cur) ||
        !parse_limit(key, hard ? hard : text, &limit.rlim_max))
        return false;
    io->limits[key] = limit;
    return true;
}
