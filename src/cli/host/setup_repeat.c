#include "cli/host/setup_repeat.h"

#include "base/words.h"
#include "cli/host/setup_token.h"
#include "cli/must.h"
#include "common/client/join.h"
#include "common/config/config.h"
#include "platform/os/files.h"

#include <errno.h>
#include <limits.h>
#include <string.h>
#include <unistd.h>

struct differences {
    struct buf lines;
    bool in_settings; /* a setting differs, which the user can edit */
    bool in_cluster;  /* the role or the cluster differs */
};

static void differences_done(struct differences *d) {
    buf_done(&d->lines);
}

static void compare_setting(struct differences *d, const char *name, const char *found,
                            const char *wanted) {
    if (strcmp(found ? found : "", wanted ? wanted : "") == 0)
        return;
    must_print(&d->lines, "  chronos.yaml: %s is \"%s\", but this command selects \"%s\"\n", name,
               found ? found : "", wanted ? wanted : "");
    d->in_settings = true;
}

static int compare_settings(struct differences *d, const char *path, const struct setup_file *f) {
    _cleanup_(config_done) struct config found, wanted;
    struct errtext why;

    config_init(&found);
    config_init(&wanted);
    if (config_read_file(&found, path, &why) != 0 ||
        config_read(&wanted, f->name, f->text, strlen(f->text), &why) != 0)
        return cli_error("setup: %s; nothing was changed", why.s);
    if (wanted.node.listen) /* a machine that joins may have been given an address later */
        compare_setting(d, "node.listen", found.node.listen, wanted.node.listen);
    compare_setting(d, "worker.users", found.worker.users, wanted.worker.users);
    return 0;
}

/* Reduces the environment file @text to its words, separated by spaces, without the comments. */
static void keep_words(char *text) {
    bool in_comment = false, at_start = true;

    for (char *p = text; *p; p++) {
        in_comment = at_start ? *p == '#' : in_comment;
        at_start = *p == '\n';
        if (in_comment || strchr("\n\t\"'=", *p))
            *p = ' ';
    }
}

/* Compares how the service finds its cluster. The message must not contain the token. */
static int compare_options(struct differences *d, const struct setup_values *v, const char *path,
                           const struct setup_file *f) {
    char found[2 * TEXT_BYTES], wanted[TEXT_BYTES], pki[PATH_MAX], *save = NULL;
    const ssize_t n = files_read_text(path, found, sizeof(found));
    const char *word = NULL;
    struct join_token old, given;

    if (n < 0)
        return cli_error("setup: %s: %s%s", path, err_name((int) n),
                         n == -EACCES ? "; run the command as root" : "");
    memcpy(wanted, f->text, sizeof(wanted));
    if (!setup_token_find(wanted, &given)) {
        keep_words(found);
        keep_words(wanted);
        word = strtok_r(wanted, " ", &save);
        while (word && words_have(found, ' ', word, strlen(word)))
            word = strtok_r(NULL, " ", &save);
    } else if (!setup_token_find(found, &old)) {
        word = "--join";
    } else if (memcmp(old.authority, given.authority, sizeof(old.authority)) != 0 &&
               !join_knows_ca(&given, setup_token_pki_dir(f, v, pki))) {
        must_print(&d->lines,
                   "  %s: it has the join token of another cluster, or the machine has missed a "
                   "renewal of the CA\n",
                   f->name);
        d->in_cluster = true;
    }
    if (word)
        must_print(&d->lines, "  %s: it lacks %s, so the machine was set up in another role\n",
                   f->name, word);
    d->in_cluster |= word != NULL;
    explicit_bzero(found, sizeof(found));
    explicit_bzero(wanted, sizeof(wanted));
    return 0;
}

int setup_repeat_check(const struct setup_values *v, const struct setup_file *files, size_t count) {
    _cleanup_(differences_done) struct differences d = {.lines = {.max = SIZE_MAX}};
    char path[PATH_MAX];
    int r = 0;

    ASSERT(strcmp(files[0].name, "chronos.yaml") == 0);
    for (size_t i = 0; r == 0 && i < count; i++) {
        (void) snprintf(path, sizeof(path), "%s/%s", v->dir, files[i].name);
        if (access(path, F_OK) == 0)
            r = i == 0 ? compare_settings(&d, path, &files[i])
                       : compare_options(&d, v, path, &files[i]);
    }
    if (r != 0 || d.lines.len == 0)
        return r;
    return cli_error(
        "setup: this machine is already set up differently in %s; nothing was changed.\n%.*s%s%s",
        v->dir, (int) d.lines.len - 1, (const char *) d.lines.data,
        d.in_settings ? "\nTo change a setting, edit chronos.yaml, and restart the services." : "",
        d.in_cluster
            ? "\nTo set the machine up again with its settings, use --reset. That sets the "
              "data of a node aside."
            : "");
}
