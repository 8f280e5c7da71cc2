#include "platform/os/open_files.h"

#include <errno.h>
#include <sys/resource.h>
#include <unistd.h>

/* The number of file descriptors that a node needs apart from client connections and table files:
 * about 60 for connections on the peer port, and the rest for files that the store is writing, log
 * files and libraries. */
#define FILES_OWN 96U
#define CONNECTIONS_MIN 32U
#define CONNECTIONS_FIRST 16384U /* have priority over table files; the default limit */
#define TABLES_MIN 128U
#define TABLES_MAX 2048U /* each open table file keeps part of its index in memory */

uint32_t open_files_tables(void) {
    const long rest = sysconf(_SC_OPEN_MAX) - (long) (FILES_OWN + CONNECTIONS_FIRST);

    return (uint32_t) MIN(MAX(rest, (long) TABLES_MIN), (long) TABLES_MAX);
}

int open_files_raise(uint32_t connections, uint32_t *ret_connections, struct errtext *reterr) {
    const rlim_t want = (rlim_t) MAX(connections, CONNECTIONS_FIRST) + FILES_OWN + TABLES_MAX;
    struct rlimit files;

    if (getrlimit(RLIMIT_NOFILE, &files) < 0)
        return -errno;
    if (files.rlim_cur < want && files.rlim_cur < files.rlim_max) {
        files.rlim_cur = MIN(want, files.rlim_max);
        (void) setrlimit(RLIMIT_NOFILE, &files); /* the effective limit is read below */
        if (getrlimit(RLIMIT_NOFILE, &files) < 0)
            return -errno;
    }
    if (files.rlim_cur < FILES_OWN + TABLES_MIN + CONNECTIONS_MIN)
        return errtext_fail(
            reterr, ERR_LIMIT,
            "the open file limit is %llu, but a node needs at least %u, including %u for "
            "clients; raise it with ulimit -n or systemd's LimitNOFILE",
            (unsigned long long) files.rlim_cur, FILES_OWN + TABLES_MIN + CONNECTIONS_MIN,
            CONNECTIONS_MIN);
    *ret_connections =
        (uint32_t) MIN((rlim_t) connections, files.rlim_cur - FILES_OWN - open_files_tables());
    return 0;
}
