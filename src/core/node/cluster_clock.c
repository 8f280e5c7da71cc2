/* Maintains the cluster time. See cluster_clock.h.
 *
 * Only this file reads the node's wall clock. Voters include their wall clock in every message, so
 * the winner of an election has received the clocks of a majority with their votes.
 * Thread: the loop. */
#include "core/node/replica_internal.h"

#include "base/units.h"
#include "core/fsm/command.h"

#include <stdlib.h>

#define HEARD_MS 5000 /* older readings of a peer's clock are ignored */
/* The local clock counts as wrong only after it has disagreed with the majority for this long,
 * because delayed messages make the peers' clocks appear to be behind. */
#define ODD_MS 500
#define NUDGE_MS 250 /* smaller differences from the peers' clocks are not corrected */
#define ALARM_MS 600000
#define HAND_OVER_MS 10000
#define ENTRY_LATE_MS 60000
#define WALL_MS_MAX 253402300799999LL /* the end of the year 9999 */

static int64_t mono_ms(struct mono t) {
    return (int64_t) (t.ns / NS_PER_MS);
}

void cluster_clock_init(struct replica *r) {
    r->clock = (struct cluster_clock){.odd_since = MONO_NEVER};
}

void cluster_clock_forget(struct replica *r) {
    r->clock.settled = false;
    r->clock.wanted_ms = r->clock.unapplied_ms = 0;
}

/* ---- reading the clocks ---------------------------------------------------------------------- */

static void own_was_set(struct replica *r, int64_t by_ms) {
    struct cluster_clock *c = &r->clock;
    char amount[UNITS_ELAPSED_BYTES];

    alarm_set(&c->alarm, ALARM_CLOCK_SUSPECT, "", "the clock was set %s %s",
              units_print_elapsed((uint64_t) llabs(by_ms), amount), by_ms > 0 ? "forward" : "back");
    c->alarm_till = mono_add_ms(c->mono, ALARM_MS);
    log_warn(r->env.log, "the system clock was stepped", "by_ms=%lld", (long long) by_ms);
}

static void read_own(struct replica *r) {
    struct cluster_clock *c = &r->clock;
    struct mono mono = r->env.clock.mono(r->env.clock.ctx);
    struct wall wall = r->env.clock.wall(r->env.clock.ctx);
    /* The two readings are comparable only if the thread was not descheduled between them. */
    bool together = mono_diff_ns(r->env.clock.mono(r->env.clock.ctx), mono) < 100 * NS_PER_MS;
    int64_t own_ms = wall.ms - mono_ms(mono), by_ms = own_ms - c->own_ms;

    c->mono = mono;
    if (mono_reached(mono, c->alarm_till))
        alarm_clear(&c->alarm);
    if (c->own_read && !together)
        return;
    if (c->own_read && (by_ms > CLOCK_STEP_MS || by_ms < -CLOCK_STEP_MS))
        own_was_set(r, by_ms);
    c->own_ms = own_ms;
    c->own_read = true;
}

uint64_t cluster_clock_own(const struct replica *r) {
    return (uint64_t) MAX(r->env.clock.wall(r->env.clock.ctx).ms, 1);
}

void cluster_clock_heard(struct replica *r, struct peer *p, uint64_t wall_ms) {
    if (wall_ms == 0 || wall_ms > WALL_MS_MAX)
        return;
    p->clock_ms = (int64_t) wall_ms - mono_ms(r->now);
    p->clock_at = r->now;
}

static bool is_heard(const struct replica *r, const struct peer *p) {
    return p->up && p->clock_at.ns > 0 &&
           mono_diff_ns(r->clock.mono, p->clock_at) < HEARD_MS * NS_PER_MS;
}

/* Stores the known clocks of the voters in @ret and returns their count. *ret_own is true if this
 * node is a voter, and *ret_voters is the total number of voters. */
