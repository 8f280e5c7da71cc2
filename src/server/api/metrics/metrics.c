/* The /metrics page, and the metrics that describe this node. See metrics.h. */
#include "server/api/metrics/metrics.h"

#include "server/api/api_impl.h"
#include "server/api/http/pages.h"
#include "core/node/duty.h"
#include "core/node/alarm_names.h"
#include "core/node/figures.h"
#include "net/rpc/rpc_code.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define ALARM_NAME_BYTES 64
/* The size limit of the page. Each queue that has its own series adds a few KiB. */
#define PAGE_BYTES_MAX (32UL * 1024 * 1024)

const char *metrics_word(const ProtobufCEnumDescriptor *d, int value,
                         char ret[METRICS_WORD_BYTES]) {
    const ProtobufCEnumValue *v = protobuf_c_enum_descriptor_get_value(d, value);
    const ProtobufCEnumValue *none = protobuf_c_enum_descriptor_get_value(d, 0);
    size_t prefix = none ? strlen(none->name) - strlen("UNSPECIFIED") : 0, n = 0;

    for (const char *s = v ? v->name + prefix : "unknown"; *s && n + 1 < METRICS_WORD_BYTES; s++)
        ret[n++] = (char) (*s >= 'A' && *s <= 'Z' ? *s - 'A' + 'a' : *s);
    ret[n] = '\0';
    return ret;
}

/* ---- consensus and disk ---------------------------------------------------------------------- */

static void put_consensus(const struct api *a, struct metrics_text *t,
                          const struct replica_figures *f) {
    metrics_begin(t, "chronos_node_leader");
    metrics_value(t, NULL, replica_is_leader(a->replica));
    metrics_begin(t, "chronos_raft_elections_total");
    metrics_value(t, NULL, f->elections);
    metrics_begin(t, "chronos_raft_applied_index");
    metrics_value(t, NULL, replica_applied(a->replica));
    metrics_begin(t, "chronos_raft_commit_duration_seconds");
    metrics_buckets(t, NULL, &f->commit, &buckets_short);
    metrics_begin(t, "chronos_wal_sync_duration_seconds");
    metrics_buckets(t, NULL, &f->sync, &buckets_short);
}

static void put_divergence(struct metrics_text *t, const struct replica_figures *f) {
    metrics_begin(t, "chronos_state_verified_index");
    metrics_value(t, NULL, f->verified_index);
    metrics_begin(t, "chronos_state_repairs_total");
    metrics_value(t, NULL, f->repairs);
    metrics_begin(t, "chronos_state_repair_timestamp_seconds");
    metrics_ms(t, NULL, f->repaired_ms);
}

static void put_storage(struct metrics_text *t, const struct replica_figures *f) {
    metrics_begin(t, "chronos_storage_free_bytes");
    metrics_value(t, NULL, f->disk_free_bytes);
    metrics_begin(t, "chronos_storage_size_bytes");
    metrics_value(t, NULL, f->disk_total_bytes);
    metrics_begin(t, "chronos_wal_bytes");
    metrics_value(t, NULL, f->log_bytes);
    metrics_begin(t, "chronos_state_bytes");
    metrics_value(t, NULL, f->state_bytes);
}

/* ---- alarms and certificates ----------------------------------------------------------------- */

/* Returns true if @alarm is called @name. An alarm starts with its name and a colon. */
static bool is_named(const char *alarm, const char *name) {
    size_t n = strlen(name);

    return strncmp(alarm, name, n) == 0 && alarm[n] == ':';
}

static bool is_raised(const char *const *alarms, size_t count, const char *name) {
    for (size_t i = 0; i < count; i++)
        if (is_named(alarms[i], name))
            return true;
    return false;
}

static void put_alarms(const struct api *a, struct metrics_text *t) {
    /* These alarms are reported as 0 while they are not raised. */
    static const char *const known[] = {
        ALARM_DISK_FULL,      "clock_suspect",     "scrub",         "no_worker",
        ALARM_BACKUP_OVERDUE, ALARM_BACKUP_FAILED, ALARM_DIVERGED,  ALARM_NO_MAJORITY,
        ALARM_REPAIRED,       "certificate",       ALARM_NOTIFY,    ALARM_HEARTBEAT,
        ALARM_NOTIFY_LOST,    ALARM_SECRET_KEY,    ALARM_KEYS_FULL, ALARM_RETENTION};
    const char *alarms[REPLICA_ALARMS_MAX];
    size_t count = replica_alarms(a->replica, alarms);

    metrics_begin(t, "chronos_alarm");
    for (size_t i = 0; i < ARRAY_LEN(known); i++)
        metrics_value(t, METRICS_LABELS("name", known[i]), is_raised(alarms, count, known[i]));
    for (size_t i = 0; i < count; i++) {
        char name[ALARM_NAME_BYTES];
        size_t n = MIN(strcspn(alarms[i], ":"), sizeof(name) - 1);
        bool was = false;

        memcpy(name, alarms[i], n);
        name[n] = '\0';
        for (size_t k = 0; k < ARRAY_LEN(known); k++)
            was = was || strcmp(name, known[k]) == 0;
        if (!was && !is_raised(alarms, i, name))
            metrics_value(t, METRICS_LABELS("name", name), 1);
    }
}

