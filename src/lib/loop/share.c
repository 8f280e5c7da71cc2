#include "lib/loop/share.h"

#include <string.h>

/* Applying gets several shares, because a follower must keep up with all clients of the cluster. */
#define APPLY_SHARES 4U
#define STALL_NS (100 * NS_PER_MS)
#define LOG_EACH_MS 10000

void share_enter(struct share_meter *m, enum share kind) {
    if (!m)
        return;
    const struct mono now = m->clock.mono(m->clock.ctx);

    m->spent_ns[m->current] += m->current == SHARE_OTHER ? 0 : mono_diff_ns(now, m->since);
    m->since = now;
    m->current = kind;
}

bool share_is_spent(struct share_meter *m) {
    if (!m)
        return false;
    share_enter(m, m->current);
    return m->spent_ns[m->current] >= m->limit_ns * (m->current == SHARE_APPLY ? APPLY_SHARES : 1);
}

bool share_slice_is_over(const struct share_meter *m) {
    return m && mono_diff_ns(m->clock.mono(m->clock.ctx), m->since) >= m->limit_ns;
}

/* Records that the loop was unavailable for @ns until m->since, and logs it if it was a stall. */
static void record(struct share_meter *m, uint64_t ns, const char *cause, uint64_t cause_ns,
                   const struct logger *log) {
    if (ns >= STALL_NS && (ns > m->longest_ns || mono_reached(m->since, m->log_at))) {
        log_warn(log, "the event loop stalled", "ms=%llu cause=%s cause_ms=%llu", ns / NS_PER_MS,
                 cause, cause_ns / NS_PER_MS);
        m->log_at = mono_add_ms(m->since, LOG_EACH_MS);
    }
    m->longest_ns = MAX(m->longest_ns, ns);
}

void share_finish(struct share_meter *m, struct mono start, const struct logger *log) {
    static const char *const names[SHARE_KINDS] = {
        "other",    "replica",   "apply", "maintenance", "handshakes",
        "requests", "responses", "reads", "long_calls",
    };
    size_t cause = SHARE_OTHER;
    uint64_t ns = 0;

    share_enter(m, SHARE_OTHER);
    for (size_t i = 0; i < SHARE_KINDS; i++)
        ns += m->spent_ns[i];
    m->spent_ns[SHARE_OTHER] = mono_diff_ns(m->since, mono_add_ns(start, ns));
    ns += m->spent_ns[SHARE_OTHER];
    for (size_t i = 0; i < SHARE_KINDS; i++)
        cause = m->spent_ns[i] > m->spent_ns[cause] ? i : cause;
    record(m, ns, names[cause], m->spent_ns[cause], log);
    memset(m->spent_ns, 0, sizeof(m->spent_ns));
}

void share_note_wait(struct share_meter *m, struct mono due, struct mono woke,
                     const struct logger *log) {
    const uint64_t late_ns = mono_diff_ns(woke, due);

    if (late_ns < STALL_NS)
        return;
    share_enter(m, m->current); /* updates m->since */
    record(m, late_ns, "suspended", late_ns, log);
}
