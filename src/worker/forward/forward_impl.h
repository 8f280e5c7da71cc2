/* The state that forward.c (the event loop) and lines.c (the thread) share. */
#pragma once

#include "base/buf.h"
#include "base/map.h"
#include "base/time.h"
#include "worker/forward/forward.h"
#include "worker/forward/sink.h"

#include <pthread.h>

#define FORWARD_FIELDS_BYTES_MAX 8192
#define FORWARD_READ_BYTES 65536

/* An attempt's file in forward/ contains its offset, this structure, its fields and its tail. */
struct forward_sizes {
    uint32_t crc; /* of everything after it */
    uint32_t fields, tail;
    uint32_t ended;  /* 1 if the output is complete; `tail`, `stored` and `total` are set then */
    uint64_t limit;  /* the bytes after this offset of the output file are not the job's */
    uint64_t stored; /* this many of the job's bytes are in the output file */
    uint64_t total;  /* the job wrote this many bytes */
};

struct forward_output {
    struct forward_sizes sizes;
    uint8_t *tail; /* owned; the last bytes, if the file lacks them */
    int fd;        /* owned, or -1; keeps the file readable if retention deletes it */
    bool replaced; /* the file's name now belongs to another attempt */
};

struct forward_entry {
    struct forward_entry *prev, *next;
    struct ref ref;
    struct forward_output output; /* the loop changes it under the lock */
    /* Only the thread changes the next three fields, and `offset` only under the lock. */
    uint64_t offset;      /* the bytes before it have been forwarded */
    struct mono flush_at; /* when the incomplete line at `offset` is forwarded, or 0 */
    bool limit_reported;
    char fields[]; /* the JSON members that all lines of the attempt have */
};

struct forward {
    struct forward_options o; /* for the loop; the thread can outlive what it borrows */
    int state_fd, output_fd;  /* owned directories */
    pthread_t thread;
    char problem[256]; /* for the loop */

    pthread_mutex_t lock; /* protects the next group of fields */
    pthread_cond_t wake;
    struct forward_entry *first, *last; /* owned, oldest first */
    struct forward_entry *current;      /* the thread is using it, so only the thread may drop it */
    struct bytesmap by_ref;
    uint32_t waiting, lost, fds;
    uint64_t tail_bytes;
    struct mono lost_at, delivered_at;
    struct mono writing_since; /* 0 unless a write is in progress */
    int error;                 /* of that write, or 0 */
    bool stopping;

    /* Only the thread uses these fields. */
    struct sink sink;
    struct buf lines;
    uint8_t chunk[FORWARD_READ_BYTES];
};

/* forward.c */
/* Removes @e and its file, and counts it if it is @lost. The caller holds the lock. */
void forward_drop(struct forward *f, struct forward_entry *e, bool lost);
/* Stores e->offset in the file of @e. After a failure, the next worker repeats more lines. */
void forward_save_offset(const struct forward *f, const struct forward_entry *e);

/* lines.c */
void *forward_thread(void *arg);