static void put_certificates(const struct api *a, struct metrics_text *t) {
    struct tls_ends ends = {0};

    if (!a->o.tls)
        return;
    tls_context_ends(a->o.tls, &ends);
    metrics_begin(t, "chronos_certificate_expiry_timestamp_seconds");
    if (ends.own.ms > 0)
        metrics_ms(t, METRICS_LABELS("name", "node"), ends.own.ms);
    if (ends.authority.ms > 0)
        metrics_ms(t, METRICS_LABELS("name", "authority"), ends.authority.ms);
    if (ends.public_cert.ms > 0)
        metrics_ms(t, METRICS_LABELS("name", "public"), ends.public_cert.ms);
}

/* ---- calls and the process ------------------------------------------------------------------- */

static void put_calls(const struct api *a, struct metrics_text *t) {
    const struct api_counts *c;

    metrics_begin(t, "chronos_rpc_handled_total");
    for (size_t i = 0; (c = api_counts_of(a, i)); i++)
        for (size_t code = 0; code < ARRAY_LEN(c->ended); code++)
            metrics_value(
                t,
                METRICS_LABELS("method", c->path + 1, "code", rpc_code_name((enum rpc_code) code)),
                c->ended[code]);
    metrics_begin(t, "chronos_rpc_handling_seconds_total");
    for (size_t i = 0; (c = api_counts_of(a, i)); i++)
        metrics_us(t, METRICS_LABELS("method", c->path + 1), c->spent_ns / NS_PER_US);
}

static void put_process(const struct api *a, struct metrics_text *t,
                        const struct replica_figures *f) {
    uv_rusage_t use = {0};
    size_t resident = 0;

    (void) uv_getrusage(&use);
    (void) uv_resident_set_memory(&resident);
    metrics_begin(t, "chronos_turn_longest_seconds");
    metrics_us(t, NULL, f->turns_us);
    metrics_begin(t, "chronos_clock_offset_seconds");
    metrics_ms(t, NULL, (int64_t) replica_own_wall_ms(a->replica) - replica_wall(a->replica).ms);
    metrics_begin(t, "process_start_time_seconds");
    metrics_ms(t, NULL, a->began_ms);
    metrics_begin(t, "process_resident_memory_bytes");
    metrics_value(t, NULL, resident);
    metrics_begin(t, "process_cpu_seconds_total");
    metrics_us(t, NULL,
               (uint64_t) (use.ru_utime.tv_sec + use.ru_stime.tv_sec) * 1000000 +
                   (uint64_t) (use.ru_utime.tv_usec + use.ru_stime.tv_usec));
}

int metrics_write(struct api *a, struct buf *out) {
    const char *version = replica_settings(a->replica)->version;
    struct metrics_text t = {.out = out};
    _cleanup_(freep) struct metrics_schedules *schedules = calloc(1, sizeof(*schedules));
    struct replica_figures f;

    if (!schedules)
        return -ENOMEM;
    metrics_schedules_read(a, schedules);
    replica_figures(a->replica, &f);
    metrics_begin(&t, "chronos_build_info");
    metrics_value(&t, METRICS_LABELS("version", version ? version : ""), 1);
    put_consensus(a, &t, &f);
    put_divergence(&t, &f);
    put_storage(&t, &f);
    put_alarms(a, &t);
    put_certificates(a, &t);
    put_calls(a, &t);
    put_process(a, &t, &f);
    metrics_jobs(a, schedules, &t);
    metrics_schedules_write(a, schedules, &t);
    metrics_cluster(a, &t);
    return t.error;
}

void metrics_on_get(const struct page_call *p, struct http_answer *ret) {
    struct bytes *body;
    struct buf text;
    int r;

    buf_init(&text, PAGE_BYTES_MAX);
    r = metrics_write(p->api, &text);
    body = r == 0 ? bytes_copy(text.data, text.len) : NULL;
    buf_done(&text);
    if (!body) {
        ret->error = -ENOMEM;
        return;
    }
    ret->status = 200;
    http_answer_body(ret, "text/plain; version=0.0.4; charset=utf-8", body);
    bytes_unref(body);
}
