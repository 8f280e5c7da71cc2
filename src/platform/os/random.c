#include "platform/os/random.h"

#include <errno.h>
#include <sys/random.h>

int random_os_fill(void *out, size_t len) {
    ssize_t n;

    /* Once the pool is ready, getrandom(2) returns up to 256 bytes in one call. */
    ASSERT(len <= 256);
    do
        n = getrandom(out, len, 0);
    while (n < 0 && errno == EINTR);
    return n < 0 ? -errno : (size_t) n == len ? 0 : -EIO;
}

static int refill(struct random_os *r) {
    r->used = 0;
    return random_os_fill(r->block, sizeof(r->block));
}

int random_os_init(struct random_os *r) {
    ASSERT(r);
    return refill(r);
}

uint64_t random_os_next(struct random_os *r) {
    uint64_t v;

    ASSERT(r);
    ASSERT(r->used <= ARRAY_LEN(r->block));
    if (r->used == ARRAY_LEN(r->block)) {
        int ret = refill(r);

        /* It worked at start; a kernel that stops giving numbers cannot be worked around, and a
         * predictable identifier is worse than a stop. */
        ASSERT(ret == 0);
    }
    v = r->block[r->used];
    r->block[r->used++] = 0;
    return v;
}

static uint64_t env_next(void *ctx) {
    return random_os_next((struct random_os *) ctx);
}

struct env_random random_os_env(struct random_os *r) {
    return (struct env_random){.next = env_next, .ctx = r};
}
