/* The list of attempts whose output must be forwarded, and their files in forward/. */
#include "worker/forward/forward_impl.h"

#include "base/chain.h"
#include "base/crc32c.h"
#include "base/utf8.h"
#include "lib/codec/json_quote.h"
#include "platform/os/clock.h"
#include "platform/os/files.h"
#include "worker/keeper/output.h"
#include "worker/retention.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define DIRECTORY "forward"
#define FIELD_BYTES_MAX 1024
#define FDS_MAX 16
#define TAILS_BYTES_MAX (64U << 20)
#define STALL_MS 5000
#define LOST_ALARM_MS (3600 * 1000)
#define SIZES_AT ((off_t) sizeof(uint64_t))

/* --- the files --- */

static int open_state(const struct forward *f, const struct ref *ref, int flags) {
    char key[REF_KEY_TEXT_BYTES_MAX];

    ref_key_text(ref, key);
    return openat(f->state_fd, key, flags | O_CLOEXEC | O_NOFOLLOW, 0600);
}

static uint32_t checksum(const struct forward_sizes *s, const void *fields, const void *tail) {
    uint32_t crc = crc32c((const uint8_t *) s + sizeof(s->crc), sizeof(*s) - sizeof(s->crc));

    crc = crc32c_extend(crc, fields, s->fields);
    return s->tail > 0 ? crc32c_extend(crc, tail, s->tail) : crc;
}

/* Writes everything but the offset. After a failure, forwarding continues from memory. */
static void save(const struct forward *f, struct forward_entry *e) {
    struct forward_sizes s = e->output.sizes;
    const struct iovec parts[] = {{&s, sizeof(s)}, {e->fields, s.fields}, {e->output.tail, s.tail}};
    _cleanup_(files_close) int fd = open_state(f, &e->ref, O_WRONLY | O_CREAT);

    s.crc = checksum(&s, e->fields, e->output.tail);
    errno = fd < 0 ? errno : ENOSPC; /* for a short write */
    if (fd < 0 ||
        pwritev(fd, parts, ARRAY_LEN(parts), SIZES_AT) != (ssize_t) (sizeof(s) + s.fields + s.tail))
        log_warn(f->o.log, "cannot write to the data directory", "file=" DIRECTORY " error=\"%s\"",
                 err_name(-errno));
}

void forward_save_offset(const struct forward *f, const struct forward_entry *e) {
    _cleanup_(files_close) int fd = open_state(f, &e->ref, O_WRONLY);

    if (fd >= 0)
        (void) !pwrite(fd, &e->offset, sizeof(e->offset), 0);
}

/* --- the list; the caller holds the lock, unless the thread is not running --- */

static int insert(struct forward *f, const struct ref *ref, struct slice fields, uint64_t limit) {
    struct forward_entry *e = calloc(1, sizeof(*e) + fields.len + 1);

    if (!e)
        return -ENOMEM;
    e->ref = *ref;
    e->output = (struct forward_output){.sizes = {.fields = (uint32_t) fields.len, .limit = limit},
                                        .fd = -1};
    memcpy(e->fields, fields.data, fields.len);
    if (bytesmap_put(&f->by_ref, ref_key(&e->ref), e) < 0) {
        free(e);
        return -ENOMEM;
    }
    CHAIN_APPEND(f->first, f->last, e);
    return 0;
}

static int add_field(struct buf *b, const char *name, const char *value) {
    int r = value[0] ? buf_printf(b, ",\"%s\":", name) : 0;

    return r == 0 && value[0] ? json_quote(b, slice_of(value, strlen(value)), FIELD_BYTES_MAX, true)
                              : r;
}

