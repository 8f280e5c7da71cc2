#include "cli/host/setup_single.h"

#include "cli/call/common.h"
#include "cli/must.h"
#include "platform/os/files.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* Returns the text of chronos.yaml, which the caller must free. It is empty if there is no file. */
static char *read_yaml(const char *dir, char path[PATH_MAX], struct stat *st) {
    size_t bytes;
    char *text;

    (void) snprintf(path, PATH_MAX, "%s/chronos.yaml", dir);
    bytes = stat(path, st) == 0 ? (size_t) st->st_size + 1 : 1;
    text = must_have(malloc(bytes));
    (void) !files_read_text(path, text, bytes);
    return text;
}

/* Replaces the file @path, whose owner and mode are in @st. Returns 0 or the exit code. */
static int write_yaml(const char *path, const char *text, const struct stat *st) {
    int r = files_replace(path, text);

    if (r == 0 && (chown(path, st->st_uid, st->st_gid) < 0 || chmod(path, st->st_mode & 0777) < 0))
        r = -errno;
    return r < 0 ? cli_error("setup: %s: %s", path, err_name(r)) : 0;
}

int setup_yaml_remove_listen(const char *dir, const char *address) {
    char path[PATH_MAX];
    struct stat st;
    _cleanup_(freep) char *text = read_yaml(dir, path, &st);

    for (char *at = text; (at = strchr(at, '\n')); at++) {
        const char *end = strchrnul(at + 1, '\n');

        if (strncmp(at + 1 + strspn(at + 1, " "), "listen:", strlen("listen:")) == 0 &&
            memmem(at, (size_t) (end - at), address, strlen(address))) {
            memmove(at, end, strlen(end) + 1);
            return write_yaml(path, text, &st);
        }
    }
    text_warn("%s still sets node.listen; remove it before you set up a node", path);
    return 0;
}

bool setup_single_is(const char *dir) {
    char path[PATH_MAX];
    struct stat st;
    _cleanup_(freep) char *text = read_yaml(dir, path, &st);

    return strstr(text, "\n" SETUP_SINGLE_LINE);
}

int setup_single_leave(const char *dir, const char *address) {
    char path[PATH_MAX];
    struct stat st;
    _cleanup_(freep) char *text = read_yaml(dir, path, &st), *edited = NULL;
    const char *at = strstr(text, "\n" SETUP_SINGLE_LINE);

    if (!at)
        return 0;
    must_do(asprintf(&edited, "%.*s\n%s%s%s%s", (int) (at - text), text,
                     address ? "  listen: \"" : "", address ? address : "", address ? "\"\n" : "",
                     at + strlen("\n" SETUP_SINGLE_LINE)) < 0
                ? -ENOMEM
                : 0);
    return write_yaml(path, edited, &st);
}
