/* `chronos inspect state`: what the state store of a stopped node holds. */
#include "common/backup/backup_file.h"
#include "cli/host/cmd_backup.h"
#include "cli/host/cmd_inspect.h"

#include "platform/rocks/kv_rocks.h"
#include "core/node/local_record.h"
#include "core/raft/raft.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <sys/stat.h>

#define HEAD_BYTES_MAX (1024U * 1024)

struct state_values {
    struct inspect_values inspect; /* first: INSPECT_OUTPUT_OPTION holds an offset into it */
    bool diverged;
};

struct state_view {
    struct local_record local;
    struct backup_counts counts;
    Chronos__Internal__V1__StateMeta *head; /* owned; NULL in an empty store */
    struct raft_config config;
    bool whole; /* the digest over the records is the one in the head */
};

int cmd_backup_count(struct kv *kv, struct backup_counts *ret) {
    struct kv_iter *it = NULL;
    int rc = kv->ops->iter_open(kv, NULL, &it);

    *ret = (struct backup_counts){0};
    if (rc < 0)
        return rc;
    for (it->ops->seek(it, slice_of("", 0)); it->ops->valid(it); it->ops->next(it))
        backup_count(ret, it->ops->key(it), it->ops->value(it), +1);
    rc = it->ops->status(it);
    it->ops->close(it);
    return rc;
}

static int read_head(struct kv *kv, struct state_view *s, struct errtext *why) {
    struct buf b = {.max = HEAD_BYTES_MAX};
    int rc;

    rc = kv->ops->get(kv, slice_of("m", 1), &b);
    if (rc == 0) {
        s->head = chronos__internal__v1__state_meta__unpack(NULL, b.len, b.data);
        if (!s->head) {
            errtext_set(why, "state: could not decode the state header");
            rc = ERR_CORRUPT;
        }
    }
    buf_done(&b);
    return rc == KV_NOT_FOUND ? 0 : rc;
}

static int read_store(const char *path, struct state_view *s, struct errtext *why) {
    struct kv *kv = NULL;
    struct stat st;
    int rc;

    if (stat(path, &st) < 0) {
        errtext_set(why, "state/ is missing; this is not a node's data directory");
        return -ENOENT;
    }
    rc = kv_rocks_open_read_only(path, &kv, why);
    if (rc == 0)
        rc = read_head(kv, s, why);
    if (rc == 0)
        rc = cmd_backup_count(kv, &s->counts);
    if (rc == 0)
        rc = local_record_read(kv, &s->local);
    if (kv)
        kv->ops->close(kv);
    return rc;
}

static int read_diverged_copy(const char *path, struct state_view *s, struct errtext *why) {
    struct backup_reader reader = {0};
    struct errtext reason = {""};
    int rc = backup_reader_begin(&reader);

    if (rc == 0)
        rc = backup_read_file(&reader, path, &reason);
    if (rc < 0)
        errtext_set(why, DIVERGED_COPY_NAME ": %.200s", reason.s[0] ? reason.s : err_name(rc));
    s->counts = reader.counts;
    s->head = TAKE_PTR(reader.state);
    backup_reader_end(&reader);
    return rc;
}

static int look(const char *dir, bool diverged, struct state_view *s, struct errtext *why) {
    char path[PATH_MAX];
    int rc;

    (void) snprintf(path, sizeof(path), "%.4000s/%s", dir, diverged ? DIVERGED_COPY_NAME : "state");
    rc = diverged ? read_diverged_copy(path, s, why) : read_store(path, s, why);
    if (rc == 0 && s->head && s->head->config.len > 0)
        rc = raft_config_decode(slice_of(s->head->config.data, s->head->config.len), &s->config,
                                why);
    s->whole = s->head ? s->counts.state.low == s->head->digest_low &&
                             s->counts.state.high == s->head->digest_high
                       : s->counts.records == 0;
    return rc;
}

static void add_members(const struct raft_config *c, struct buf *list) {
    for (size_t i = 0; i < c->count; i++) {
        const struct raft_member *m = &c->members[i];

        cli_json_add(list, AS_NUMBER("id", m->id), AS_STRING("address", m->address),
                     AS_BOOL("voter", (m->flags & RAFT_MEMBER_VOTER) != 0));
    }
}

