#include "worker/identity.h"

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

static const char *machine_id(char out[64]) {
    (void) !files_read_text("/etc/machine-id", out, 64); /* a container may have none */
    out[strspn(out, "0123456789abcdef")] = '\0';
    return out;
}

void identity_default(const char *data_dir, char out[WORKER_ID_BYTES_MAX + 1]) {
    char host[WORKER_ID_BYTES_MAX - 7] = "", text[TEXT_BYTES], machine[64], *rest = text;
    const char *id;

    read_own(data_dir, "id", text);
    id = strsep(&rest, "\n");
    if (id[0] && rest && (!rest[0] || !machine_id(machine)[0] || strcmp(rest, machine) == 0))
        (void) snprintf(out, WORKER_ID_BYTES_MAX + 1, "%.*s", WORKER_ID_BYTES_MAX, id);
    else
        (void) snprintf(out, WORKER_ID_BYTES_MAX + 1, "worker-%s",
                        gethostname(host, sizeof(host) - 1) < 0 || host[0] == '\0' ? "local"
                                                                                   : host);
}

int identity_keep_default(const char *data_dir, const char *id) {
    char text[TEXT_BYTES], machine[64];

    (void) snprintf(text, sizeof(text), "%s\n%s", id, machine_id(machine));
    return keep(data_dir, "id", text);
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