static size_t gather(const struct replica *r, int64_t *ret, bool *ret_own, size_t *ret_voters) {
    const struct raft_config *config = r->raft ? raft_config_latest(r->raft) : NULL;
    size_t n = 0;

    *ret_own = false;
    *ret_voters = 0;
    for (size_t i = 0; config && i < config->count; i++) {
        const struct raft_member *m = &config->members[i];

        if (!(m->flags & RAFT_MEMBER_VOTER))
            continue;
        ++*ret_voters;
        if (m->id == r->o.id) {
            *ret_own = true;
            ret[n++] = r->clock.own_ms;
            continue;
        }
        for (size_t k = 0; k < r->peers_count; k++)
            if (r->peers[k].id == m->id && is_heard(r, &r->peers[k]))
                ret[n++] = r->peers[k].clock_ms;
    }
    return n;
}

/* ---- following the majority ------------------------------------------------------------------ */

static void move_to(struct cluster_clock *c, int64_t offset_ms) {
    if (offset_ms < c->offset_ms - CLOCK_STEP_MS)
        c->told_ms = 0;
    c->offset_ms = offset_ms;
    c->wanted_ms = 0;
}

/* Adjusts the cluster time toward the offset @to_ms, on which a majority agrees. From feature level
 * 2 on, a large change is only noted in wanted_ms, because the leader must first record it in the
 * log as a StepClock entry. */
static void follow(struct replica *r, int64_t to_ms) {
    struct cluster_clock *c = &r->clock;
    int64_t by_ms = to_ms - c->offset_ms;

    if (!c->settled) {
        move_to(c, to_ms); /* no time was in use yet, so this is not a step */
        c->settled = true;
    } else if (llabs(by_ms) <= CLOCK_STEP_MS) {
        if (c->agreement.own || llabs(by_ms) > NUDGE_MS)
            c->offset_ms = to_ms;
        c->wanted_ms = 0;
    } else if (!c->agreement.own && mono_diff_ns(c->mono, c->odd_since) < ODD_MS * NS_PER_MS) {
        /* Wait until the disagreement has lasted. This process may have been suspended, and may now
         * be reading old messages with outdated clock values. */
        c->wanted_ms = 0;
    } else if (fsm_feature_level(r->fsm) < 2) {
        move_to(c, to_ms);
    } else {
        c->wanted_ms = by_ms;
    }
}

static void look(struct replica *r) {
    struct cluster_clock *c = &r->clock;
    int64_t clocks[PEERS_MAX + 1];
    size_t n, voters;
    bool own;

    read_own(r);
    n = gather(r, clocks, &own, &voters);
    c->agreement = clocks_agree(clocks, n, own, c->own_ms, voters / 2 + 1);
    if (!c->agreement.agreed || c->agreement.own)
        c->odd_since = MONO_NEVER;
    else if (c->odd_since.ns == MONO_NEVER.ns)
        c->odd_since = c->mono;
    if (c->agreement.agreed) {
        follow(r, c->agreement.ms);
        return;
    }
    c->wanted_ms = 0;
    if (c->settled)
        return; /* keep the offset, so that time advances with the monotonic clock */
    if (n == 0 || !r->fsm)
        move_to(c, c->own_ms);
    else
        move_to(c, clocks_choose(clocks, n, fsm_last_now_ms(r->fsm) - mono_ms(c->mono)));
    /* clocks_choose() depends on the timestamp of the last log entry, which only a leader is
     * certain to have. With an older timestamp, it could choose a clock that is behind, and this
     * node would later set the cluster time to that clock. Only a leader's choice is therefore
     * final. */
    c->settled = voters > 0 && n > voters / 2 && leader_is_ready(r);
}

struct wall cluster_clock_now(struct replica *r) {
    struct cluster_clock *c = &r->clock;

    look(r);
    c->told_ms = MAX(c->told_ms, MAX(c->offset_ms + mono_ms(c->mono), 0));
    return (struct wall){.ms = c->told_ms};
}

struct wall replica_wall(struct replica *r) {
    return cluster_clock_now(r);
}

void replica_on_clock_changed(struct replica *r) {
    r->wants_turn = true; /* the next event-loop iteration reads the clock */
}

