#include "platform/process/service_settings.h"

#include "base/units.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>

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

/* Returns the index in `keys` of the first word of @word, or -1. It sets one of the results. */
static int parse(const char *word, long *ret_number, struct rlimit *ret_limit) {
    char text[64], *hard = text;
    const char *soft;
    int key = NICE;

    while (key >= 0 && strncmp(word, keys[key], strlen(keys[key])) != 0)
        key--;
    if (key < 0 || sscanf(word + strlen(keys[key]), "%63[^ ]", text) != 1)
        return -1;
    if (key >= UMASK) {
        *ret_number = strtol(text, &hard, key == UMASK ? 8 : 10);
        return *hard ? -1 : key;
    }
    soft = strsep(&hard, ":");
    return parse_limit(key, soft, &ret_limit->rlim_cur) &&
                   parse_limit(key, hard ? hard : soft, &ret_limit->rlim_max)
               ? key
               : -1;
}

bool service_setting_is_known(const char *word) {
    return !strchr(word, ' ') && parse(word, &(long){0}, &(struct rlimit){0}) >= 0;
}

void service_settings_apply(const char *words, bool may_raise) {
    for (const char *p = words; *(p += strspn(p, " ")); p += strcspn(p, " ")) {
        struct rlimit limit = {0}, own;
        long number = 0;
        const int key = parse(p, &number, &limit);
        const __rlimit_resource_t resource = (__rlimit_resource_t) key;

        if (key == UMASK)
            (void) umask((mode_t) number);
        if (key == NICE && (may_raise || (int) number > getpriority(PRIO_PROCESS, 0)))
            (void) setpriority(PRIO_PROCESS, 0, (int) number);
        if (key < 0 || key >= UMASK || (may_raise && setrlimit(resource, &limit) == 0) ||
            getrlimit(resource, &own) < 0)
            continue;
        (void) setrlimit(resource, &(struct rlimit){MIN(limit.rlim_cur, own.rlim_max),
                                                    MIN(limit.rlim_max, own.rlim_max)});
    }
}
