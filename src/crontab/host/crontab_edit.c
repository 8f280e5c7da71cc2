#include "crontab/host/crontab_edit.h"

#include "base/map.h"
#include "base/words.h"
#include "cli/must.h"
#include "crontab/syntax/crontab.h"
#include "platform/os/files.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define EXPLANATION                                                                                \
    "# Chronos runs the \"" CRONTAB_MIGRATED                                                       \
    "\" lines. After editing them, run: chronos migrate-cron\n"

/* Returns the line at @text with single spaces between its words, after the number @section. */
static struct slice key_of(const char *text, size_t section, struct arena *arena) {
    char *key =
        must_have(arena_printf(arena, "%zu %.*s", section, (int) strcspn(text, "\n"), text));
    size_t len = 0;

    for (const char *p = key; *p; p++)
        if (!isblank((unsigned char) *p) || (p[1] && !isblank((unsigned char) p[1])))
            key[len++] = isblank((unsigned char) *p) ? ' ' : *p;
    return slice_of(key, len);
}

/* Returns true if @line assigns a variable that can make the same command do another job. */
static bool starts_section(const char *line) {
    const size_t len = strcspn(line, "#= \t\n");

    return len > 0 && line[len + strspn(line + len, " \t")] == '=' &&
           !words_have(CRONTAB_SETTINGS, ' ', line, len);
}

const char *crontab_without_repeats(const char *text, bool keeps_numbers, struct arena *arena) {
    _cleanup_(bytesmap_done) struct bytesmap migrated = {0};
    char *out = must_have(arena_zalloc(arena, strlen(text) + 1)), *end = out;

    for (int copies = 0; copies <= 1; copies++) { /* the first pass finds the migrated lines */
        bool is_named = false;
        size_t section = 0, len;

        for (const char *p = text; *p; p += len) {
            const char *line = p + strspn(p, " \t");
            const bool is_migrated = strncmp(p, CRONTAB_MIGRATED, strlen(CRONTAB_MIGRATED)) == 0;
            const struct slice key =
                key_of(is_migrated ? p + strlen(CRONTAB_MIGRATED) : p, section, arena);

            len = strcspn(p, "\n");
            len += p[len] == '\n';
            section += starts_section(line);
            if (!copies && is_migrated)
                must_do(bytesmap_put(&migrated, key, out));
            if (copies && (strchr("#\n", *line) || is_named || !bytesmap_get(&migrated, key)))
                end = mempcpy(end, p, len);
            else if (copies && keeps_numbers)
                *end++ = '\n';
            if (is_migrated || !strchr("#\n", *line))
                is_named = false;
            else if (*line == '#' && strncmp(line + strspn(line, "# \t"), "chronos:", 8) == 0)
                is_named = true;
        }
    }
    return out;
}

const char *crontab_edit(const char *text, bool disable, struct arena *arena) {
    _cleanup_(buf_done) struct buf out = {.max = 16 * CRONTAB_BYTES_MAX};
    bool explained = false;

    text = crontab_without_repeats(text, /* keeps_numbers= */ false, arena);
    for (size_t len; *text; text += len) {
        const char *line;

        len = strcspn(text, "\n");
        len += text[len] == '\n';
        line = must_have(arena_printf(arena, "%.*s", (int) len, text));
        if (strcmp(line, EXPLANATION) == 0)
            continue;
        if (strncmp(line, CRONTAB_MIGRATED, strlen(CRONTAB_MIGRATED)) == 0)
            line += strlen(CRONTAB_MIGRATED);
        explained = explained || (disable && crontab_is_entry(line, arena));
        must_print(&out, "%s%s", disable && crontab_is_entry(line, arena) ? CRONTAB_MIGRATED : "",
                   line);
    }
    /* `crontab -l` hides the first lines of a file, so the explanation is the last. */
    if (explained)
        must_print(&out, "%s" EXPLANATION, out.data[out.len - 1] == '\n' ? "" : "\n");
    return must_have(arena_printf(arena, "%.*s", (int) out.len, out.len ? (char *) out.data : ""));
}

static bool has_content(const char *path, const char *text) {
    const size_t len = strlen(text);
    _cleanup_(freep) char *now = must_have(malloc(len + 2));

    return files_read_text(path, now, len + 2) == (ssize_t) len && strcmp(now, text) == 0;
}

/* Writes the replacement of the file @old to the new file @fd. Returns 0 or -errno. */
static int fill(int fd, const struct stat *old, const char *text) {
    int r = files_write_all(fd, text, strlen(text));
    struct stat st;

    if (r < 0)
        return r;
    if (fchown(fd, old->st_uid, old->st_gid) < 0 || fchmod(fd, old->st_mode & 07777) < 0 ||
        fstat(fd, &st) < 0)
        return -errno;
    /* Cron reloads a file only if its modification time differs by a whole second. */
    if (st.st_mtime == old->st_mtime &&
        futimens(fd, (struct timespec[]){{.tv_nsec = UTIME_OMIT}, {.tv_sec = st.st_mtime + 1}}) < 0)
        return -errno;
    return files_sync(fd);
}

/* @path has no symbolic links. Returns 0 or -errno. */
static int replace(char *path, const char *text) {
    char *slash = strrchr(path, '/'), temporary[PATH_MAX + 32];
    struct stat old;
    int fd, r;

    /* Cron ignores files whose name starts with a dot. */
    (void) snprintf(temporary, sizeof(temporary), "%.*s/.chronos-XXXXXX", (int) (slash - path),
                    path);
    fd = stat(path, &old) < 0 ? -1 : mkostemp(temporary, O_CLOEXEC);
    if (fd < 0)
        return -errno;
    r = fill(fd, &old, text);
    (void) close(fd);
    if (r == 0 && rename(temporary, path) < 0)
        r = -errno;
    if (r < 0) {
        (void) unlink(temporary);
        return r;
    }
    slash[1] = '\0';
    (void) !files_sync_path(path); /* the file is replaced even if this fails */
    return 0;
}

int crontab_replace(const char *path, const char *before, const char *after,
                    struct errtext *reterr) {
    char target[PATH_MAX];
    int r = realpath(path, target) ? 0 : -errno;

    if (r == 0 && !has_content(target, before))
        return errtext_fail(reterr, 1, "%.256s was changed in the meantime; repeat the command",
                            path);
    if (r == 0)
        r = replace(target, after);
    return r < 0 ? errtext_fail(reterr, 1, "cannot write %.256s: %s", path, strerror(-r)) : 0;
}