static void print_json(const struct state_view *s) {
    const Chronos__Internal__V1__StateMeta none = CHRONOS__INTERNAL__V1__STATE_META__INIT;
    const Chronos__Internal__V1__StateMeta *h = s->head ? s->head : &none;
    _cleanup_(buf_done) struct buf members = {0};
    char data[33];

    add_members(&s->config, &members);
    cli_print_object(
        AS_NUMBER("applied_index", h->applied_index), AS_NUMBER("applied_term", h->applied_term),
        AS_NUMBER("records", s->counts.records), AS_NUMBER("jobs", s->counts.jobs),
        AS_NUMBER("workers", s->counts.workers), AS_NUMBER("idempotency_keys", s->counts.keys),
        AS_NUMBER("nodes", s->counts.nodes), AS_NUMBER("next_job_seq", h->next_job_seq),
        AS_NUMBER("feature_level", h->feature_level), AS_LIST("members", &members),
        AS_STRING("data_digest", record_digest_text(s->counts.data, data)),
        AS_BOOL("whole", s->whole), AS_BOOL("quarantined", (s->local.quarantine.index != 0)),
        AS_NUMBER("repairs", s->local.repair.count));
}

static void print_text(const struct state_view *s) {
    char data[33], when[32];

    if (!s->head) {
        printf("The state store is empty: no entry has been written to it yet.\n");
        return;
    }
    printf("Applied   entry %" PRIu64 " of term %" PRIu64 ", at %s\n", s->head->applied_index,
           s->head->applied_term, text_time(s->head->last_now_ms, when));
    printf("Records   %" PRIu64 " jobs, %" PRIu64 " workers, %" PRIu64 " idempotency keys, %" PRIu64
           " nodes, %" PRIu64 " others\n",
           s->counts.jobs, s->counts.workers, s->counts.keys, s->counts.nodes, s->counts.others);
    printf("Members   as of entry %" PRIu64 ":\n", s->head->config_index);
    for (size_t i = 0; i < s->config.count; i++)
        printf("  node %" PRIu64 " at %s%s\n", s->config.members[i].id,
               s->config.members[i].address,
               s->config.members[i].flags & RAFT_MEMBER_VOTER ? "" : ", a learner");
    printf("Data      digest %s (jobs, workers and keys)\n",
           record_digest_text(s->counts.data, data));
    printf("Intact    %s\n", s->whole ? "yes: the records match the stored digest"
                                      : "NO: the records do not match the stored digest");
    if (s->local.quarantine.index != 0)
        printf("Diverged  from the majority at entry %" PRIu64 "; the node is waiting for repair\n",
               s->local.quarantine.index);
    if (s->local.repair.count != 0)
        printf("Repairs   %" PRIu64 "; the last was on %s, from node %" PRIu64 "\n",
               s->local.repair.count, text_time(s->local.repair.at_ms, when),
               s->local.repair.source_id);
}

static int run_state(void *values, char **rest, _unused_ size_t rest_count) {
    const struct state_values *v = values;
    struct state_view s = {0};
    struct errtext why = {""};
    int rc, code = EXIT_CODE_OK;

    rc = look(rest[0], v->diverged, &s, &why);
    if (rc < 0)
        code = inspect_fail(rest[0], rc, &why);
    else if (v->inspect.output == CLI_JSON)
        print_json(&s);
    else
        print_text(&s);
    if (code == EXIT_CODE_OK && !s.whole)
        code = EXIT_CODE_FAILED;
    if (s.head)
        chronos__internal__v1__state_meta__free_unpacked(s.head, NULL);
    return code;
}

static const struct arg_option state_options[] = {
    FLAG_OPTION("diverged", 0, offsetof(struct state_values, diverged),
                "show the diverged state that was saved before a repair"),
    INSPECT_OUTPUT_OPTION,
};

const struct arg_command cmd_inspect_state = {
    .name = "state",
    .summary = "summarize and verify the state store",
    .positional = "DIR",
    .details =
        "Reads every record of the state store. Later entries exist only in the log; see\n"
        "\"chronos inspect wal\". The exit code is 1 if the records do not match the stored\n"
        "digest.",
    .examples =
        "  chronos inspect state /var/lib/chronos -o json\n"
        "  chronos inspect state /var/lib/chronos\n"
        "  chronos inspect state /var/lib/chronos --diverged",
    ARG_OPTIONS(state_options, struct state_values),
    .run = run_state,
};
