/* Saves the state of a quarantined node as DIVERGED_COPY_NAME, before the repair replaces it.
 *
 * There is at most one copy: the previous one is deleted first. If the disk is too full, the copy
 * is abandoned and the repair continues, because a working node matters more than the evidence.
 * Thread: the loop; write_run and the functions that it calls run on the bulk thread. */
#include "core/node/replica_internal.h"

#include "core/storage/io.h"

#include <errno.h>

#define PARTIAL_NAME DIVERGED_COPY_NAME ".tmp"
#define PIECE_BYTES (1024UL * 1024)

static bool is_out_of_space(int rc) {
    return rc == -ENOSPC || rc == -EDQUOT;
}

/* ---- bulk thread ----------------------------------------------------------------------------- */

static int remove_file(const struct disk *disk, const char *name) {
    int rc = disk->ops->unlink(disk->ctx, name);

    return rc == -ENOENT ? 0 : rc;
}

static int create_file(struct diverged_copy *c, const struct disk *disk) {
    struct kv *kv = c->replica->kv;
    int rc = kv->ops->flush(kv); /* makes the quarantine mark durable */

    if (rc == 0)
        rc = remove_file(disk, DIVERGED_COPY_NAME);
    if (rc == 0)
        rc = remove_file(disk, PARTIAL_NAME);
    return rc < 0 ? rc : disk->ops->open(disk->ctx, PARTIAL_NAME, DISK_CREATE, &c->file);
}

static int write_piece(struct diverged_copy *c, const struct disk *disk) {
    int rc = c->file ? 0 : create_file(c, disk);

    if (rc == 0)
        rc = io_write_full(disk, c->file, c->offset, c->piece.data, c->piece.len);
    /* Each piece is synced so that a large final sync does not delay the syncs of the log. */
    if (rc == 0)
        rc = disk->ops->datasync(disk->ctx, c->file);
    c->offset += c->piece.len;
    if (rc < 0 || !c->last)
        return rc;
    c->file = io_close(disk, c->file);
    rc = disk->ops->rename(disk->ctx, PARTIAL_NAME, DIVERGED_COPY_NAME);
    return rc < 0 ? rc : disk->ops->sync_dir(disk->ctx);
}

static void write_run(struct disk_job *job) {
    struct diverged_copy *c = CONTAINER_OF(job, struct diverged_copy, job);
    const struct disk *disk = &c->replica->env.disk;

    if (c->result == 0)
        c->result = write_piece(c, disk);
    if (is_out_of_space(c->result)) {
        int rc;

        c->file = io_close(disk, c->file);
        rc = remove_file(disk, PARTIAL_NAME);
        c->result = rc < 0 ? rc : c->result;
    }
}

/* ---- loop ------------------------------------------------------------------------------------ */

/* A crash that loses this write only causes the work to be repeated. */
static int write_mark(struct replica *r) {
    int rc = fsm_write_back(r->fsm);

    return rc < 0 ? rc : local_record_write(r->kv, r->kv->ops->write, &r->divergence.record);
}

static void fail(struct replica *r, int rc) {
    replica_fail(r, rc, "saving the diverged state to " DIVERGED_COPY_NAME ": %s", err_name(rc));
}

static void finish(struct replica *r, int result) {
    struct quarantine *q = &r->divergence.record.quarantine;
    int rc;

    diverged_copy_free(r);
    q->copy_finished = true;
    q->copy_saved = result == 0;
    if (q->copy_saved)
        log_info(r->env.log, "saved the diverged state", "file=%s bytes=%llu", DIVERGED_COPY_NAME,
                 (unsigned long long) r->divergence.copy.offset);
    else
        log_error(r->env.log, "could not save the diverged state; repairing without a copy",
                  "error=\"%s\"", err_name(result));
    rc = write_mark(r);
    if (rc < 0 && !is_out_of_space(rc))
        fail(r, rc);
}

static void write_done(struct disk_job *job) {
    struct diverged_copy *c = CONTAINER_OF(job, struct diverged_copy, job);
    struct replica *r = c->replica;

    c->busy = false;
    r->disk_jobs--;
    r->wants_turn = true;
    if (c->result < 0 && !is_out_of_space(c->result))
        fail(r, c->result);
    if (!r->failed && (c->result < 0 || c->last))
        finish(r, c->result);
}

static void on_blocks(void *arg, int rc, struct slice blocks, bool last) {
    struct diverged_copy *c = arg;
    struct replica *r = c->replica;

    buf_clear(&c->piece);
    c->result = rc < 0 ? rc : buf_append(&c->piece, blocks.data, blocks.len);
    if (c->result == 0 && r->disk_space.low)
        c->result = -ENOSPC; /* the reserve is for the log */
    c->last = last;
    c->job = (struct disk_job){.run = write_run, .done = write_done};
    r->disk_jobs++;
    r->env.bulk_queue.submit(r->env.bulk_queue.ctx, &c->job);
}

/* Returns true if the copy has started. Otherwise a later iteration tries again. */
static bool start(struct replica *r) {
    struct diverged_copy *c = &r->divergence.copy;
    int rc = write_mark(r);

    *c = (struct diverged_copy){.replica = r};
    buf_init(&c->piece, VIEW_BYTES_MAX);
    if (rc == 0)
        rc = view_open(r, &c->view);
    if (rc < 0 && rc != -EBUSY && !is_out_of_space(rc))
        fail(r, rc);
    return rc == 0;
}

void diverged_copy_iterate(struct replica *r) {
    struct diverged_copy *c = &r->divergence.copy;

    if (c->busy || (!c->view && !start(r)))
        return;
    c->busy = true;
    replica_view_next(c->view, PIECE_BYTES, on_blocks, c);
}

void diverged_copy_free(struct replica *r) {
    struct diverged_copy *c = &r->divergence.copy;

    c->view = replica_view_close(c->view);
    c->file = io_close(&r->env.disk, c->file);
    buf_done(&c->piece);
}
