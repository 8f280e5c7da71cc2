/* `chronos inspect wal`: segments and records of a log, damaged or not. */
#include "cli/host/cmd_inspect.h"
#include "cli/must.h"

#include "core/fsm/command.h"
#include "core/fsm/fsm.h"
#include "platform/os/disk_posix.h"
#include "core/raft/raft.h"
#include "core/storage/wal.h"
#include "base/hex.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#define NAME_BYTES 64
#define SUMMARY_BYTES 128

struct shown {
    char segment[NAME_BYTES];
    uint32_t offset;
    const char *kind; /* "noop", "config", "command", or what is no entry */
    uint64_t index, term, bytes;
    char summary[SUMMARY_BYTES];
};

/* The last `limit` records, or the first so many from an index on. */
struct wal_view {
    const struct inspect_values *v;
    struct table segments;
    struct buf segments_json, bad_json, bad_text; /* owned */
    struct shown *records;                        /* owned ring of v->limit */
    size_t next, count;
    uint64_t entries, last_index, last_term;
    uint64_t damaged;
};

static int on_segment(void *arg, const struct wal_inspect_segment *s) {
    struct wal_view *w = arg;
    char cluster[33];

    cli_json_add(&w->segments_json, AS_STRING("name", s->name), AS_NUMBER("bytes", s->bytes),
                 AS_NUMBER("sequence", s->seq), AS_BOOL("spare", s->spare),
                 AS_STRING("cluster_id", hex_encode(s->identity.cluster_id, 16, cluster)),
                 AS_NUMBER("node_id", s->identity.node_id),
                 AS_NUMBER("before_index", s->prev_index), AS_NUMBER("before_term", s->prev_term));
    /* A log begun anew after a snapshot may hold no entry yet. */
    if (!s->spare && s->prev_index >= w->last_index) {
        w->last_index = s->prev_index;
        w->last_term = s->prev_term;
    }
    table_add(&w->segments, NULL, "%s", s->name);
    table_add(&w->segments, NULL, "%u", s->bytes);
    if (s->spare) {
        table_add(&w->segments, NULL, "spare");
        table_add(&w->segments, NULL, "-");
    } else {
        table_add(&w->segments, NULL, "%" PRIu64, s->prev_index + 1);
        table_add(&w->segments, NULL, "%" PRIu64, s->identity.node_id);
    }
    table_add(&w->segments, NULL, "%s", s->spare ? "-" : cluster);
    return 0;
}

static void describe(struct shown *s, const struct wal_inspect_record *r) {
    int64_t at_ms = 0;

    s->kind = r->record.type == RAFT_ENTRY_NOOP     ? "noop"
              : r->record.type == RAFT_ENTRY_CONFIG ? "config"
                                                    : "command";
    if (r->record.type == RAFT_ENTRY_COMMAND && r->record.data.len > ENTRY_HEADER_BYTES)
        fsm_command_describe(command_of_entry(r->record.data), s->summary, sizeof(s->summary),
                             &at_ms);
}

static int on_record(void *arg, const struct wal_inspect_record *r) {
    bool entry = strcmp(r->kind, "entry") == 0;
    struct wal_view *w = arg;
    struct shown *s;

    if (entry || strcmp(r->kind, "truncate") == 0) {
        w->last_index = r->record.index;
        w->last_term = r->record.term;
    }
    w->entries += entry;
    if (w->v->first > 0 && (r->record.index < w->v->first || w->count == w->v->limit))
        return 0;
    s = &w->records[w->next];
    *s = (struct shown){.offset = r->offset,
                        .kind = r->kind,
                        .index = r->record.index,
                        .term = r->record.term,
                        .bytes = r->record.data.len};
    (void) snprintf(s->segment, sizeof(s->segment), "%s", r->segment);
    if (entry)
        describe(s, r);
    w->next = (w->next + 1) % w->v->limit;
    w->count = MIN(w->count + 1, (size_t) w->v->limit);
    return 0;
}

static int on_bad(void *arg, const char *segment, uint32_t offset, bool torn, const char *why) {
    struct wal_view *w = arg;

    cli_json_add(&w->bad_json, AS_STRING("segment", segment), AS_NUMBER("offset", offset),
                 AS_BOOL("torn", torn), AS_STRING("reason", why));
    must_print(&w->bad_text, "%s at %s, offset %" PRIu32 ": %s\n",
               torn ? "Torn write" : "CORRUPTION", segment, offset, why);
    w->damaged += !torn;
    return 0;
}

/* ---- printing -------------------------------------------------------------------------------- */

static const struct shown *shown_at(const struct wal_view *w, size_t i) {
    size_t limit = (size_t) w->v->limit;

    return &w->records[(w->next + limit - w->count + i) % limit];
}

