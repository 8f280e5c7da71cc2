/* `chronos recover`: the last resort when a majority of the voters is lost for good. */
#include "cli/host/cmd_backup.h"
#include "cli/call/common.h"
#include "common/config/config.h"
#include "cli/host/fresh.h"
#include "cli/host/setup_data.h"

#include "base/codec.h"
#include "core/fsm/command.h"
#include "core/fsm/fsm.h"
#include "platform/os/disk_posix.h"
#include "platform/rocks/kv_rocks.h"
#include "core/raft/raft.h"
#include "core/storage/meta.h"
#include "core/storage/wal.h"
#include "base/hex.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

struct recover_values {
    struct cli_common common;
    const char *data_dir;
    const char *peer_address;
    bool force;
    bool yes;
    bool clock_is_right;
};

struct recovery {
    const struct recover_values *v;
    struct disk_posix *lock;
    struct disk disk;
    struct kv *kv;
    struct fsm *fsm;
    struct meta_state meta;
    bool meta_found;
    uint64_t applied;               /* when opened: all up to it was committed */
    uint64_t last_index, last_term; /* of the log */
    int64_t stamp_ms;               /* the newest in it */
    struct new_cluster n;
    char log_address[RAFT_ADDRESS_BYTES_MAX]; /* of this node in the log's last configuration */
    char address[RAFT_ADDRESS_BYTES_MAX];
    char client_address[RAFT_ADDRESS_BYTES_MAX];
    struct errtext why;
};

/* ---- looking, nothing is changed ------------------------------------------------------------- */

static int open_directory(struct recovery *r) {
    const char *dir = r->v->data_dir;
    struct stat st;
    int rc;

    if (stat(dir, &st) < 0) {
        rc = -errno;
        errtext_set(&r->why, "%s", strerror(-rc));
        return rc;
    }
    return disk_posix_open(dir, &r->lock, &r->disk, &r->why);
}

static int open_meta(struct recovery *r) {
    struct meta_inspect_slot slots[2];
    int rc = meta_inspect(&r->disk, slots, &r->why);
    uint64_t best = 0;

    if (rc == META_MISSING)
        return 0; /* an interrupted recovery got so far */
    for (size_t i = 0; rc == 0 && i < 2; i++) {
        if (slots[i].rc == 0 && slots[i].generation > best) {
            best = slots[i].generation;
            r->meta = slots[i].state;
            r->meta_found = true;
        }
    }
    if (rc == 0 && !r->meta_found) {
        errtext_set(&r->why,
                    "could not read the file meta: both copies (offsets 0 and 4096) are invalid");
        rc = ERR_CORRUPT;
    }
    return rc;
}

static int open_state(struct recovery *r) {
    const struct fsm_options fo = {0};
    char path[PATH_MAX];
    struct stat st;
    int rc;

    (void) snprintf(path, sizeof(path), "%.4000s/state", r->v->data_dir);
    if (stat(path, &st) < 0) {
        errtext_set(&r->why, "state/ is missing; this is not a node's data directory");
        return -ENOENT;
    }
    rc = kv_rocks_open(path, &r->kv, &r->why);
    if (rc == 0)
        rc = fsm_open(r->kv, &fo, &r->fsm, &r->why);
    if (rc == 0)
        r->applied = fsm_applied_index(r->fsm);
    return rc;
}

/* The state may be older than the log: its addresses come second. */
static int see_config(struct recovery *r, struct slice data) {
    struct raft_config config = {0};
    const struct raft_member *self;
    int rc = raft_config_decode(data, &config, &r->why);

    self = rc == 0 ? raft_config_find(&config, r->meta.node_id) : NULL;
    if (self)
        (void) snprintf(r->log_address, sizeof(r->log_address), "%s", self->address);
    return rc;
}

static void see_stamp(struct recovery *r, struct slice entry) {
    struct command_view v;

    if (entry.len > ENTRY_HEADER_BYTES && command_parse(command_of_entry(entry), &v,
                                                        /* reterr= */ NULL) == 0)
        r->stamp_ms = MAX(r->stamp_ms, v.now_ms);
}

