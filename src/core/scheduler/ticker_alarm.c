/* Schedules that cannot fire, and those whose recorded alarm is over. */
#include "core/scheduler/ticker_internal.h"

#include <errno.h>
#include <stdlib.h>

#define SLOTS_STEP 32 /* of the map, that take as long as a search */

static const char *wanted_text(const struct entry *e) {
    const struct zone *zone = e->times ? timetable_zone(e->times) : NULL;

    return zone && !zone->tz ? zone->error.s : NULL;
}

/* One of them may have to be told: look at all. */
static void look_again(struct ticker *t) {
    t->troubles_left = t->troubles.cap;
    if (t->troubles_at >= t->troubles.cap)
        t->troubles_at = 0;
}

int trouble_check(struct ticker *t, struct entry *e, const char *refused) {
    struct trouble *x = u64map_get(&t->troubles, e->seq);
    const char *text = refused ? refused : wanted_text(e);
    int rc;

    if (!text && !refused && !e->times && x && x->wanted)
        return look_again(t), 0; /* still what it was put with */
    if (!text && !e->alarmed) {
        trouble_forget(t, e->seq);
        return 0;
    }
    if (!x) {
        x = calloc(1, sizeof(*x));
        if (!x)
            return -ENOMEM;
        rc = u64map_put(&t->troubles, e->seq, x);
        if (rc < 0)
            return free(x), rc;
    }
    x->entry = e;
    x->wanted = text;
    errtext_set(&x->text, "%s", text ? text : "");
    look_again(t);
    return 0;
}

void trouble_forget(struct ticker *t, uint64_t seq) {
    struct trouble *x = u64map_del(&t->troubles, seq);

    if (x)
        look_again(t); /* others have moved in the map */
    free(x);
}

void troubles_clear(struct ticker *t) {
    struct u64map_slot *s;
    size_t pos = 0;

    while ((s = u64map_next(&t->troubles, &pos)))
        free(s->value);
    u64map_done(&t->troubles);
    t->troubles_left = t->troubles_at = 0;
}

void troubles_tell_again(struct ticker *t) {
    look_again(t); /* told_in is of another leadership */
}

bool ticker_next_alarm(struct ticker *t, uint64_t *ret_seq, const char **ret_text) {
    while (t->troubles_left > 0 && t->turn_steps < TICKER_TURN_STEPS) {
        struct trouble *x = t->troubles.slots[t->troubles_at].value;

        t->troubles_at = (t->troubles_at + 1) % t->troubles.cap;
        if (--t->troubles_left % SLOTS_STEP == 0)
            t->turn_steps++;
        if (!x || x->told_in == t->leads || x->wanted == x->entry->alarmed)
            continue;
        x->told_in = t->leads;
        t->turn_steps++;
        *ret_seq = x->entry->seq;
        *ret_text = x->text.s;
        return true;
    }
    return false;
}

void ticker_alarm_done(struct ticker *t, uint64_t seq) {
    struct trouble *x = u64map_get(&t->troubles, seq);

    if (!x)
        return;
    x->told_in = 0;
    look_again(t);
}
