/* The files in which controllers keep data that is not replicated. See controller.h.
 *
 * A file starts with the CRC of the rest and with the identity of the data directory, so a file
 * that is left over from another node is ignored. It is replaced by a rename, so a crash leaves the
 * old or the new content. Thread: see replica_internal.h. */
#include "core/node/replica_internal.h"

#include "base/codec.h"
#include "base/crc32c.h"
#include "core/storage/io.h"

#include <errno.h>
#include <stdio.h>

#define CRC_BYTES 4
#define HEADER_BYTES (CRC_BYTES + 16)
#define FILE_BYTES_MAX ((size_t) 64 * 1024 * 1024)

/* Returns 0, ERR_CORRUPT, or another negative error. */
static int read_file(const struct replica *r, const char *name, struct buf *out) {
    const struct disk *disk = &r->env.disk;
    struct disk_file *f = NULL;
    uint64_t size = 0;
    int rc = disk->ops->open(disk->ctx, name, DISK_RDONLY, &f);

    if (rc == 0)
        rc = disk->ops->size(disk->ctx, f, &size);
    if (rc == 0)
        rc = size < HEADER_BYTES || size > FILE_BYTES_MAX ? ERR_CORRUPT : buf_reserve(out, size);
    if (rc == 0)
        rc = io_read_full(disk, f, 0, out->data, size, &out->len);
    (void) io_close(disk, f);
    if (rc == 0 && (out->len != size ||
                    get_le32(out->data) != crc32c(out->data + CRC_BYTES, size - CRC_BYTES) ||
                    memcmp(out->data + CRC_BYTES, r->disk, sizeof(r->disk)) != 0))
        return ERR_CORRUPT;
    return rc;
}

int controller_files_load(struct replica *r, struct errtext *reterr) {
    for (size_t i = 0; i < r->controllers_count; i++) {
        const struct controller *controller = r->o.controllers[i];
        _cleanup_(buf_done) struct buf content = {.max = FILE_BYTES_MAX};
        int rc;

        rc = controller->file ? read_file(r, controller->file, &content) : -ENOENT;
        if (rc == 0) {
            controller->load(r, slice_of(content.data + HEADER_BYTES, content.len - HEADER_BYTES));
        } else if (rc == ERR_CORRUPT) {
            log_warn(r->env.log, "ignoring a file that is corrupt or belongs to another node",
                     "file=%s", controller->file);
        } else if (rc != -ENOENT && rc != -EIO) {
            log_warn(r->env.log, "ignoring a file that cannot be read", "file=%s error=\"%s\"",
                     controller->file, err_name(rc));
        } else if (rc == -EIO) {
            return errtext_fail(reterr, rc, "cannot read %s, which is safe to delete: %s",
                                controller->file, err_name(rc));
        }
    }
    return 0;
}

void controller_files_prepare(struct replica *r) {
    uint8_t header[HEADER_BYTES] = {0};

    memcpy(header + CRC_BYTES, r->disk, sizeof(r->disk));
    for (struct controller_slot *s = r->controller_slots;
         s < r->controller_slots + CONTROLLER_SLOTS; s++) {
        int rc;

        if (!s->controller || !s->controller->file ||
            r->disk_space.low) /* the reserve is for the log */
            continue;
        buf_init(&s->file, FILE_BYTES_MAX);
        rc = buf_append(&s->file, header, sizeof(header));
        if (rc == 0)
            rc = s->controller->save(r, &s->file);
        if (rc < 0)
            log_warn(r->env.log, "cannot save a file", "file=%s error=\"%s\"", s->controller->file,
                     err_name(rc));
        if (rc < 0 || s->file.len == HEADER_BYTES)
            buf_done(&s->file);
    }
}

static int write_file(const struct disk *disk, const char *name, struct buf *content) {
    struct disk_file *f = NULL;
    char partial[64];
    int rc;

    put_le32(content->data, crc32c(content->data + CRC_BYTES, content->len - CRC_BYTES));
    (void) snprintf(partial, sizeof(partial), "%s.tmp", name);
    rc = disk->ops->open(disk->ctx, partial, DISK_CREATE, &f);
    if (rc == 0)
        rc = disk->ops->truncate(disk->ctx, f, 0);
    if (rc == 0)
        rc = io_write_full(disk, f, 0, content->data, content->len);
    if (rc == 0)
        rc = disk->ops->datasync(disk->ctx, f);
    (void) io_close(disk, f);
    if (rc == 0)
        rc = disk->ops->rename(disk->ctx, partial, name);
    if (rc == 0)
        rc = disk->ops->sync_dir(disk->ctx);
    if (rc == -ENOSPC || rc == -EDQUOT)
        rc = disk->ops->unlink(disk->ctx, partial);
    return rc == -ENOENT ? 0 : rc;
}

int controller_files_write(struct replica *r) {
    int rc = 0;

    for (struct controller_slot *s = r->controller_slots;
         s < r->controller_slots + CONTROLLER_SLOTS; s++) {
        const int e = rc == 0 && s->file.len > 0
                          ? write_file(&r->env.disk, s->controller->file, &s->file)
                          : 0;

        if (e < 0)
            log_warn(r->env.log, "cannot save a file", "file=%s error=\"%s\"", s->controller->file,
                     err_name(e));
        if (e == -EIO) /* the files are optional, but the log is on the same failing disk */
            rc = e;
        buf_done(&s->file);
    }
    return rc;
}