static int see_record(void *arg, const struct wal_inspect_record *rec) {
    struct recovery *r = arg;

    if (strcmp(rec->kind, "entry") == 0 || strcmp(rec->kind, "truncate") == 0) {
        r->last_index = rec->record.index;
        r->last_term = rec->record.term;
    }
    if (strcmp(rec->kind, "entry") == 0 && rec->record.type == RAFT_ENTRY_COMMAND)
        see_stamp(r, rec->record.data);
    if (strcmp(rec->kind, "entry") == 0 && rec->record.type == RAFT_ENTRY_CONFIG)
        return see_config(r, rec->record.data);
    return 0;
}

static int see_segment(void *arg, const struct wal_inspect_segment *s) {
    struct recovery *r = arg;

    /* A log begun anew after a snapshot may hold no entry yet. */
    if (!s->spare && s->prev_index >= r->last_index) {
        r->last_index = s->prev_index;
        r->last_term = s->prev_term;
    }
    return 0;
}

static int see_bad(void *arg, const char *segment, uint32_t offset, bool torn, const char *why) {
    struct recovery *r = arg;

    if (torn)
        return 0;
    errtext_set(&r->why, "%.64s: offset %u: %.200s: the log is corrupt; recover from another node",
                segment, offset, why);
    return ERR_CORRUPT;
}

static int look_at_log(struct recovery *r) {
    const struct wal_inspect_visitor visitor = {
        .segment = see_segment, .record = see_record, .bad = see_bad, .arg = r};

    if (!r->meta_found)
        return 0; /* the state has everything already */
    return wal_inspect(&r->disk, &visitor, &r->why);
}

/* As the cluster knew them. */
static void find_addresses(struct recovery *r) {
    const struct fsm_node *n = fsm_node_find(r->fsm, r->n.node_id);

    (void) snprintf(r->address, sizeof(r->address), "%s",
                    r->v->peer_address        ? r->v->peer_address
                    : n && n->peer_address[0] ? n->peer_address
                                              : r->log_address);
    (void) snprintf(r->client_address, sizeof(r->client_address), "%s", n ? n->client_address : "");
    r->n.peer_address = r->address;
    r->n.client_address = r->client_address;
}

static int find_self(struct recovery *r) {
    r->n.node_id = r->meta.node_id;
    if (!r->meta_found) {
        struct raft_config c = {0};
        uint64_t index = 0;
        struct slice bytes = fsm_config(r->fsm, &index);
        int rc = raft_config_decode(bytes, &c, &r->why);

        if (rc < 0 || c.count != 1) {
            errtext_set(
                &r->why,
                "the file meta is missing, and the node id cannot be determined from the state");
            return ERR_CORRUPT;
        }
        r->n.node_id = c.members[0].id;
    }
    find_addresses(r);
    if (!r->address[0]) {
        errtext_set(&r->why,
                    "the peer address of node %" PRIu64
                    " is unknown; specify --peer-address HOST:PORT",
                    r->n.node_id);
        return ERR_CONFIG;
    }
    return 0;
}

static void print_statement(const struct recovery *r) {
    FILE *out = cli_prose(r->v->common.output);
    uint64_t last = MAX(r->last_index, r->applied);

    fprintf(out, "Node %" PRIu64 " in %s\n\n", r->n.node_id, r->v->data_dir);
    fprintf(out, "  known committed    up to entry %" PRIu64 "\n", r->applied);
    fprintf(out, "  last entry         %" PRIu64 " of term %" PRIu64 "\n", last,
            r->last_index > 0 ? r->last_term : fsm_applied_term(r->fsm));
    fprintf(out,
            "  not known to be committed: %" PRIu64
            " entries; they are kept, even if they were never acknowledged\n\n",
            last - r->applied);
    fprintf(out,
            "DATA MAY BE LOST: any write after entry %" PRIu64
            " that a majority acknowledged without\n"
            "this node. Run \"chronos inspect wal DIR\" on every surviving node, and recover the\n"
            "node whose last entry has the highest term and, among those, the highest index.\n"
            "Jobs whose results are lost run again, and lost pauses, cancellations and\n"
            "revocations no longer apply.\n\n"
            "This node becomes the only member of a NEW cluster. Never start the other nodes of\n"
            "the old cluster again with their data. Empty their data directories and join them\n"
            "to the new cluster.\n\n",
            last);
}