/* Without @a, the lines identify only the worker and the attempt. */
static int insert_new(struct forward *f, const struct ref *ref, const Chronos__V1__Assignment *a) {
    const uint64_t limit = a ? a->spec->output_limit_bytes : OUTPUT_LIMIT_BYTES_MAX;
    const char *const fields[][2] = {{"queue", a ? a->spec->queue : ""},
                                     {"name", a ? a->spec->name : ""},
                                     {"schedule", a ? a->schedule_id : ""},
                                     {"run", a ? a->run_id : ""},
                                     {"step", a ? a->step : ""}};
    _cleanup_(buf_done) struct buf b = {.max = FORWARD_FIELDS_BYTES_MAX};
    int r;

    r = buf_printf(&b, "\"worker\":\"%s\",\"job\":\"%s\",\"attempt\":%" PRIu32, f->o.worker_id,
                   ref->job_id, ref->attempt);
    for (size_t i = 0; r == 0 && i < ARRAY_LEN(fields); i++)
        r = add_field(&b, fields[i][0], fields[i][1]);
    return r < 0 ? r : insert(f, ref, slice_of(b.data, b.len), output_limit(limit));
}

/* Takes @tail. */
static void set_ended(struct forward *f, struct forward_entry *e, struct forward_sizes sizes,
                      uint8_t *tail) {
    e->output.sizes = sizes;
    e->output.tail = tail;
    f->waiting++;
    f->tail_bytes += sizes.tail;
}

static void entry_free(struct forward *f, struct forward_entry *e) {
    (void) bytesmap_del(&f->by_ref, ref_key(&e->ref));
    CHAIN_REMOVE_OF(f->first, f->last, e);
    f->waiting -= e->output.sizes.ended;
    f->tail_bytes -= e->output.sizes.tail;
    if (e->output.fd >= 0) {
        (void) close(e->output.fd);
        f->fds--;
    }
    free(e->output.tail);
    free(e);
}

void forward_drop(struct forward *f, struct forward_entry *e, bool lost) {
    char key[REF_KEY_TEXT_BYTES_MAX];

    ref_key_text(&e->ref, key);
    (void) unlinkat(f->state_fd, key, 0);
    entry_free(f, e);
    if (lost) {
        f->lost++;
        f->lost_at = clock_mono();
    }
}

/* Bounds the list while the destination is blocked. Retention has the same limit on files. */
static void drop_oldest(struct forward *f) {
    struct forward_entry *next;

    for (struct forward_entry *e = f->first;
         e && (f->waiting > RETENTION_COUNT_DEFAULT || f->tail_bytes > TAILS_BYTES_MAX); e = next) {
        next = e->next;
        if (e->output.sizes.ended && e != f->current)
            forward_drop(f, e, true);
    }
}

/* --- attempts --- */

int forward_add(struct forward *f, const struct ref *ref, const Chronos__V1__Assignment *a) {
    struct forward_entry *added = NULL;
    char name[REF_NAME_BYTES_MAX];
    int r = 0;

    if (!f)
        return 0;
    ref_name(ref, name);
    (void) pthread_mutex_lock(&f->lock);
    /* After a restore, an attempt number can repeat. The old output must not be taken for new. */
    if (a && unlinkat(f->output_fd, name, 0) == 0)
        for (struct forward_entry *e = f->first; e; e = e->next)
            e->output.replaced |=
                e->ref.attempt == ref->attempt && strcmp(e->ref.job_id, ref->job_id) == 0;
    if (!bytesmap_get(&f->by_ref, ref_key(ref)) && (r = insert_new(f, ref, a)) == 0)
        added = f->last;
    if (added && added == f->first)
        (void) pthread_cond_signal(&f->wake);
    (void) pthread_mutex_unlock(&f->lock);
    if (added) /* The thread drops only entries that have ended. */
        save(f, added);
    return r;
}

