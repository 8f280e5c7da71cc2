#include "core/controllers/certificates.h"

#include "core/controllers/controllers.h"

struct certificates *certificates_of(const struct replica *r) {
    return controller_state(r, &certificates_controller);
}

static void alarms(struct replica *r, const struct alarm_sink *out) {
    alarm_emit(out, &certificates_of(r)->alarm);
    alarm_emit(out, &certificates_of(r)->further_alarm);
    alarm_emit(out, &certificates_of(r)->ca_alarm);
}

const struct controller certificates_controller = {.state_bytes = sizeof(struct certificates),
                                                   .kept_bytes = sizeof(struct certificates),
                                                   .alarms = alarms};
