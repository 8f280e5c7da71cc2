/* The record has one line each for the machine id, the UUID, the hash, the host name and the worker
 * id. */
#include "common/client/worker_origin.h"

#include "platform/os/files.h"

#include <ifaddrs.h>
#include <inttypes.h>
#include <net/if.h>
#include <netpacket/packet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <xxhash.h>

#define RECORD_BYTES 512

static bool ignores_machine_id(void) {
    const char *value = getenv(WORKER_IGNORE_MACHINE_ID);

    return value && strcmp(value, "true") == 0;
}

int worker_origin_check_environment(struct errtext *reterr) {
    const char *value = getenv(WORKER_IGNORE_MACHINE_ID);

    if (!value || !value[0] || ignores_machine_id() || strcmp(value, "false") == 0)
        return 0;
    return errtext_fail(
        reterr, 1, WORKER_IGNORE_MACHINE_ID ": \"%.32s\" is invalid; use true or false", value);
}

const char *worker_origin_machine_id(char out[64]) {
    out[0] = '\0';
    if (!ignores_machine_id())
        (void) !files_read_text("/etc/machine-id", out, 64); /* a container may have none */
    out[strspn(out, "0123456789abcdef")] = '\0';
    return out;
}

/* A hypervisor gives each virtual machine its own UUID. Only root can read it. */
static const char *firmware_uuid(char out[64]) {
    (void) !files_read_text("/sys/class/dmi/id/product_uuid", out, 64);
    out[strcspn(out, "\n")] = '\0';
    return out;
}

uint64_t worker_origin_hash(uint64_t inode) {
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
    (void) worker_origin_machine_id(machine);
    return hash == 0 ? 0 : XXH3_64bits_withSeed(machine, strlen(machine), hash) | 1;
}

static const char *host_name(char out[HOST_NAME_MAX + 1]) {
    memset(out, 0, HOST_NAME_MAX + 1);
    (void) gethostname(out, HOST_NAME_MAX);
    out[strcspn(out, " \n")] = '\0';
    return out;
}

static uint64_t hash_of(const char *dir) {
    struct stat st;

    return stat(dir, &st) == 0 ? worker_origin_hash(st.st_ino) : 0;
}

static const char *next_line(char **rest) {
    return *rest ? strsep(rest, "\n") : "";
}

static bool differ(const char *a, const char *b) {
    return a[0] && b[0] && strcmp(a, b) != 0;
}

struct worker_origin worker_origin_read(const char *dir) {
    char path[PATH_MAX], text[RECORD_BYTES], now[HOST_NAME_MAX + 1], *rest = text;
    struct worker_origin o = {0};
    const char *machine, *uuid;
    uint64_t hash;

    (void) snprintf(path, sizeof(path), "%s/" WORKER_ORIGIN_FILE, dir);
    (void) !files_read_text(path, text, sizeof(text)); /* a missing file is empty */
    machine = next_line(&rest);
    uuid = next_line(&rest);
    hash = strtoull(next_line(&rest), NULL, 16);
    (void) snprintf(o.host, sizeof(o.host), "%s", next_line(&rest));
    (void) snprintf(o.id, sizeof(o.id), "%s", next_line(&rest));
    o.is_known = rest;
    /* A container has no machine id, and sees the UUID of whichever machine runs it. The record
     * may be older than the statement that the id means nothing. */
    o.is_other_machine =
        o.is_known && machine[0] && !ignores_machine_id() &&
        (differ(machine, worker_origin_machine_id(now)) || differ(uuid, firmware_uuid(now)));
    o.is_same_machine = o.is_known && !o.is_other_machine && hash != 0 && hash == hash_of(dir);
    o.has_same_name = o.is_known && !o.is_other_machine && strcmp(o.host, host_name(now)) == 0;
    return o;
}

int worker_origin_write(const char *dir, const char *id) {
    char path[PATH_MAX], text[RECORD_BYTES], old[RECORD_BYTES], machine[64], uuid[64];
    char host[HOST_NAME_MAX + 1];

    (void) snprintf(text, sizeof(text), "%s\n%s\n%" PRIx64 "\n%s\n%s\n",
                    worker_origin_machine_id(machine), firmware_uuid(uuid), hash_of(dir),
                    host_name(host), id);
    (void) snprintf(path, sizeof(path), "%s/" WORKER_ORIGIN_FILE, dir);
    return files_read_text(path, old, sizeof(old)) > 0 && strcmp(old, text) == 0
               ? 0
               : files_replace(path, text);
}