static void end(struct forward *f, struct forward_entry *e, const Chronos__V1__AttemptReport *pb) {
    struct forward_sizes s = e->output.sizes;
    char name[REF_NAME_BYTES_MAX];
    uint8_t *tail = NULL;
    struct stat st;

    ref_name(&e->ref, name);
    s.ended = 1;
    if (!e->output.replaced && fstatat(f->output_fd, name, &st, AT_SYMLINK_NOFOLLOW) == 0)
        s.stored = MIN((uint64_t) st.st_size, s.limit);
    s.total = MAX(pb ? pb->output_bytes : 0, s.stored);
    if (pb && s.total > s.stored && pb->output_tail.len > 0 &&
        (tail = malloc(pb->output_tail.len))) {
        s.tail = (uint32_t) pb->output_tail.len;
        memcpy(tail, pb->output_tail.data, s.tail);
    }
    set_ended(f, e, s, tail);
    if (s.total == 0 && e != f->current) {
        forward_drop(f, e, false);
        return;
    }
    /* With a small --output-keep, retention deletes the file before the thread's next pass. */
    if (s.stored > 0 && f->fds < FDS_MAX) {
        e->output.fd = openat(f->output_fd, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
        f->fds += e->output.fd >= 0;
    }
    save(f, e);
}

void forward_end(struct forward *f, const struct ref *ref,
                 const Chronos__V1__AttemptReport *report) {
    struct forward_entry *e;

    if (!f)
        return;
    (void) pthread_mutex_lock(&f->lock);
    e = bytesmap_get(&f->by_ref, ref_key(ref));
    if (e && !e->output.sizes.ended)
        end(f, e, report);
    drop_oldest(f);
    (void) pthread_mutex_unlock(&f->lock);
}

void forward_end_others(struct forward *f, bool (*is_running)(void *arg, const struct ref *ref),
                        void *arg) {
    struct forward_entry *next;

    if (!f)
        return;
    (void) pthread_mutex_lock(&f->lock);
    for (struct forward_entry *e = f->first; e; e = next) {
        next = e->next;
        if (!e->output.sizes.ended && !is_running(arg, &e->ref))
            end(f, e, NULL);
    }
    (void) pthread_mutex_unlock(&f->lock);
}

/* --- status --- */

struct forward_status forward_status(struct forward *f) {
    struct forward_status s = {0};

    if (!f)
        return s;
    (void) pthread_mutex_lock(&f->lock);
    s = (struct forward_status){f->waiting, /* waiting_bytes= */ 0, f->lost, f->delivered_at};
    for (const struct forward_entry *e = f->first; e; e = e->next)
        s.waiting_bytes += e->output.sizes.total - MIN(e->offset, e->output.sizes.total);
    (void) pthread_mutex_unlock(&f->lock);
    return s;
}

void forward_describe(struct forward *f, Chronos__V1__WorkerHeartbeat *io) {
    const struct mono now = clock_mono();
    char text[sizeof(f->problem)] = "";

    if (!f)
        return;
    (void) pthread_mutex_lock(&f->lock);
    if (f->writing_since.ns != 0 &&
        (f->error < 0 || mono_reached(now, mono_add_ms(f->writing_since, STALL_MS))))
        (void) snprintf(text, sizeof(text), "cannot forward output to %.150s: %s", f->o.setting,
                        f->error < 0 ? err_name(f->error) : "it is not being read");
    else if (f->lost > 0 && !mono_reached(now, mono_add_ms(f->lost_at, LOST_ALARM_MS)))
        (void) snprintf(text, sizeof(text),
                        "the output of %" PRIu32 " attempt%s was lost before it could be forwarded",
                        f->lost, f->lost == 1 ? "" : "s");
    io->forward_waiting = f->waiting;
    io->forward_lost = f->lost;
    (void) pthread_mutex_unlock(&f->lock);
    utf8_repair(text, strlen(text));
    if (text[0] && strcmp(text, f->problem) != 0)
        log_warn(f->o.log, "cannot forward all output", "why=\"%s\"", text);
    else if (!text[0] && f->problem[0])
        log_info(f->o.log, "forwarding output again", "%s", "");
    memcpy(f->problem, text, sizeof(text));
    io->forward_problem = f->problem;
}

/* --- life --- */

/* Adds the attempt @ref from its file. If that is corrupt, all of its output is forwarded again. */
static int load_one(struct forward *f, const struct ref *ref) {
    struct {
        uint64_t offset;
        struct forward_sizes s;
        uint8_t rest[FORWARD_FIELDS_BYTES_MAX + OUTPUT_TAIL_BYTES];
    } file;
    _cleanup_(files_close) int fd = open_state(f, ref, O_RDONLY);
    const ssize_t n = fd < 0 ? -1 : read(fd, &file, sizeof(file));
    const ssize_t rest = n - (ssize_t) (sizeof(file) - sizeof(file.rest));
    _cleanup_(freep) uint8_t *tail = NULL;

    if (rest < 0 || (uint64_t) file.s.fields + file.s.tail > (uint64_t) rest ||
        file.s.crc != checksum(&file.s, file.rest, file.rest + file.s.fields))
        return insert_new(f, ref, NULL);
    tail = malloc(file.s.tail + 1);
    if (!tail || insert(f, ref, slice_of(file.rest, file.s.fields), file.s.limit) < 0)
        return -ENOMEM;
    memcpy(tail, file.rest + file.s.fields, file.s.tail);
    f->last->offset = file.offset;
    if (file.s.ended)
        set_ended(f, f->last, file.s, TAKE_PTR(tail));
    return 0;
}

static int load(struct forward *f) {
    struct dirent **names;
    const int count = scandirat(f->state_fd, ".", &names, NULL, versionsort);
    int r = 0;

    if (count < 0)
        return -errno;
    for (int i = 0; i < count; i++) {
        struct ref ref;

        if (r == 0 && ref_from_key_text(names[i]->d_name, &ref) == 0 &&
            !bytesmap_get(&f->by_ref, ref_key(&ref)))
            r = load_one(f, &ref);
        free(names[i]);
    }
    free(names);
    return r;
}

static void release(struct forward *f) {
    while (f->first)
        entry_free(f, f->first);
    bytesmap_done(&f->by_ref);
    buf_done(&f->lines);
    sink_done(&f->sink);
    files_close(&f->state_fd);
    files_close(&f->output_fd);
    free(f);
}

static int set_up(struct forward *f) {
    int r = sink_init(&f->sink, f->o.setting);

    if (r < 0)
        return r;
    if ((mkdirat(f->o.data_fd, DIRECTORY, 0700) < 0 && errno != EEXIST) ||
        (f->state_fd = openat(f->o.data_fd, DIRECTORY, O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)) < 0 ||
        (f->output_fd = fcntl(f->o.output_fd, F_DUPFD_CLOEXEC, 0)) < 0)
        return -errno;
    r = load(f);
    if (r < 0)
        return r;
    return -pthread_create(&f->thread, NULL, forward_thread, f);
}

int forward_new(const struct forward_options *o, struct forward **ret, struct errtext *reterr) {
    struct forward *f;
    int r = sink_check(o->setting, reterr);

    *ret = NULL;
    if (r < 0 || !sink_is_enabled(o->setting))
        return r;
    f = calloc(1, sizeof(*f));
    if (!f)
        return -ENOMEM;
    f->o = *o;
    f->state_fd = f->output_fd = -1;
    f->lock = (pthread_mutex_t) PTHREAD_MUTEX_INITIALIZER;
    f->wake = (pthread_cond_t) PTHREAD_COND_INITIALIZER;
    r = set_up(f);
    if (r < 0) {
        errtext_set(reterr, "cannot use " DIRECTORY "/ in the data directory: %s", err_name(r));
        release(f);
        return r;
    }
    *ret = f;
    return 0;
}

struct forward *forward_free(struct forward *f) {
    struct timespec until;

    if (!f)
        return NULL;
    (void) pthread_mutex_lock(&f->lock);
    f->stopping = true;
    (void) pthread_cond_signal(&f->wake);
    (void) pthread_mutex_unlock(&f->lock);
    (void) clock_gettime(CLOCK_REALTIME, &until);
    until.tv_sec++;
    if (pthread_timedjoin_np(f->thread, NULL, &until) == 0)
        release(f);
    else
        (void) pthread_detach(f->thread); /* It keeps @f until the process exits. */
    return NULL;
}
