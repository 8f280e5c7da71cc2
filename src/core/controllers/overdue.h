/* Decides whether the ticks of a schedule are overdue: due for a while, but without an outcome.
 *
 * The state machine derives health from recorded ticks, so it cannot notice that no tick is being
 * recorded. This rule compares the watermark with the clock, and therefore covers every cause. Each
 * node evaluates it when the health is read. It stores nothing and sends no notification, because
 * the cause is shared by many schedules and has its own alarm. Thread: the loop. */
#pragma once

#include "base/map.h"
#include "core/node/replica.h"

/* The inputs that all schedules share. They are valid for one event-loop iteration. */
struct overdue_rule {
    struct replica *replica;
    int64_t now_ms;
    int64_t before_ms;  /* a tick is overdue if it was due before this time */
    bool is_processing; /* some ticks were recorded recently */
    bool is_disk_low;   /* the leader's disk is below its reserve */
    const char *message;
};

struct overdue {
    int64_t since_ms; /* when the oldest overdue tick was due; 0 if there is none */
    Chronos__V1__HealthReason reason;
    const char *message; /* static */
};

struct overdue_rule overdue_rule_of(struct replica *r);
/* Returns the state of @s. If since_ms is set, @s is failing, and the reason replaces s->health. A
 * dependent schedule shares the state of its upstream schedules. */
struct overdue overdue_of(const struct overdue_rule *x, const struct fsm_schedule *s);
/* Returns false only if no schedule is overdue. It is much faster than examining each. */
bool overdue_is_possible(const struct overdue_rule *x);
/* Fills the empty map @ret with the schedules that are unhealthy or may be overdue, by seq. They
 * are borrowed until the next apply. Returns 0 or -ENOMEM. */
int overdue_set_fill(const struct overdue_rule *x, struct u64map *ret) _must_check_;
