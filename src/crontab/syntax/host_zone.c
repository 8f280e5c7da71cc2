#include "crontab/syntax/host_zone.h"

#include "cli/must.h"
#include "lib/cron/zones.h"
#include "platform/os/files.h"
#include "platform/os/tzdir.h"

#include <glob.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define DAY_S (24L * 3600)
#define HORIZON_S (731 * DAY_S)

struct search {
    struct zones *zones;
    struct arena *arena;
    time_t now;
    const char *best;
    int64_t best_s; /* how long that zone agrees with the C library */
};

static void set_tz(const char *tz) {
    (void) (tz ? setenv("TZ", tz, 1) : unsetenv("TZ"));
    tzset();
}

static bool agrees_at(const struct tz *z, time_t t) {
    struct tm local;

    return localtime_r(&t, &local) && local.tm_gmtoff == (z ? z->changes[tz_find(z, t)].offset : 0);
}

/* Compares each day, and both sides of each change of the zone's offset. */
static void try_zone(struct search *s, const char *name) {
    const struct tz *z;
    time_t t = s->now;

    if (s->best_s >= HORIZON_S || !name[0] || zones_find(s->zones, name, &z, NULL) != 0)
        return;
    while (t < s->now + HORIZON_S && agrees_at(z, t - 1) && agrees_at(z, t)) {
        const size_t next = z ? tz_find(z, t) + 1 : 0;

        t = z && next < z->count ? MIN(t + DAY_S, z->changes[next].at) : t + DAY_S;
    }
    if (t - s->now > s->best_s) {
        s->best = must_have(arena_strdup(s->arena, name));
        s->best_s = t - s->now;
    }
}

/* Tries the zones whose files equal /etc/localtime, and then the others. */
static void try_all(struct search *s, const char *dir) {
    char *own = must_have(arena_alloc(s->arena, 2UL * TZ_FILE_BYTES_MAX));
    char *other = own + TZ_FILE_BYTES_MAX;
    const ssize_t len = files_read_text(HOST_ZONE_FILE, own, TZ_FILE_BYTES_MAX);
    struct stat st;
    glob_t files;

    if (glob(must_have(arena_printf(s->arena, "%s/{Etc/GMT[+-]*,[A-Z]*{/*,/*/*,}}", dir)),
             GLOB_BRACE, NULL, &files) != 0)
        return;
    for (char **path = files.gl_pathv; *path; path++)
        if (lstat(*path, &st) == 0 && S_ISREG(st.st_mode) && st.st_size == len &&
            files_read_text(*path, other, TZ_FILE_BYTES_MAX) == len &&
            memcmp(own, other, (size_t) len) == 0)
            try_zone(s, *path + strlen(dir) + 1);
    for (char **path = files.gl_pathv; *path; path++)
        try_zone(s, *path + strlen(dir) + 1);
    globfree(&files);
}

const char *host_zone_find(const char *tz, struct arena *arena, bool *ret_is_exact) {
    const char *own_tz = getenv("TZ") ? must_have(arena_strdup(arena, getenv("TZ"))) : NULL, *at;
    struct search s = {.arena = arena, .now = time(NULL), .best = "UTC"};
    char name[PATH_MAX] = "";
    struct tzdir dir;
    struct env_zones env;

    must_do(tzdir_init(&dir, TZDIR_DEFAULT, NULL));
    env = tzdir_env(&dir);
    must_do(zones_new(&env, &s.zones));
    set_tz(tz);
    try_zone(&s, tz ? tz + (tz[0] == ':') : "");
    at = readlink(HOST_ZONE_FILE, name, sizeof(name) - 1) > 0 ? strstr(name, "/zoneinfo/") : NULL;
    try_zone(&s, at ? at + strlen("/zoneinfo/") : "");
    (void) !files_read_text("/etc/timezone", name, sizeof(name));
    name[strcspn(name, " \t\r\n")] = '\0';
    try_zone(&s, name);
    try_zone(&s, "UTC");
    if (s.best_s < HORIZON_S)
        try_all(&s, dir.path);
    set_tz(own_tz);
    (void) zones_free(s.zones);
    *ret_is_exact = s.best_s >= HORIZON_S;
    return s.best;
}

const char *host_zone_resolve(const char *tz, unsigned *io_searches, struct arena *arena) {
    _cleanup_(arena_done) struct arena scratch = {.max_bytes = SIZE_MAX / 2};
    const char *name = tz + (tz[0] == ':');
    bool is_exact;
    struct stat st;

    if (strncmp(name, TZDIR_DEFAULT "/", sizeof(TZDIR_DEFAULT)) == 0)
        name += sizeof(TZDIR_DEFAULT);
    if (zones_is_utc(name) ||
        (tz_name_ok(name) &&
         stat(must_have(arena_printf(&scratch, TZDIR_DEFAULT "/%s", name)), &st) == 0 &&
         S_ISREG(st.st_mode)))
        return name;
    /* The C library would open any file. */
    if (*io_searches == 0 || strstr(name, "..") ||
        (name[0] == '/' && strcmp(name, HOST_ZONE_FILE) != 0))
        return NULL;
    --*io_searches;
    name = host_zone_find(tz, &scratch, &is_exact);
    return is_exact ? must_have(arena_strdup(arena, name)) : NULL;
}
