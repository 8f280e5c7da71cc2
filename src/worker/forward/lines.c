/* The thread that converts output to JSON lines and writes them. It visits the attempts in turn and
 * reads one chunk of each, so that a large output does not delay the others. */
#include "worker/forward/forward_impl.h"

#include "base/utf8.h"
#include "lib/codec/json_quote.h"
#include "lib/cron/civil.h"
#include "platform/os/clock.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#define LINE_BYTES_MAX 16384
#define BATCH_BYTES 16384 /* lines are written when they exceed this size */
#define LINES_BYTES_MAX (256U << 10)
#define POLL_MS 100
#define INCOMPLETE_LINE_MS 5000

/* STEP_WAIT is also the result if memory runs out or the worker stops. */
enum step { STEP_WAIT, STEP_MORE, STEP_DONE, STEP_LOST };

/* Waits for @ms, or until the loop wakes the thread. The caller holds the lock. */
static void pause_ms(struct forward *f, uint64_t ms) {
    const struct mono at = mono_add_ms(clock_mono(), ms);
    const struct timespec until = {(time_t) (at.ns / NS_PER_S), (long) (at.ns % NS_PER_S)};

    if (!f->stopping)
        (void) pthread_cond_clockwait(&f->wake, &f->lock, CLOCK_MONOTONIC, &until);
}

/* Writes f->lines, and advances @e to @offset. Retries until it succeeds, and returns false only if
 * the worker stops first. */
static bool deliver(struct forward *f, struct forward_entry *e, uint64_t offset) {
    uint64_t delay_ms = 1;
    size_t done = 0;

    (void) pthread_mutex_lock(&f->lock);
    f->writing_since = clock_mono();
    while (done < f->lines.len && !f->stopping) {
        int r;

        (void) pthread_mutex_unlock(&f->lock);
        r = sink_write(&f->sink, slice_of(f->lines.data, f->lines.len), &done);
        (void) pthread_mutex_lock(&f->lock);
        f->error = r == -EAGAIN ? 0 : r;
        if (r < 0) {
            pause_ms(f, delay_ms);
            delay_ms = MIN(2 * delay_ms, (uint64_t) POLL_MS);
        }
    }
    f->writing_since.ns = 0;
    if (done == f->lines.len) {
        e->offset = offset;
        f->delivered_at = clock_mono();
    }
    (void) pthread_mutex_unlock(&f->lock);
    if (done < f->lines.len)
        return false;
    buf_clear(&f->lines);
    e->flush_at.ns = 0;
    forward_save_offset(f, e);
    return true;
}

/* Appends a line. @members is empty or ends with a comma. Returns false if memory runs out. */
static bool append(struct forward *f, const struct forward_entry *e, const char *time,
                   uint64_t offset, const char *members, struct slice message) {
    return buf_printf(&f->lines, "{\"time\":\"%s\",%s,\"offset\":%" PRIu64 ",%s\"message\":", time,
                      e->fields, offset, members) == 0 &&
           json_quote(&f->lines, message, SIZE_MAX, true) == 0 &&
           buf_append_str(&f->lines, "}\n") == 0;
}

/* Writes an event, and skips @bytes of the output. */
static bool put_event(struct forward *f, struct forward_entry *e, const char *time,
                      const char *event, uint64_t bytes, const char *message) {
    char members[64];

    (void) snprintf(members, sizeof(members), "\"event\":\"%s\",\"bytes\":%" PRIu64 ",", event,
                    bytes);
    return append(f, e, time, e->offset, members, slice_of(message, strlen(message))) &&
           deliver(f, e, e->offset + bytes);
}

/* Writes the lines of @text, which starts at e->offset. Unless @all is true, it leaves out an
 * incomplete last line. */
static bool put_lines(struct forward *f, struct forward_entry *e, const char *time,
                      struct slice text, bool all) {
    uint64_t offset = e->offset;

    while (text.len > 0) {
        const uint8_t *newline =
            memchr(text.data, '\n', MIN(text.len, (size_t) LINE_BYTES_MAX + 1));
        const size_t len =
            newline ? (size_t) (newline - text.data) : utf8_cut(text, LINE_BYTES_MAX);
        const size_t used = len + (newline != NULL);

        if (len == text.len && !all)
            break;
        if (!append(f, e, time, offset, newline ? "" : "\"partial\":true,",
                    slice_of(text.data, len)))
            return false;
        offset += used;
        text = slice_of(text.data + used, text.len - used);
        if (f->lines.len >= BATCH_BYTES && !deliver(f, e, offset))
            return false;
    }
    return f->lines.len == 0 || deliver(f, e, offset);
}