/* ---- doing it -------------------------------------------------------------------------------- */

/* Every entry of the log counts from here on: what was acknowledged is among them. */
static int apply_record(void *arg, const struct wal_record *rec) {
    struct recovery *r = arg;
    const struct fsm_output *out;
    struct slice command = {0};
    int rc;

    if (rec->index <= fsm_applied_index(r->fsm))
        return 0;
    if (rec->type == RAFT_ENTRY_COMMAND && rec->data.len < ENTRY_HEADER_BYTES) {
        errtext_set(&r->why, "entry %" PRIu64 " has no header", rec->index);
        return ERR_CORRUPT;
    }
    if (rec->type == RAFT_ENTRY_CONFIG) {
        rc = fsm_apply_config(r->fsm, rec->index, rec->term, rec->data, &out, &r->why);
    } else {
        if (rec->type == RAFT_ENTRY_COMMAND)
            command = command_of_entry(rec->data);
        rc = fsm_apply(r->fsm, rec->index, rec->term, command, &out, &r->why);
    }
    if (rc == 0 && fsm_wants_write_back(r->fsm))
        rc = fsm_write_back(r->fsm);
    return rc;
}

static int apply_log(struct recovery *r) {
    struct wal_options o = {.segment_bytes = 4U * 1024 * 1024, .spare_segments = 0};
    struct wal *wal = NULL;
    int rc;

    memcpy(o.identity.cluster_id, r->meta.cluster_id, sizeof(o.identity.cluster_id));
    o.identity.node_id = r->meta.node_id;
    o.synced_hint = r->meta.synced_index;
    o.synced_at = r->meta.log;
    rc = wal_open(&r->disk, &o, apply_record, r, &wal, &r->why);
    (void) wal_close(wal);
    if (rc == 0)
        rc = fsm_write_back(r->fsm);
    if (rc == 0)
        rc = r->kv->ops->flush(r->kv);
    return rc;
}

/* Before the log goes into the state: there is no way back from that. */
static int check_clock(struct recovery *r) {
    const struct numbers_known known = {
        .greatest = MAX(MAX(r->last_index, r->applied), fsm_next_seq(r->fsm)),
        .stamp_ms = MAX(r->stamp_ms, fsm_last_now_ms(r->fsm)),
    };
    int rc = fresh_cluster(&r->n);

    r->n.method = "recover";
    r->n.sure = r->v->clock_is_right;
    if (rc == 0)
        rc = fresh_clock_check(&r->n, &known, "the node", &r->why);
    r->n.sure = true; /* what the log adds is no newer */
    return rc;
}

static int make_new_cluster(struct recovery *r) {
    int rc = 0;

    /* An unfinished recovery has put the log into the state before anything else. */
    if (r->meta_found)
        rc = apply_log(r);
    find_addresses(r); /* the log may know newer ones than the state did */
    r->fsm = fsm_free(r->fsm);
    if (rc == 0)
        rc = new_cluster_mark(&r->disk, &r->why);
    r->n.earlier_cluster = get_be64(r->meta.cluster_id);
    if (rc == 0)
        rc = new_cluster_state(r->kv, &r->n, &r->why);
    if (rc == 0)
        rc = new_cluster_files(&r->disk, &r->n, &r->why);
    if (rc == 0)
        rc = new_cluster_unmark(&r->disk, &r->why);
    return rc;
}

static int look(struct recovery *r) {
    int rc = open_directory(r);

    if (rc == 0)
        rc = open_meta(r);
    if (rc == 0)
        rc = open_state(r);
    if (rc == 0)
        rc = look_at_log(r);
    if (rc == 0)
        rc = find_self(r);
    if (rc == 0)
        rc = check_clock(r);
    return rc;
}

static void close_all(struct recovery *r) {
    (void) fsm_free(r->fsm);
    if (r->kv)
        r->kv->ops->close(r->kv);
    (void) disk_posix_close(r->lock);
}

