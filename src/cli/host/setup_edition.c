#include "cli/host/setup_edition.h"

#include "cli/host/setup_single.h"
#include "cli/host/edition_notice.h"
#include "common/client/inherited_edition.h"
#include "common/config/config.h"

#include <limits.h>
#include <unistd.h>

int setup_edition_choose(struct setup_values *v, uint32_t inherited) {
    struct errtext why;

    if (edition_parse(v->edition_text, &v->edition, &why) != 0)
        return cli_usage("setup: --edition: %s", why.s);
    if (!v->edition_text && inherited > 0) {
        if (inherited_edition_check(inherited, &why) != 0)
            return cli_usage("setup: %s", why.s);
        v->edition = inherited;
    }
    v->inherits_edition = inherited > 0;
    /* The default is written only to override the token, because release 0.7.0 rejects the key. */
    v->declares_edition = v->edition != EDITION_DEFAULT || v->inherits_edition;
    v->is_idempotent = edition_flag(v->edition, "setup --idempotent", v->idempotent);
    return 0;
}

/* Reads the edition of chronos.yaml, which is 0 if the file declares none. */
static int read_declared(const char *path, uint32_t *ret) {
    _cleanup_(config_done) struct config c;
    struct errtext why;

    config_init(&c);
    c.only_worker = true; /* other errors do not concern the edition */
    if (config_read_file(&c, path, &why) != 0)
        return cli_usage("setup: %s", why.s);
    *ret = config_file_sets(&c, "edition") ? c.edition : 0;
    return 0;
}

int setup_edition_check_kept(const struct setup_values *v) {
    char path[PATH_MAX];
    uint32_t declared = 0;
    int r;

    (void) snprintf(path, sizeof(path), "%s/chronos.yaml", v->dir);
    if (!v->edition_text || access(path, F_OK) < 0)
        return 0;
    r = read_declared(path, &declared);
    if (r != 0 || v->edition == MAX(declared, (uint32_t) EDITION_DEFAULT) ||
        (declared == 0 && v->inherits_edition))
        return r;
    return cli_usage(
        "setup: this machine keeps its settings, which select edition %u. Omit --edition, or first "
        "set \"edition: %u\" in %s. %s",
        MAX(declared, (uint32_t) EDITION_DEFAULT), v->edition, path,
        declared == 0 ? EDITION_HOLD_NOTE : "");
}

void setup_edition_print(const struct setup_values *v, bool is_new_cluster) {
    char path[PATH_MAX];
    uint32_t declared = 0;

    (void) snprintf(path, sizeof(path), "%s/chronos.yaml", v->dir);
    if (read_declared(path, &declared) == 0)
        edition_notice_print(MAX(declared, (uint32_t) EDITION_DEFAULT), v->dir, !is_new_cluster,
                             cli_prose(v->common.output));
}

int setup_edition_add_to_kept(const struct setup_values *v) {
    char path[PATH_MAX], line[32];
    uint32_t declared = 0;
    int r;

    (void) snprintf(path, sizeof(path), "%s/chronos.yaml", v->dir);
    if (!v->declares_edition || access(path, F_OK) < 0)
        return 0;
    r = read_declared(path, &declared);
    if (r != 0 || declared > 0)
        return r;
    (void) snprintf(line, sizeof(line), "edition: %u\n", v->edition);
    r = setup_yaml_add(v->dir, line);
    if (r == 0)
        fprintf(stderr, "Added \"edition: %u\" to %s. " EDITION_HOLD_NOTE "\n", v->edition, path);
    return r;
}
