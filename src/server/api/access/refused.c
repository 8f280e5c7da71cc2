#include "server/api/access/refused.h"

#include "server/api/access/access.h"
#include "server/api/api_impl.h"
#include "core/storage/io.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define FILE_NAME "refused.log"
#define OLD_FILE_NAME "refused.log.1"
#define FILE_BYTES_MAX (1024UL * 1024) /* at this size the file is rotated */
#define KEPT_BYTES_MAX (256UL * 1024)  /* the limit of the in-memory copy */
#define WAITING_BYTES_MAX (64UL * 1024)
#define LINE_BYTES_MAX 1024
/* The rate limit in lines: the burst size and the sustained rate. */
#define BURST 100U
#define PER_SECOND 10U

struct refused {
    const struct env *env;
    struct buf kept;
    struct buf waiting; /* lines that are not written yet */
    struct buf writing; /* owned by the disk thread while `busy` */
    struct disk_job job;
    bool busy;
    uint64_t left_out; /* calls dropped since the last line */
    uint64_t allowed;  /* remaining budget, in thousandths of a line */
    struct mono since; /* when `allowed` was last refilled */
};

/* ---- the file -------------------------------------------------------------------------------- */

static int append(const struct disk *d, struct slice text) {
    struct disk_file *f = NULL;
    uint64_t size = 0;
    int rc = d->ops->open(d->ctx, FILE_NAME, DISK_CREATE, &f);

    if (rc == 0)
        rc = d->ops->size(d->ctx, f, &size);
    if (rc == 0 && size + text.len > FILE_BYTES_MAX) {
        d->ops->close(d->ctx, f);
        f = NULL;
        size = 0;
        rc = d->ops->rename(d->ctx, FILE_NAME, OLD_FILE_NAME);
        if (rc == 0)
            rc = d->ops->open(d->ctx, FILE_NAME, DISK_CREATE, &f);
    }
    if (rc == 0)
        rc = io_write_full(d, f, size, text.data, text.len);
    if (f)
        d->ops->close(d->ctx, f);
    return rc;
}

/* Runs on the bulk disk thread. If the disk is full, the lines are dropped. */
static void write_lines(struct disk_job *job) {
    struct refused *r = CONTAINER_OF(job, struct refused, job);

    (void) append(&r->env->disk, slice_of(r->writing.data, r->writing.len));
}

static void write_begin(struct refused *r);

static void written(struct disk_job *job) {
    struct refused *r = CONTAINER_OF(job, struct refused, job);

    r->busy = false;
    write_begin(r);
}

static void write_begin(struct refused *r) {
    struct buf b = r->writing;

    if (r->busy || r->waiting.len == 0)
        return;
    r->writing = r->waiting;
    r->waiting = b;
    buf_clear(&r->waiting);
    r->busy = true;
    r->job = (struct disk_job){.run = write_lines, .done = written};
    r->env->bulk_queue.submit(r->env->bulk_queue.ctx, &r->job);
}

/* ---- lines ----------------------------------------------------------------------------------- */

/* Appends a line. If out of memory, drops the line, because logging must not fail a call. */
static void put(struct buf *b, const void *line, size_t len) {
    if (buf_append(b, line, len) < 0)
        return;
}

/* Adds a line to the in-memory copy. If that is full, drops its older half first. */
static void keep(struct refused *r, const char *line, size_t len) {
    struct buf *b = &r->kept;

    if (b->len + len > KEPT_BYTES_MAX) {
        const uint8_t *end = memchr(b->data + b->len / 2, '\n', b->len - b->len / 2);
        size_t gone = end ? (size_t) (end + 1 - b->data) : b->len;

        buf_consume(b, gone);
    }
    put(b, line, len);
}

static void add(struct refused *r, const char *line, size_t len) {
    keep(r, line, len);
    if (r->waiting.len + len <= WAITING_BYTES_MAX)
        put(&r->waiting, line, len);
    write_begin(r);
}

/* Copies @s to @out for use in a JSON string, and returns @out. Quotes and backslashes are escaped.
 * Control characters and non-ASCII bytes become "?". A long text is truncated. */
