/* CreateBackup: the whole replicated state at one index, as the bytes of a backup file.
 *
 * What it is: a read barrier, so that everything acknowledged before the call is in it; a view of
 * the state at that moment; then the view's blocks, as they are, in messages of bounded size. The
 * next blocks are read only when the client's queue has room: one queue and one read of memory per
 * backup, however slow its client. A stream that ends without OK is no backup.
 * Thread: the loop's. */
#include "server/api/api_impl.h"

#include "base/chain.h"

#include "chronos/v1/cluster_service.pb-c.h"

#include <errno.h>
#include <stdlib.h>

#define BACKUP_MESSAGE_BYTES (256UL * 1024)

/*             barrier passed        client's queue full
 * BARRIER ----------------> READING ------------------> BLOCKED
 *    |                       |    ^-----on_writable--------|
 *    +------- error, end, stop, gone ---------> ENDED -----+-- on_gone --> freed
 */
enum backup_state { BACKUP_BARRIER, BACKUP_READING, BACKUP_BLOCKED, BACKUP_ENDED };

struct api_backup {
    struct api_scan scan; /* queued while the view waits for the store */
    struct api *api;
    struct api_call *call;
    enum backup_state state;
    struct replica_view *view; /* owned; NULL before and after */
    struct api_backup *prev, *next;
};

static const uint8_t backup_edges[] = {
    [BACKUP_BARRIER] = 1u << BACKUP_READING | 1u << BACKUP_ENDED,
    [BACKUP_READING] = 1u << BACKUP_BLOCKED | 1u << BACKUP_ENDED,
    [BACKUP_BLOCKED] = 1u << BACKUP_READING | 1u << BACKUP_ENDED,
    [BACKUP_ENDED] = 0,
};

static void backup_set_state(struct api_backup *b, enum backup_state to) {
    ASSERT((size_t) b->state < ARRAY_LEN(backup_edges));
    ASSERT(backup_edges[b->state] >> to & 1u);
    b->state = to;
    if (b->scan.queued)
        scan_remove(b->api, &b->scan);
    if (to == BACKUP_ENDED)
        b->view = replica_view_close(b->view); /* what it keeps on disk is free again */
}

static void backup_free(struct api_backup *b) {
    struct api *a = b->api;

    ASSERT(!b->view);
    CHAIN_REMOVE(a->backups, b);
    ASSERT(a->backups_count > 0);
    a->backups_count--;
    free(b);
}

static void fail(struct api_backup *b, int rc) {
    backup_set_state(b, BACKUP_ENDED);
    if (rc == -ENOMEM)
        api_fail_memory(b->call);
    else if (rc == -EBUSY)
        api_fail_because(b->call, RPC_RESOURCE_EXHAUSTED, RPC_REASON_BUSY,
                         "this node is already streaming its state for other backups or new "
                         "members; try again later");
    else if (rc == -ENOSPC || rc == -EDQUOT)
        api_fail_because(
            b->call, RPC_UNAVAILABLE, RPC_REASON_DISK_FULL,
            "this node cannot be backed up while its disk is full; retry at another node");
    else
        api_fail(b->call, RPC_INTERNAL, "the state could not be read: %s", err_name(rc));
}

/* ---- blocks ------------------------------------------------------------------------------------
 */

/* Messages of at most BACKUP_MESSAGE_BYTES. 0, 1 = the queue is full; negative: failed. */
static int send_blocks(struct api_backup *b, struct slice blocks) {
    int full = 0;

    for (size_t at = 0; at < blocks.len;) {
        Chronos__V1__CreateBackupResponse m = CHRONOS__V1__CREATE_BACKUP_RESPONSE__INIT;
        int r;

        m.data.data = (uint8_t *) (uintptr_t) (blocks.data + at); /* packing reads only */
        m.data.len = MIN(blocks.len - at, BACKUP_MESSAGE_BYTES);
        at += m.data.len;
        r = api_write(b->call, &m.base);
        if (r < 0)
            return r;
        full = r;
    }
    return full;
}

