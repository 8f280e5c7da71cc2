#include "worker/worker_edition.h"

#include "base/exit_code.h"
#include "common/client/inherited_edition.h"
#include "common/config/config.h"
#include "platform/crypto/pki_dir.h"

#include <limits.h>
#include <unistd.h>

static bool has_joined(const char *data_dir) {
    char path[PATH_MAX];

    (void) snprintf(path, sizeof(path), "%s/pki/" PKI_CERT, data_dir);
    return access(path, F_OK) == 0;
}

static int choose(const char *declared, const struct join_token *token, struct worker_options *io,
                  struct errtext *reterr) {
    struct errtext why;
    int r;

    if (declared)
        return edition_parse(declared, &io->edition, &why) == 0
                   ? 0
                   : errtext_fail(reterr, EXIT_CODE_USAGE, "--edition: %s", why.s);
    if (token && !has_joined(io->data_dir)) {
        io->edition = MAX(token->edition, (uint8_t) EDITION_DEFAULT);
        r = inherited_edition_check(io->edition, reterr);
        if (r == 0)
            r = inherited_edition_store(io->data_dir, io->edition, reterr);
    } else {
        r = inherited_edition_read(io->data_dir, &io->edition, reterr);
    }
    return r == 0 ? 0 : r == ERR_CONFIG ? EXIT_CODE_USAGE : EXIT_CODE_FAILED;
}

int worker_edition_apply(const struct worker_edition_values *v, const struct join_token *token,
                         struct worker_options *io, struct errtext *reterr) {
    const struct arg_option grace = {.kind = ARG_DURATION, .max = CONFIG_DRAIN_GRACE_MS_MAX};
    struct errtext why;
    const int r = choose(v->edition, token, io, reterr);

    if (r != 0)
        return r;
    io->drain_grace_ms = v->drain_grace_ms > 0
                             ? v->drain_grace_ms
                             : edition_duration_ms(io->edition, "worker.drain_grace");
    io->cron_grace_ms = edition_duration_ms(io->edition, "worker.cron_grace");
    if (v->cron_grace && args_set(&grace, v->cron_grace, &io->cron_grace_ms, &why) != 0)
        return errtext_fail(reterr, EXIT_CODE_USAGE, "--cron-grace: %s", why.s);
    return 0;
}