static void print_json(const struct wal_view *w) {
    _cleanup_(buf_done) struct buf all = {0};

    for (size_t i = 0; i < w->count; i++) {
        const struct shown *s = shown_at(w, i);

        cli_json_add(&all, AS_STRING("segment", s->segment), AS_NUMBER("offset", s->offset),
                     AS_STRING("kind", s->kind), AS_NUMBER("index", s->index),
                     AS_NUMBER("term", s->term), AS_NUMBER("bytes", s->bytes),
                     AS_STRING("summary", s->summary));
    }
    cli_print_object(AS_LIST("segments", &w->segments_json), AS_LIST("records", &all),
                     AS_LIST("bad", &w->bad_json), AS_NUMBER("entries", w->entries),
                     AS_NUMBER("last_index", w->last_index), AS_NUMBER("last_term", w->last_term));
}

static void print_records(const struct wal_view *w) {
    static const struct table_column columns[] = {
        {"SEGMENT", TABLE_LEFT, false}, {"OFFSET", TABLE_RIGHT, false},
        {"INDEX", TABLE_RIGHT, false},  {"TERM", TABLE_RIGHT, false},
        {"KIND", TABLE_LEFT, false},    {"BYTES", TABLE_RIGHT, false},
        {"SUMMARY", TABLE_LEFT, true},
    };
    _cleanup_(table_done) struct table t = {0};

    table_init(&t, columns, ARRAY_LEN(columns));
    t.spare = "BYTES,TERM";
    for (size_t i = 0; i < w->count; i++) {
        const struct shown *s = shown_at(w, i);

        table_add(&t, NULL, "%s", s->segment);
        table_add(&t, NULL, "%u", s->offset);
        table_add(&t, NULL, "%" PRIu64, s->index);
        table_add(&t, NULL, "%" PRIu64, s->term);
        table_add(&t, NULL, "%s", s->kind);
        table_add(&t, NULL, "%" PRIu64, s->bytes);
        table_add(&t, NULL, "%s", s->summary);
    }
    table_print(&t, stdout);
}

static void print_text(const struct wal_view *w) {
    table_print(&w->segments, stdout);
    putchar('\n');
    print_records(w);
    printf("\n%" PRIu64 " entries, the last is %" PRIu64 " of term %" PRIu64 "\n", w->entries,
           w->last_index, w->last_term);
    if (w->bad_text.len > 0)
        (void) fwrite(w->bad_text.data, 1, w->bad_text.len, stdout);
}

static int inspect(struct wal_view *w, const char *dir, const struct disk *disk) {
    const struct wal_inspect_visitor visitor = {
        .segment = on_segment, .record = on_record, .bad = on_bad, .arg = w};
    struct errtext why = {""};
    int rc = wal_inspect(disk, &visitor, &why);

    if (rc < 0)
        return inspect_fail(dir, rc, &why);
    if (w->v->output == CLI_JSON)
        print_json(w);
    else
        print_text(w);
    /* A script learns of damage without reading. */
    return w->damaged > 0 ? EXIT_CODE_FAILED : EXIT_CODE_OK;
}

static int run_wal(void *values, char **rest, _unused_ size_t rest_count) {
    static const struct table_column columns[] = {
        {"SEGMENT", TABLE_LEFT, false}, {"BYTES", TABLE_RIGHT, false}, {"FROM", TABLE_RIGHT, false},
        {"NODE", TABLE_RIGHT, false},   {"CLUSTER", TABLE_LEFT, true},
    };
    struct wal_view w = {.v = values, .bad_text.max = SIZE_MAX / 2};
    struct disk_posix *d = NULL;
    struct disk disk;
    int code = inspect_open(rest[0], &d, &disk);

    if (code != EXIT_CODE_OK)
        return code;
    table_init(&w.segments, columns, ARRAY_LEN(columns));
    w.records = must_have(calloc((size_t) w.v->limit, sizeof(*w.records)));
    code = inspect(&w, rest[0], &disk);
    table_done(&w.segments);
    buf_done(&w.segments_json);
    buf_done(&w.bad_json);
    buf_done(&w.bad_text);
    free(w.records);
    d = disk_posix_close(d);
    return code;
}

static const struct arg_option wal_options[] = {
    {"first", 0, ARG_UINT, "INDEX", "first entry to show (default: show the newest records)", NULL,
     NULL, offsetof(struct inspect_values, first), 0, INT64_MAX},
    {"limit", 'n', ARG_UINT, "N", "maximum number of records to show", "50", NULL,
     offsetof(struct inspect_values, limit), 1, 100000},
    INSPECT_OUTPUT_OPTION,
};

const struct arg_command cmd_inspect_wal = {
    .name = "wal",
    .summary = "show the segments and records of the write-ahead log",
    .positional = "DIR",
    .details =
        "The exit code is 1 if the log is corrupt. A torn write at the end of the log does\n"
        "not count as corruption. Payloads are omitted.",
    .examples =
        "  chronos inspect wal /var/lib/chronos\n"
        "  chronos inspect wal /var/lib/chronos --first 1000 --limit 20 -o json\n"
        "  chronos inspect wal /var/lib/chronos --limit 5",
    ARG_OPTIONS(wal_options, struct inspect_values),
    .run = run_wal,
};
