#include "cli/help/manual.h"

#include "lib/args/args_man.h"
#include "cli/must.h"

#include "base/buf.h"

#include <errno.h>
#include <limits.h>
#include <string.h>

#define OTHERS_BYTES 4096

/* Writes the SEE ALSO list, such as "chronos(1), chronos-job(1)", of all pages except @own. */
static void name_others(const struct arg_command *root, const struct arg_command *own,
                        struct buf *out) {
    buf_clear(out);
    if (own != root)
        must_print(out, "%s(1)", root->name);
    for (size_t i = 0; root->children[i]; i++)
        if (root->children[i] != own)
            must_print(out, "%s%s-%s(1)", out->len > 0 ? ", " : "", root->name,
                       root->children[i]->name);
}

static int write_page(const struct arg_command *root, const struct arg_command *cmd,
                      const char *dir, const char *others) {
    char path[PATH_MAX], words[128];
    FILE *f;
    bool failed;

    (void) snprintf(words, sizeof(words), "%s%s%s", root->name, cmd == root ? "" : " ",
                    cmd == root ? "" : cmd->name);
    (void) snprintf(path, sizeof(path), "%s/%s%s%s.1", dir, root->name, cmd == root ? "" : "-",
                    cmd == root ? "" : cmd->name);
    f = fopen(path, "we");
    if (!f) {
        fprintf(stderr, "chronos manual: %s: %s\n", path, strerror(errno));
        return EXIT_CODE_FAILED;
    }
    args_man(cmd, words, CHRONOS_VERSION, others, f);
    failed = ferror(f) != 0;
    failed |= fclose(f) != 0;
    if (failed)
        fprintf(stderr, "chronos manual: could not write %s: %s\n", path, strerror(errno));
    return failed ? EXIT_CODE_FAILED : EXIT_CODE_OK;
}

int manual_write(const struct arg_command *root, const char *dir) {
    _cleanup_(buf_done) struct buf others = {.max = OTHERS_BYTES};
    int r;

    name_others(root, root, &others);
    r = write_page(root, root, dir, (const char *) others.data);
    for (size_t i = 0; r == EXIT_CODE_OK && root->children[i]; i++) {
        name_others(root, root->children[i], &others);
        r = write_page(root, root->children[i], dir, (const char *) others.data);
    }
    return r;
}
