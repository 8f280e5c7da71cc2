/* See watchdog.h. */
#include "worker/keeper/watchdog.h"

#include "base/time.h"
#include "platform/os/files.h"

#include <errno.h>
#include <sys/timerfd.h>
#include <unistd.h>

#define PERIOD_NS (20 * NS_PER_MS) /* below the margin of the shortest lease (lease.h) */
#define STACK_BYTES (256U << 10)

static void wake_in(const struct watchdog *w, uint64_t ns) {
    const struct itimerspec t = {.it_value = {.tv_nsec = (long) ns}};

    (void) timerfd_settime(w->timer_fd, 0, &t, NULL);
}

static void *run(void *arg) {
    struct watchdog *w = arg;

    for (bool is_stopping = false; !is_stopping;) {
        uint64_t times;

        (void) !read(w->timer_fd, &times, sizeof(times));
        (void) pthread_mutex_lock(&w->lock);
        is_stopping = w->is_stopping;
        if (w->is_entered) {
            w->supervise(w->arg);
            wake_in(w, PERIOD_NS);
        }
        (void) pthread_mutex_unlock(&w->lock);
    }
    return NULL;
}

int watchdog_start(struct watchdog *w, void (*supervise)(void *arg), void *arg) {
    pthread_attr_t attributes;
    int r;

    if (w->has_thread)
        return 0;
    *w = (struct watchdog){.supervise = supervise, .arg = arg, .lock = PTHREAD_MUTEX_INITIALIZER};
    w->timer_fd = timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC);
    if (w->timer_fd < 0)
        return -errno;
    (void) pthread_attr_init(&attributes);
    (void) pthread_attr_setstacksize(&attributes, STACK_BYTES);
    r = -pthread_create(&w->thread, &attributes, run, w);
    (void) pthread_attr_destroy(&attributes);
    w->has_thread = r == 0;
    if (r < 0)
        files_close(&w->timer_fd);
    return r;
}

/* Sets one of the flags of @w. */
static void set(struct watchdog *w, bool *flag, bool value) {
    (void) pthread_mutex_lock(&w->lock);
    *flag = value;
    (void) pthread_mutex_unlock(&w->lock);
}

void watchdog_stop(struct watchdog *w) {
    if (!w->has_thread)
        return;
    set(w, &w->is_stopping, true);
    wake_in(w, 1);
    (void) pthread_join(w->thread, NULL);
    files_close(&w->timer_fd);
    w->has_thread = false;
}

void watchdog_enter(struct watchdog *w) {
    if (!w->has_thread)
        return;
    set(w, &w->is_entered, true);
    wake_in(w, PERIOD_NS);
}

void watchdog_leave(struct watchdog *w) {
    if (w->has_thread)
        set(w, &w->is_entered, false);
}
