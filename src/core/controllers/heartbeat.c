/* Sends heartbeats to an external monitor. The leader requests a URL every minute for as long as it
 * can commit entries, and the monitor raises an alarm if the requests stop.
 *
 * Before each request, the leader proves that it has a quorum by committing one log entry. The
 * entry is a DueJobs command, which changes nothing if no timer has expired. Thread: the loop. */
#include "core/controllers/controllers.h"

#include "core/fsm/command.h"

#define EACH_MS 60000
#define AGAIN_MS 5000 /* retry delay if the commit fails or the request cannot start */

struct heartbeat {
    bool busy;      /* a heartbeat is in progress, even if leadership was since lost */
    struct mono at; /* time of the next heartbeat */
    struct alarm alarm;
};

static struct heartbeat *heartbeat_of(const struct replica *r) {
    return controller_state(r, &heartbeat_controller);
}

static void sent(void *arg, const struct env_sent *res) {
    struct replica *r = arg;
    struct heartbeat *h = heartbeat_of(r);

    h->busy = false;
    alarm_clear(&h->alarm);
    if (res->code != ENV_SENT_OK && replica_is_leader(r))
        alarm_set(&h->alarm, ALARM_HEARTBEAT, "",
                  "the request to the notify.heartbeat URL failed: %s", res->why);
    replica_wake(r);
}

static void committed(void *arg, const struct replica_proposed *res) {
    struct replica *r = arg;
    struct heartbeat *h = heartbeat_of(r);
    const struct env_sender *sender = &replica_env(r)->sender;
    const struct env_message m = {.url = replica_settings(r)->heartbeat_url};

    h->busy = res->status == REPLICA_OK && sender->send(sender->ctx, &m, sent, r) == 0;
    if (replica_is_leader(r))
        h->at = mono_add_ms(replica_iteration_at(r), h->busy ? EACH_MS : AGAIN_MS);
    replica_want_iteration(r);
}

static int propose(struct replica *r) {
    Chronos__Internal__V1__DueJobs body = CHRONOS__INTERNAL__V1__DUE_JOBS__INIT;
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(DUE_JOBS, due_jobs, &body);

    return replica_propose_own(r, &cmd, REPLICA_OWN_TERM, committed, r);
}

static bool is_on(const struct replica *r) {
    return replica_settings(r)->heartbeat_url && replica_env(r)->sender.send && replica_leads(r);
}

static void iterate(struct replica *r) {
    struct heartbeat *h = heartbeat_of(r);

    if (!is_on(r) || h->busy || !mono_reached(replica_iteration_at(r), h->at))
        return;
    h->busy = propose(r) == 0;
    if (!h->busy)
        h->at = mono_add_ms(replica_iteration_at(r), AGAIN_MS);
}

static struct mono deadline(const struct replica *r) {
    const struct heartbeat *h = heartbeat_of(r);

    return is_on(r) && !h->busy ? h->at : MONO_NEVER;
}

/* Resets the state after a leadership change. A new leader sends a heartbeat at once, and a former
 * leader clears its alarm. */
static void led(struct replica *r) {
    struct heartbeat *h = heartbeat_of(r);

    h->at = (struct mono){0};
    alarm_clear(&h->alarm);
}

static void alarms(struct replica *r, const struct alarm_sink *out) {
    alarm_emit(out, &heartbeat_of(r)->alarm);
}

const struct controller heartbeat_controller = {.state_bytes = sizeof(struct heartbeat),
                                                .kept_bytes = offsetof(struct heartbeat, at),
                                                .iterate = iterate,
                                                .deadline = deadline,
                                                .led = led,
                                                .alarms = alarms};