bool cluster_clock_steps(const struct replica *r) {
    return r->clock.step_term == raft_term(r->raft) &&
           fsm_applied_index(r->fsm) < r->clock.step_index;
}

static void follow_step(struct replica *r, uint64_t index, int64_t now_ms) {
    struct cluster_clock *c = &r->clock;
    int64_t stamp_ms, late_ms;

    look(r);
    stamp_ms = now_ms - mono_ms(c->mono);
    late_ms = c->agreement.agreed ? c->agreement.ms - stamp_ms : -1;
    if (late_ms >= 0 && (late_ms < ENTRY_LATE_MS || index <= c->old_index))
        /* The entry's timestamp is behind the agreed time only because of replication delay or this
         * node's downtime, so use the agreed time. */
        stamp_ms = c->agreement.ms;
    if (llabs(stamp_ms - c->offset_ms) > CLOCK_STEP_MS)
        move_to(c, stamp_ms);
}

void cluster_clock_stepped(struct replica *r, uint64_t index, int64_t now_ms) {
    struct cluster_clock *c = &r->clock;
    bool followed = raft_role(r->raft) == RAFT_LEADER && c->step_term == raft_term(r->raft);

    log_warn(r->env.log, "cluster time was stepped", "now_ms=%lld", (long long) now_ms);
    /* A leader has already adjusted its time, when it appended the entry or when it was elected. */
    if (!followed)
        follow_step(r, index, now_ms);
    if (!followed || index == c->step_index)
        c->unapplied_ms = 0;
}

/* ---- on the leader --------------------------------------------------------------------------- */

/* The leader's time must match the StepClock entries in its log. If its timestamps jumped ahead
 * without such an entry, everything would appear older by the difference, and idempotency keys
 * would expire early. Two cases need a correction: a step that this node appended in an earlier
 * term may have been lost, and a step of the previous leader may not be applied yet. */
void cluster_clock_led(struct replica *r) {
    struct cluster_clock *c = &r->clock;

    if (c->unapplied_ms != 0)
        move_to(c, c->offset_ms - c->unapplied_ms);
    c->unapplied_ms = 0;
    for (uint64_t i = raft_last_index(r->raft); i >= replica_first_unapplied(r); i--) {
        struct slice command = replica_command_at(r, i);
        struct command_view v;
        int64_t before_ms;

        if (command.len == 0 || command_parse(command, &v, NULL) < 0 ||
            v.kind != CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_STEP_CLOCK)
            continue;
        look(r);
        before_ms = c->offset_ms;
        follow_step(r, i, v.now_ms);
        c->settled = c->settled || i > c->old_index; /* clocks_choose() must not undo the step */
        c->unapplied_ms = c->offset_ms - before_ms;
        c->step_index = i;
        c->step_term = raft_term(r->raft);
        return;
    }
}

/* Encodes a StepClock entry with the new time @now as its timestamp. No caller waits for its
 * result, so it is not registered as a proposal. Returns NULL on failure. */
static struct bytes *encode_step(int64_t by_ms, struct wall now) {
    Chronos__Internal__V1__StepClock body = CHRONOS__INTERNAL__V1__STEP_CLOCK__INIT;
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(STEP_CLOCK, step_clock, &body);
    struct bytes *command = NULL, *data;

    body.by_ms = by_ms;
    if (command_encode(&cmd, &command) < 0)
        return NULL;
    data = proposals_wrap(command, 0);
    bytes_unref(command);
    if (data)
        command_stamp(data, now);
    return data;
}

/* Returns the latest timestamp of the unapplied entries, or 0 if there are none. */
static int64_t latest_unapplied_ms(const struct replica *r) {
    int64_t latest_ms = 0;

    for (uint64_t i = raft_last_index(r->raft); i >= replica_first_unapplied(r); i--) {
        struct slice command = replica_command_at(r, i);
        struct command_view v;

        if (command.len > 0 && command_parse(command, &v, NULL) == 0)
            latest_ms = MAX(latest_ms, v.now_ms);
    }
    return latest_ms;
}

