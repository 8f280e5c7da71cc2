#include "worker/identity.h"

#include "common/client/worker_origin.h"
#include "platform/crypto/pki_dir.h"
#include "platform/os/boot.h"
#include "platform/os/files.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define TEXT_BYTES 256

static void read_own(const char *data_dir, const char *name, char out[TEXT_BYTES]) {
    char path[PATH_MAX];

    (void) snprintf(path, sizeof(path), "%s/%s", data_dir, name);
    (void) !files_read_text(path, out, TEXT_BYTES); /* a missing file is empty */
}

static int keep(const char *data_dir, const char *name, const char *text) {
    char path[PATH_MAX], old[TEXT_BYTES];

    read_own(data_dir, name, old);
    (void) snprintf(path, sizeof(path), "%s/%s", data_dir, name);
    return strcmp(old, text) == 0 ? 0 : files_replace(path, text);
}

void identity_default(const char *data_dir, char out[WORKER_ID_BYTES_MAX + 1]) {
    char host[WORKER_ID_BYTES_MAX - 7] = "", text[TEXT_BYTES], machine[64], *rest = text;
    const char *id;
    bool has_certificate;

    read_own(data_dir, "pki/" PKI_CERT, text);
    has_certificate = text[0];
    read_own(data_dir, "id", text);
    id = strsep(&rest, "\n");
    if (id[0] && rest &&
        (has_certificate || !rest[0] || !worker_origin_machine_id(machine)[0] ||
         strcmp(rest, machine) == 0))
        (void) snprintf(out, WORKER_ID_BYTES_MAX + 1, "%.*s", WORKER_ID_BYTES_MAX, id);
    else
        (void) snprintf(out, WORKER_ID_BYTES_MAX + 1, "worker-%s",
                        gethostname(host, sizeof(host) - 1) < 0 || host[0] == '\0' ? "local"
                                                                                   : host);
}

int identity_keep_default(const char *data_dir, const char *id) {
    char text[TEXT_BYTES], machine[64];

    (void) snprintf(text, sizeof(text), "%s\n%s", id, worker_origin_machine_id(machine));
    return keep(data_dir, "id", text);
}

bool identity_is_copy(const char *data_dir) {
    char text[TEXT_BYTES];

    read_own(data_dir, WORKER_COPY_FILE, text);
    return text[0];
}

int identity_keep_copy(const char *data_dir) {
    if (worker_origin_read(data_dir).is_same_machine)
        return 0;
    return keep(data_dir, WORKER_COPY_FILE,
                "This directory is a copy of the data directory of a live worker.\n");
}

bool identity_is_borrowed(const struct worker_origin *o, const struct worker_options *w,
                          const char *id) {
    return o->is_other_machine && (w->node_dir || strcmp(o->id, id) == 0);
}

int identity_keep_origin(const char *data_dir, const struct worker_options *w, const char *id) {
    const struct worker_origin o = worker_origin_read(data_dir);

    if (o.is_known && !o.is_same_machine && !o.has_same_name &&
        (!o.is_other_machine || identity_is_borrowed(&o, w, id)))
        return 0;
    return worker_origin_write(data_dir, id);
}

static const char *boot_text(char out[TEXT_BYTES]) {
    struct boot boot;

    (void) snprintf(out, TEXT_BYTES, "%" PRIx64 "\n", boot_read(&boot) == 0 ? boot.id : 0);
    return out;
}

bool identity_boot_is_known(const char *data_dir) {
    char known[TEXT_BYTES], now[TEXT_BYTES];

    read_own(data_dir, "boot", known);
    return strcmp(known, boot_text(now)) == 0;
}

int identity_keep_boot(const char *data_dir) {
    char now[TEXT_BYTES];

    return keep(data_dir, "boot", boot_text(now));
}