/* Gives the files that root has created to the owner of the data directory, who runs the node. Even
 * opening the state creates some. Returns 0 or the exit code. */
static int restore_owner(const char *dir) {
    struct stat st;

    if (geteuid() != 0)
        return 0;
    if (stat(dir, &st) < 0)
        return cli_error("recover: %s: %s", dir, strerror(errno));
    return st.st_uid == 0 ? 0 : setup_data_give(dir, st.st_uid, st.st_gid, "recover");
}

static void tell(const struct recovery *r) {
    char id[33];

    if (r->v->common.output == CLI_JSON) {
        cli_print_object(AS_NUMBER("node_id", r->n.node_id),
                         AS_STRING("cluster_id", hex_encode(r->n.cluster_id, 16, id)),
                         AS_NUMBER("last_index", MAX(r->last_index, r->applied)),
                         AS_NUMBER("numbers_above", r->n.index));
        return;
    }
    printf("Done: node %" PRIu64 " is the only member of cluster %s", r->n.node_id,
           hex_encode(r->n.cluster_id, 16, id));
    printf(", with all data up to entry %" PRIu64
           ".\n"
           "New job ids and fencing tokens start above %" PRIu64
           ", so none is reused.\n"
           "Start the node as before. To add nodes, start them with --join and with empty data\n"
           "directories.\n",
           MAX(r->last_index, r->applied), r->n.index);
}

static int run_recover(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    const struct recover_values *v = values;
    struct recovery r = {.v = v};
    int rc, code = EXIT_CODE_OK;

    if (!v->force)
        return cli_usage(
            "recover requires --force-new-cluster, which abandons the old cluster and makes this "
            "node the only member of a new one");
    if (!v->data_dir || !v->data_dir[0])
        return cli_usage("recover requires --data-dir DIR, the data directory of a stopped node");
    rc = look(&r);
    if (rc == 0) {
        print_statement(&r);
        if (!r.v->yes && !cli_confirm("recover", "--yes")) {
            code = EXIT_CODE_USAGE;
        } else {
            rc = make_new_cluster(&r);
            if (rc == 0) {
                tell(&r);
                fresh_print_pause(&r.n, cli_prose(v->common.output));
            }
        }
    }
    if (rc < 0) {
        fprintf(stderr, "chronos: recover: %s: %s\n", v->data_dir,
                r.why.s[0] ? r.why.s : err_name(rc));
        code = rc == -ENOENT ? EXIT_CODE_NOT_FOUND : EXIT_CODE_FAILED;
    }
    close_all(&r);
    return r.kv && restore_owner(v->data_dir) != 0 ? EXIT_CODE_FAILED : code;
}

static const struct arg_option recover_options[] = {
    FLAG_OPTION("force-new-cluster", 0, offsetof(struct recover_values, force),
                "make this node the only member of a new cluster"),
    STRING_OPTION("data-dir", 0, "DIR", offsetof(struct recover_values, data_dir),
                  "data directory of the stopped node"),
    STRING_OPTION(
        "peer-address", 0, "HOST:PORT", offsetof(struct recover_values, peer_address),
        "address at which other nodes will reach this node (default: its previous address)"),
    FLAG_OPTION("clock-is-right", 0, offsetof(struct recover_values, clock_is_right),
                "trust this machine's clock even though the node has recorded a later time"),
    FLAG_OPTION("yes", 0, offsetof(struct recover_values, yes), "do not ask for confirmation"),
    CLI_OUTPUT_OPTION,
};

const struct arg_command cmd_recover = {
    .name = "recover",
    .summary = "create a new cluster from one node after permanent loss of quorum",
    .details =
        "This is a last resort for when a majority of the voters is permanently lost. The\n"
        "command reports what may be lost and asks for confirmation. The new cluster is paused\n"
        "until \"chronos cluster resume\". If the cluster still has a quorum, use\n"
        "\"chronos cluster replace\" instead.",
    .examples =
        "  chronos recover --force-new-cluster --data-dir /var/lib/chronos\n"
        "  chronos recover --force-new-cluster --data-dir data --peer-address 10.0.0.9:7402",
    ARG_OPTIONS(recover_options, struct recover_values),
    .run = run_recover,
};