/* Reads the output file at e->offset into f->chunk. Returns the number of bytes, or -errno. */
static ssize_t read_chunk(struct forward *f, const struct forward_entry *e,
                          const struct forward_output *o, struct stat *ret) {
    const uint64_t left = o->sizes.limit - MIN(e->offset, o->sizes.limit);
    char name[REF_NAME_BYTES_MAX];
    int fd = o->fd;
    ssize_t n = 0;

    ref_name(&e->ref, name);
    if (fd < 0 && o->replaced)
        return -ENOENT;
    if (fd < 0)
        fd = openat(f->output_fd, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    if (fd < 0)
        return -errno;
    if (left > 0)
        n = pread(fd, f->chunk, MIN(left, (uint64_t) sizeof(f->chunk)), (off_t) e->offset);
    if (n < 0 || fstat(fd, ret) < 0)
        n = -errno;
    if (fd != o->fd)
        (void) close(fd);
    return n;
}

/* Returns @text without an incomplete character at its end. */
static struct slice whole_characters(struct slice text) {
    for (size_t n = 1; n <= MIN(text.len, (size_t) 3); n++)
        if (utf8_sequence_bytes(text.data[text.len - n]) > n)
            return slice_of(text.data, text.len - n);
    return text;
}

/* Writes the part of a finished attempt's output that is not in its file. */
static enum step put_rest(struct forward *f, struct forward_entry *e,
                          const struct forward_output *o, const char *time) {
    const uint64_t total = o->sizes.total, tail_at = total - MIN(total, (uint64_t) o->sizes.tail);
    const bool lost = e->offset < MIN(tail_at, o->sizes.limit);

    if (e->offset < tail_at &&
        !put_event(f, e, time, lost ? "lost" : "dropped", tail_at - e->offset,
                   lost ? "[chronos: output was lost before it could be forwarded]"
                        : "[chronos: output beyond the limit was dropped]"))
        return STEP_WAIT;
    if (e->offset < total &&
        !put_lines(f, e, time, slice_of(o->tail + (e->offset - tail_at), total - e->offset), true))
        return STEP_WAIT;
    return lost ? STEP_LOST : STEP_DONE;
}

/* Forwards the next chunk of @e. @o was copied before the read, so if the attempt has ended, the
 * read sees all of its output. */
static enum step step(struct forward *f, struct forward_entry *e, const struct forward_output *o) {
    char time[CIVIL_TEXT_BYTES];
    struct stat st = {0};
    const ssize_t n = read_chunk(f, e, o, &st);
    struct slice text = slice_of(f->chunk, (size_t) MAX(n, (ssize_t) 0));
    const bool is_full = text.len == sizeof(f->chunk);
    bool all = e->offset + text.len == o->sizes.limit || (o->sizes.ended && !is_full);

    if (n == -EMFILE || n == -ENFILE || n == -ENOMEM)
        return STEP_WAIT;
    buf_clear(&f->lines);
    /* After a stall, the time of the last write is closer to the truth than the current time. */
    (void) civil_print_ms(
        n < 0 ? clock_wall().ms : st.st_mtim.tv_sec * 1000LL + st.st_mtim.tv_nsec / 1000000, time);
    if (!all && text.len > 0 && text.len <= LINE_BYTES_MAX && !memchr(text.data, '\n', text.len)) {
        if (e->flush_at.ns == 0)
            e->flush_at = mono_add_ms(clock_mono(), INCOMPLETE_LINE_MS);
        all = mono_reached(clock_mono(), e->flush_at);
        text = whole_characters(text);
    }
    if (!put_lines(f, e, time, text, all))
        return STEP_WAIT;
    if (is_full)
        return STEP_MORE;
    if (e->offset == o->sizes.limit && (uint64_t) st.st_size > e->offset && !e->limit_reported)
        e->limit_reported = put_event(f, e, time, "limit", 0,
                                      "[chronos: output limit reached; the last 64 KiB follow when "
                                      "the attempt finishes]");
    return o->sizes.ended ? put_rest(f, e, o, civil_print_ms(clock_wall().ms, time)) : STEP_WAIT;
}

void *forward_thread(void *arg) {
    struct forward *f = arg;

    buf_init(&f->lines, LINES_BYTES_MAX);
    (void) pthread_mutex_lock(&f->lock);
    while (!f->stopping) {
        bool more = false;

        for (f->current = f->first; f->current && !f->stopping;) {
            struct forward_entry *e = f->current;
            const struct forward_output output = e->output;
            enum step result;

            (void) pthread_mutex_unlock(&f->lock);
            result = step(f, e, &output);
            (void) pthread_mutex_lock(&f->lock);
            f->current = e->next;
            more |= result == STEP_MORE;
            if (result == STEP_DONE || result == STEP_LOST)
                forward_drop(f, e, result == STEP_LOST);
        }
        if (!more)
            pause_ms(f, f->first ? POLL_MS : 3600 * 1000);
    }
    (void) pthread_mutex_unlock(&f->lock);
    return NULL;
}
