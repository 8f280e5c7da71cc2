/* Raises an alarm on a node that omits a setting which another member sets, and which takes effect
 * only on the leader. After a failover, the cluster would silently behave differently. Values are
 * not compared, because they may differ between sites. Thread: the loop. */
#include "base/words.h"
#include "core/controllers/controllers.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define NAMES_BYTES_MAX 300

struct settings {
    /* The member that the alarm names, or 0. The alarm lasts while that member is down. */
    uint64_t other;
    struct alarm alarm;
};

static struct settings *settings_of(const struct replica *r) {
    return controller_state(r, &settings_controller);
}

static bool is_member(struct replica *r, uint64_t id) {
    const struct raft_config *config = raft_config_latest(replica_raft(r));

    return config && raft_config_find(config, id);
}

static void tell(struct replica *r, Chronos__Internal__V1__NodeFacts *facts) {
    if (replica_settings(r)->settings_set) /* packing only reads it */
        facts->shared_settings = (char *) (uintptr_t) replica_settings(r)->settings_set;
}

static void heard(struct replica *r, const Chronos__Internal__V1__NodeFacts *facts) {
    struct settings *s = settings_of(r);
    char names[NAMES_BYTES_MAX] = "";

    if ((s->other != 0 && s->other != facts->node_id) || !is_member(r, facts->node_id))
        return;
    for (const char *p = replica_settings(r)->settings_omitted; p && *p;) {
        const size_t len = strcspn(p, " "), used = strlen(names);

        if (words_have(facts->shared_settings, ' ', p, len))
            (void) snprintf(names + used, sizeof(names) - used, "%s%.*s", used > 0 ? ", " : "",
                            (int) len, p);
        p += len + (p[len] == ' ');
    }
    *s = (struct settings){.other = names[0] ? facts->node_id : 0};
    if (names[0])
        alarm_set(&s->alarm, ALARM_SETTINGS, "",
                  "node %" PRIu64
                  " sets %s, but this node does not, and only the leader's "
                  "settings take effect",
                  s->other, names);
}

static void iterate(struct replica *r) {
    struct settings *s = settings_of(r);

    if (s->other != 0 && !is_member(r, s->other))
        *s = (struct settings){0};
}

static void alarms(struct replica *r, const struct alarm_sink *out) {
    alarm_emit(out, &settings_of(r)->alarm);
}

const struct controller settings_controller = {.state_bytes = sizeof(struct settings),
                                               .kept_bytes = sizeof(struct settings),
                                               .iterate = iterate,
                                               .tell = tell,
                                               .heard = heard,
                                               .alarms = alarms};
