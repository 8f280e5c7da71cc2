/* See queue_list.h. Pure. */
#include "lib/job/queue_list.h"

#include "chronos/generated/schema_limits.h"

#include <string.h>

#define QUEUE_CHARS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._*-"

bool queue_list_check(const char *list, const char *setting, struct errtext *reterr) {
    const char *p = list;

    if (list[0] == '\0')
        return true;
    for (size_t count = 0; count < SCHEMA_WORKER_HELLO_QUEUES_ITEMS_MAX; count++) {
        size_t len = strspn(p, QUEUE_CHARS);

        if (len == 0 || len > SCHEMA_JOB_SPEC_QUEUE_BYTES_MAX || (p[len] != ',' && p[len] != '\0'))
            break;
        if (p[len] == '\0')
            return true;
        p += len + 1;
    }
    return errtext_fail(
        reterr, false,
        "%s \"%.200s\": expected at most %d queue names or patterns separated by commas, such as "
        "default,billing.*",
        setting, list, SCHEMA_WORKER_HELLO_QUEUES_ITEMS_MAX);
}