static const char *clean(const char *s, char out[256]) {
    size_t n = 0;

    for (; *s != '\0' && n + 2 < 256; s++) {
        if (*s == '"' || *s == '\\')
            out[n++] = '\\';
        out[n++] = *s < 0x20 || *s > 0x7e ? '?' : *s;
    }
    out[n] = '\0';
    return out;
}

/* Returns true if the rate limit allows another line, and charges for that line. */
static bool allow(struct refused *r) {
    struct mono now = r->env->clock.mono(r->env->clock.ctx);
    uint64_t ms = mono_diff_ns(now, r->since) / NS_PER_MS;

    r->allowed = MIN(r->allowed + ms * PER_SECOND, BURST * 1000UL);
    r->since = mono_add_ms(r->since, ms);
    if (r->allowed < 1000)
        return false;
    r->allowed -= 1000;
    return true;
}

void refused_add(struct refused *r, const struct refused_call *c, struct wall now) {
    char line[LINE_BYTES_MAX], name[256], from[256], why[256];
    int n;

    if (!allow(r)) {
        r->left_out++;
        return;
    }
    if (r->left_out > 0) {
        n = snprintf(line, sizeof(line), "{\"at_ms\": %" PRId64 ", \"left_out\": %" PRIu64 "}\n",
                     now.ms, r->left_out);
        r->left_out = 0;
        add(r, line, (size_t) n);
    }
    n = snprintf(line, sizeof(line),
                 "{\"at_ms\": %" PRId64
                 ", \"name\": \"%s\", \"address\": \"%s\", "
                 "\"method\": \"%s\", \"reason\": \"%s\"}\n",
                 now.ms, clean(c->name, name), clean(c->address, from), c->method,
                 clean(c->reason, why));
    ASSERT(n > 0 && (size_t) n < sizeof(line));
    add(r, line, (size_t) n);
}

void refused_note(struct api_call *call, const char *reason) {
    struct api_caller who = api_caller(call);
    const char *address = strchr(who.address, ':'); /* skips "ipv4:" */

    refused_add(call->api->refused,
                &(struct refused_call){.name = who.name,
                                       .address = address ? address + 1 : "",
                                       .method = call->served->method->name,
                                       .reason = reason},
                replica_wall(call->api->replica));
}

struct slice refused_lines(const struct refused *r) {
    return slice_of(r->kept.data, r->kept.len);
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

/* Loads the end of the file into memory, starting at a line boundary. Read errors are ignored. */
static void load(struct refused *r) {
    const struct disk *d = &r->env->disk;
    struct disk_file *f = NULL;
    uint64_t size = 0, from;
    uint8_t *data, *line;
    size_t n = 0;

    if (d->ops->open(d->ctx, FILE_NAME, DISK_RDONLY, &f) < 0)
        return;
    if (d->ops->size(d->ctx, f, &size) < 0)
        size = 0;
    from = size - MIN(size, KEPT_BYTES_MAX / 2);
    data = malloc(size - from + 1);
    if (data && io_read_full(d, f, from, data, size - from, &n) == 0 && n > 0) {
        line = from > 0 ? memchr(data, '\n', n) : NULL;
        line = line ? line + 1 : data;
        put(&r->kept, line, n - (size_t) (line - data));
        if (data[n - 1] != '\n') /* a crash truncated the last line */
            add(r, "\n", 1);
    }
    free(data);
    d->ops->close(d->ctx, f);
}

int refused_new(const struct env *env, struct refused **ret) {
    struct refused *r = calloc(1, sizeof(*r));

    if (!r)
        return -ENOMEM;
    r->env = env;
    r->since = env->clock.mono(env->clock.ctx);
    r->allowed = BURST * 1000UL;
    buf_init(&r->kept, KEPT_BYTES_MAX);
    buf_init(&r->waiting, WAITING_BYTES_MAX);
    buf_init(&r->writing, WAITING_BYTES_MAX);
    load(r);
    *ret = r;
    return 0;
}

struct refused *refused_free(struct refused *r) {
    if (!r)
        return NULL;
    ASSERT(!r->busy);
    buf_done(&r->kept);
    buf_done(&r->waiting);
    buf_done(&r->writing);
    free(r);
    return NULL;
}