static void on_blocks(void *arg, int rc, struct slice blocks, bool last);

static void read_on(struct api_backup *b) {
    replica_view_next(b->view, BACKUP_MESSAGE_BYTES, on_blocks, b);
}

static void on_blocks(void *arg, int rc, struct slice blocks, bool last) {
    struct api_backup *b = arg;

    ASSERT(b->state == BACKUP_READING);
    if (rc >= 0)
        rc = send_blocks(b, blocks);
    if (rc < 0) {
        fail(b, rc);
    } else if (last) {
        backup_set_state(b, BACKUP_ENDED);
        api_finish(b->call);
    } else if (rc == 1) {
        backup_set_state(b, BACKUP_BLOCKED);
    } else {
        read_on(b);
    }
}

static void backup_on_writable(struct api_call *call) {
    struct api_backup *b = call->data;

    if (!b || b->state != BACKUP_BLOCKED)
        return;
    backup_set_state(b, BACKUP_READING);
    read_on(b);
}

/* ---- the call ----------------------------------------------------------------------------------
 */

static void begin(struct api_scan *scan) {
    struct api_backup *b = CONTAINER_OF(scan, struct api_backup, scan);
    int rc;

    if (scan_await_store(b->api, scan))
        return;
    rc = replica_view_open(b->api->replica, &b->view);
    if (rc < 0) {
        fail(b, rc);
        return;
    }
    log_info(b->api->o.log, "backup", "index=%llu",
             (unsigned long long) replica_view_index(b->view));
    backup_set_state(b, BACKUP_READING);
    read_on(b);
}

static void on_barrier(void *arg, enum replica_status status, uint64_t index) {
    struct api_call *call = arg;
    struct api_backup *b;

    (void) index;
    if (!api_resume(call))
        return;
    b = call->data;
    if (status == REPLICA_OK) {
        begin(&b->scan);
        return;
    }
    backup_set_state(b, BACKUP_ENDED);
    api_fail_status(call, STATUS_READ, status);
}

static struct api_backup *backup_new(struct api_call *call) {
    struct api_backup *b = calloc(1, sizeof(*b));
    struct api *a = call->api;

    if (!b)
        return NULL;
    b->scan.slice = begin;
    b->api = a;
    b->call = call;
    CHAIN_PUSH(a->backups, b);
    a->backups_count++;
    call->data = b;
    return b;
}

static void backup_on_gone(struct api_call *call) {
    struct api_backup *b = call->data;

    if (!b)
        return;
    if (b->state != BACKUP_ENDED)
        backup_set_state(b, BACKUP_ENDED);
    backup_free(b);
}

void handle_create_backup(struct api_call *call, void *request) {
    struct api *a = call->api;
    struct api_backup *b;
    int r;

    call->on_writable = backup_on_writable;
    call->on_gone = backup_on_gone;
    (void) request; /* it is empty */
    if (a->backups_count >= a->o.backups_max) {
        api_fail_because(call, RPC_RESOURCE_EXHAUSTED, RPC_REASON_TOO_MANY,
                         "this node runs at most %zu backups at once", a->o.backups_max);
        return;
    }
    b = backup_new(call);
    if (!b) {
        api_fail_memory(call);
        return;
    }
    r = replica_read(a->replica, call->deadline, on_barrier, api_wait(call));
    if (r == 0)
        return;
    backup_set_state(b, BACKUP_ENDED);
    api_fail_unsent(call, STATUS_READ, r);
}

void backup_stop(struct api *a, enum replica_status why) {
    for (struct api_backup *b = a->backups; b; b = b->next) {
        if (b->state == BACKUP_ENDED)
            continue;
        backup_set_state(b, BACKUP_ENDED);
        api_fail_status(b->call, STATUS_READ, why);
    }
}
