#include "core/controllers/certificates.h"

#include "core/controllers/duties.h"

#include <stdio.h>

struct certificates {
    char alarm[400]; /* "" if there is no alarm */
};

static struct certificates *certificates_of(const struct replica *r) {
    return replica_duty_state(r, &certificates_duty);
}

void certificates_set_alarm(struct replica *r, const char *text) {
    struct certificates *c = certificates_of(r);

    (void) snprintf(c->alarm, sizeof(c->alarm), "%s", text);
}

static const char *alarm_of(const struct replica *r) {
    return certificates_of(r)->alarm;
}

const struct replica_duty certificates_duty = {.state_bytes = sizeof(struct certificates),
                                               .kept_bytes = sizeof(struct certificates),
                                               .alarm = alarm_of};
