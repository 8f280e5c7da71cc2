#include "worker/hold_off.h"

#include <stdio.h>

uint64_t hold_off_ms(unsigned times) {
    uint64_t ms = HOLD_OFF_MS_MIN;

    ASSERT(times > 0);
    for (unsigned i = 1; i < times && ms < HOLD_OFF_MS_MAX; i++)
        ms *= 2;
    return MIN(ms, (uint64_t) HOLD_OFF_MS_MAX);
}

static void on_timer(uv_timer_t *t) {
    struct hold_off *h = (struct hold_off *) t->data;
    char why[HOLD_OFF_WHY_BYTES] = "";

    if (!h->able(h->arg, why, sizeof(why))) {
        hold_off_begin(h, why);
        return;
    }
    h->why[0] = '\0';
    h->changed(h->arg);
}

void hold_off_init(struct hold_off *h, uv_loop_t *loop, bool (*able)(void *, char *, size_t),
                   void (*changed)(void *), void *arg) {
    *h = (struct hold_off){.able = able, .changed = changed, .arg = arg};
    (void) uv_timer_init(loop, &h->timer);
    h->timer.data = h;
}

void hold_off_close(struct hold_off *h, uv_close_cb closed, void *arg) {
    h->timer.data = arg;
    uv_close((uv_handle_t *) &h->timer, closed);
}

void hold_off_begin(struct hold_off *h, const char *why) {
    bool held = hold_off_holds(h);

    ASSERT(why[0]);
    (void) snprintf(h->why, sizeof(h->why), "%s", why);
    if (held && uv_is_active((uv_handle_t *) &h->timer))
        return; /* failures during a pause do not extend it */
    h->times++;
    (void) uv_timer_start(&h->timer, on_timer, hold_off_ms(h->times), 0);
    if (!held)
        h->changed(h->arg);
}

void hold_off_started(struct hold_off *h) {
    h->times = 0;
}

bool hold_off_holds(const struct hold_off *h) {
    return h->why[0] != '\0';
}
