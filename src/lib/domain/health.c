#include "lib/domain/health.h"

#define STATUS(x) CHRONOS__V1__HEALTH_STATUS__HEALTH_STATUS_##x

Chronos__V1__HealthReason health_reason(const struct health_facts *x) {
    if (x->cannot_fire)
        return HEALTH_REASON(CANNOT_FIRE);
    if (x->stall != HEALTH_REASON(NONE)) /* a failed run ends a stall, so the stall is newer */
        return x->stall;
    if (x->failed)
        return HEALTH_REASON(FAILED);
    if (x->late)
        return HEALTH_REASON(LATE);
    if (x->no_success)
        return HEALTH_REASON(NO_SUCCESS);
    if (x->too_long)
        return HEALTH_REASON(LONG);
    return x->missed ? HEALTH_REASON(MISSED) : HEALTH_REASON(NONE);
}

Chronos__V1__HealthStatus health_status(Chronos__V1__HealthReason reason) {
    if (reason == HEALTH_REASON(NONE))
        return STATUS(OK);
    return reason == HEALTH_REASON(LONG) || reason == HEALTH_REASON(MISSED) ||
                   reason == HEALTH_REASON(NO_SUCCESS)
               ? STATUS(WARNING)
               : STATUS(CRITICAL);
}

const char *health_text(Chronos__V1__HealthReason reason) {
    switch (reason) {
    case HEALTH_REASON(FAILED):
        return "the last run failed";
    case HEALTH_REASON(WAITING):
        return "a run waited too long to start";
    case HEALTH_REASON(UNREACHABLE):
        return "the worker of a run became unreachable";
    case HEALTH_REASON(RETRYING):
        return "the attempts of a run keep failing";
    case HEALTH_REASON(NO_PROGRESS):
        return "several ticks have passed without a completed run";
    case HEALTH_REASON(NOT_RUN):
        return "a tick did not run";
    case HEALTH_REASON(UPSTREAM):
        return "an upstream schedule is failing or late";
    case HEALTH_REASON(NO_SHARED_TICK):
        return "the upstream schedules have no tick in common";
    case HEALTH_REASON(CANNOT_FIRE):
        return "its ticks cannot be computed";
    case HEALTH_REASON(LATE):
        return "a run has missed its deadline";
    case HEALTH_REASON(LONG):
        return "a run is taking longer than expected";
    case HEALTH_REASON(MISSED):
        return "ticks were missed";
    case HEALTH_REASON(NO_SUCCESS):
        return "no run has succeeded for several ticks";
    case HEALTH_REASON(NONE):
    case _CHRONOS__V1__HEALTH_REASON_IS_INT_SIZE:
        break;
    }
    return "";
}