/* Appends a StepClock entry if the time has jumped, before any entry is stamped with the new time.
 * This includes the case that the last timestamp lies in the future, because the previous leader's
 * clock was wrong or the state came from a backup with such timestamps. */
static void tell_step(struct replica *r) {
    struct cluster_clock *c = &r->clock;
    int64_t offset_ms = c->offset_ms + c->wanted_ms, now_ms = offset_ms + mono_ms(c->mono);
    int64_t before_ms = MAX(c->offset_ms + mono_ms(c->mono), fsm_last_now_ms(r->fsm));
    struct raft_entry entry = {.type = RAFT_ENTRY_COMMAND};
    enum raft_propose_result result;

    if (fsm_feature_level(r->fsm) < 2 || now_ms <= 0 || cluster_clock_steps(r))
        return;
    /* A new leader may have stamped entries with another clock before it chose this one. If those
     * timestamps were ignored, the step would be too small, and every timer would be delayed by the
     * difference. */
    if (llabs(now_ms - before_ms) > CLOCK_STEP_MS)
        before_ms = MAX(before_ms, latest_unapplied_ms(r));
    if (llabs(now_ms - before_ms) <= CLOCK_STEP_MS) {
        if (c->wanted_ms != 0)
            move_to(c, offset_ms); /* the log already has this time, so no entry is needed */
        return;
    }
    entry.data = encode_step(now_ms - before_ms, (struct wall){.ms = now_ms});
    if (entry.data && proposals_append(r, &entry, 1, &result, &c->step_index, &c->step_term)) {
        c->told_ms = 0;
        c->unapplied_ms = offset_ms - c->offset_ms;
        move_to(c, offset_ms);
    }
    bytes_unref(entry.data); /* a failed append is retried in the next loop iteration */
}

/* Transfers leadership to a node with a correct clock if the local clock is wrong. Transfers are at
 * least HAND_OVER_MS apart, so that two nodes that disagree about which clock is correct do not
 * pass leadership back and forth. */
static void hand_over(struct replica *r) {
    struct raft_event ev = {.type = RAFT_EV_TRANSFER};
    struct cluster_clock *c = &r->clock;

    if (!c->agreement.agreed || c->agreement.own ||
        mono_diff_ns(c->mono, c->odd_since) < ODD_MS * NS_PER_MS ||
        !mono_reached(c->mono, c->hand_over_at))
        return;
    ev.transfer_to = membership_successor(r, true);
    if (ev.transfer_to == 0)
        return; /* no better candidate, so keep leading with the majority's time */
    c->hand_over_at = mono_add_ms(c->mono, HAND_OVER_MS);
    log_warn(r->env.log, "the clock differs from the other nodes' clocks; transferring leadership",
             "node=%llu off_ms=%lld to=%llu", (unsigned long long) r->o.id,
             (long long) (c->own_ms - c->agreement.ms), (unsigned long long) ev.transfer_to);
    (void) replica_step(r, &ev, NULL);
}

void cluster_clock_iterate(struct replica *r) {
    if (!leader_is_ready(r))
        return;
    look(r);
    tell_step(r);
    hand_over(r);
}

/* ---- reporting wrong clocks ------------------------------------------------------------------ */

bool cluster_clock_is_off(const struct replica *r, uint64_t id, int64_t *ret_off_ms) {
    const struct cluster_clock *c = &r->clock;
    int64_t clocks[PEERS_MAX + 1], own = 0, right;
    size_t n, voters;
    bool is_voter, found = id == r->o.id;

    n = gather(r, clocks, &is_voter, &voters);
    own = c->own_ms;
    for (size_t i = 0; i < r->peers_count; i++)
        if (r->peers[i].id == id && is_heard(r, &r->peers[i])) {
            own = r->peers[i].clock_ms;
            found = true;
        }
    if (!found || n < 2)
        return false;
    right = c->agreement.ms;
    if (!c->agreement.agreed) /* use the median; with two clocks, that is their mean */
        right = clocks_middle(clocks, n);
    *ret_off_ms = own - right;
    return llabs(*ret_off_ms) > CLOCK_STEP_MS;
}
