#include "platform/os/boot.h"

#include "platform/os/clock.h"
#include "platform/os/files.h"
#include "platform/process/procstat.h"

#include <unistd.h>
#include <xxhash.h>

int boot_read(struct boot *ret) {
    struct procstat_ids init;
    char id[64];
    ssize_t len = files_read_text("/proc/sys/kernel/random/boot_id", id, sizeof(id));

    if (len < 0)
        return (int) len;
    if (procstat_read_ids(1, &init) < 0) /* /proc hides other users' processes */
        init.start_ticks = 0;
    ret->id = XXH3_64bits_withSeed(id, (size_t) len, init.start_ticks) | 1;
    ret->uptime_ms = (int64_t) (clock_boot().ns / NS_PER_MS) -
                     (int64_t) init.start_ticks * 1000 / sysconf(_SC_CLK_TCK);
    return 0;
}
