#include "worker/identity.h"

#include "platform/crypto/pki_dir.h"
#include "platform/os/boot.h"
#include "platform/os/files.h"

#include <ifaddrs.h>
#include <inttypes.h>
#include <limits.h>
#include <net/if.h>
#include <netpacket/packet.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <xxhash.h>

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
    bool has_certificate;

    read_own(data_dir, "pki/" PKI_CERT, text);
    has_certificate = text[0];
    read_own(data_dir, "id", text);
    id = strsep(&rest, "\n");
    if (id[0] && rest &&
        (has_certificate || !rest[0] || !machine_id(machine)[0] || strcmp(rest, machine) == 0))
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

uint64_t identity_machine(uint64_t inode) {
    struct ifaddrs *all;
    char machine[64];
    uint64_t hash = 0;

    if (getifaddrs(&all) < 0)
        return 0;
    for (const struct ifaddrs *a = all; a && hash == 0; a = a->ifa_next) {
        const struct sockaddr_ll *link = (const struct sockaddr_ll *) (const void *) a->ifa_addr;

        if (link && link->sll_family == AF_PACKET && link->sll_halen == 6 &&
            (a->ifa_flags & (IFF_UP | IFF_LOOPBACK)) == IFF_UP)
            hash = XXH3_64bits_withSeed(link->sll_addr, 6, inode) | 1;
    }
    freeifaddrs(all);
    (void) machine_id(machine);
    return hash == 0 ? 0 : XXH3_64bits_withSeed(machine, strlen(machine), hash) | 1;
}

bool identity_is_copy(const char *data_dir) {
    char text[TEXT_BYTES];

    read_own(data_dir, "copy", text);
    return text[0];
}

int identity_keep_copy(const char *data_dir) {
    return keep(data_dir, "copy",
                "This directory is a copy of the data directory of a live worker.\n");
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
