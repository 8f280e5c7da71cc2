#include "common/client/inherited_edition.h"

#include "lib/edition/edition.h"
#include "platform/os/files.h"

#include <errno.h>
#include <limits.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define FILE_NAME "inherited-edition"

int inherited_edition_check(uint32_t edition, struct errtext *reterr) {
    if (edition_is_known(edition))
        return 0;
    return errtext_fail(reterr, ERR_CONFIG,
                        "the cluster uses edition %u, which this release does not know; upgrade "
                        "this host, or pass --edition %d",
                        edition, EDITION_LATEST);
}

int inherited_edition_read(const char *dir, uint32_t *ret, struct errtext *reterr) {
    char path[PATH_MAX], text[16];
    struct errtext why;
    ssize_t n;

    (void) snprintf(path, sizeof(path), "%s/" FILE_NAME, dir);
    /* A directory that cannot be entered is reported when the program opens it. */
    if (access(path, F_OK) < 0)
        return edition_parse(NULL, ret, reterr);
    n = files_read_text(path, text, sizeof(text));
    if (n < 0)
        return errtext_fail(reterr, (int) n, "cannot read %.300s: %s", path, err_name((int) n));
    text[strcspn(text, "\n")] = '\0';
    if (edition_parse(text, ret, &why) != 0)
        return errtext_fail(reterr, ERR_CONFIG, "%.200s: %.200s", path, why.s);
    return 0;
}

int inherited_edition_store(const char *dir, uint32_t edition, struct errtext *reterr) {
    char path[PATH_MAX], text[16];
    int r;

    ASSERT(edition_is_known(edition));
    (void) snprintf(path, sizeof(path), "%s/" FILE_NAME, dir);
    (void) snprintf(text, sizeof(text), "%u\n", edition);
    if (edition == EDITION_DEFAULT && access(path, F_OK) < 0)
        return 0;
    r = mkdir(dir, 0700) < 0 && errno != EEXIST ? -errno : files_replace(path, text);
    if (r == 0)
        r = files_sync_path(dir);
    return r < 0 ? errtext_fail(reterr, r, "cannot write %.300s: %s", path, err_name(r)) : 0;
}
