/* Cluster time, the part of a replica that tells "now"; for the files of node/ only.
 *
 * It is an offset and the monotonic clock. The offset is what the clocks of most voters say, so
 * that one wrong clock, also the leader's own, moves nothing. See docs/adr/0030-cluster-time.md. */
#pragma once

#include "core/node/clock_agree.h"

#include "chronos/internal/v1/peer.pb-c.h"

struct replica;
struct peer;

#define CLOCK_STEP_MS CLOCKS_APART_MS /* a larger difference is no drift: it is a step */

struct cluster_clock {
    struct mono mono; /* when the own clocks were read last, */
    int64_t own_ms;   /* and how far the wall clock was ahead of the monotonic one */
    bool own_read;
    int64_t offset_ms; /* cluster time less the monotonic clock */
    int64_t told_ms;   /* the latest time that was told: only a step goes behind it */
    bool settled;      /* the time is agreed or chosen: from here on a difference is a step */
    struct clock_agreement agreement; /* as of the last look */
    int64_t wanted_ms;                /* the step that the log must tell of first; 0 = none */
    uint64_t step_index, step_term;   /* a leader's last StepClock, perhaps not applied yet */
    int64_t unapplied_ms;  /* what of offset_ms comes from steps that are not applied yet */
    uint64_t old_index;    /* the log's end at the start: how old these entries are is not known */
    struct mono odd_since; /* the own clock is not among those that agree; MONO_NEVER = it is */
    struct mono hand_over_at; /* leadership is not given away again before */
    char alarm[96];           /* the own clock was set; "" = not lately */
    struct mono alarm_till;
};

void cluster_clock_init(struct replica *r);
/* The state jumped over entries: what they said of the time is unknown. */
void cluster_clock_forget(struct replica *r);
/* @p's wall clock as a message said that has just come; 0 = it did not say. */
void cluster_clock_heard(struct replica *r, struct peer *p, uint64_t wall_ms);
/* This node's wall clock as it is, for others to compare with theirs. */
uint64_t cluster_clock_own(const struct replica *r);
/* Now. What is stamped, decided or compared with a stamp is so by this. */
struct wall cluster_clock_now(struct replica *r);
/* A leader's StepClock is in the log and not applied yet. */
bool cluster_clock_steps(const struct replica *r);
/* The node was elected. It stamps before it has applied its log, so its time becomes that of the
 * log's end. */
void cluster_clock_led(struct replica *r);
/* Entry @index was applied, which set the time: follow it. */
void cluster_clock_stepped(struct replica *r, uint64_t index, int64_t now_ms);
/* What a leader does about clocks: a step goes into the log before anything is stamped with the new
 * time, and leadership away from a node whose clock is off. */
void cluster_clock_turn(struct replica *r);
#define CLOCK_AMOUNT_BYTES 48
/* "1500 ms", "100 s", "3 days 2 h"; without a sign. */
void cluster_clock_amount(int64_t ms, char ret[CLOCK_AMOUNT_BYTES]);
/* The clock of node @id is off by *ret_off_ms, more than CLOCK_STEP_MS, from those that agree; from
 * the middle one when no majority does. */
bool cluster_clock_is_off(const struct replica *r, uint64_t id, int64_t *ret_off_ms);
