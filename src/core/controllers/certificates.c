#include "core/controllers/certificates.h"

#include "core/controllers/duties.h"

struct certificates {
    struct alarm alarm;
};

static struct certificates *certificates_of(const struct replica *r) {
    return replica_duty_state(r, &certificates_duty);
}

struct alarm *certificates_alarm(struct replica *r) {
    return &certificates_of(r)->alarm;
}

static void alarms(struct replica *r, const struct alarm_sink *out) {
    alarm_emit(out, &certificates_of(r)->alarm);
}

const struct replica_duty certificates_duty = {.state_bytes = sizeof(struct certificates),
                                               .kept_bytes = sizeof(struct certificates),
                                               .alarms = alarms};
