#include "lib/domain/masked.h"

#include <string.h>

static bool is_masked(const Chronos__V1__JobSpec__EnvEntry *variable) {
    return strcmp(variable->value, MASKED_VALUE) == 0;
}

bool masked_any(const Chronos__V1__JobSpec *job) {
    for (size_t i = 0; job && i < job->n_env; i++)
        if (is_masked(job->env[i]))
            return true;
    return false;
}

static char *value_of(const Chronos__V1__JobSpec *job, const char *name) {
    for (size_t i = 0; job && i < job->n_env; i++)
        if (strcmp(job->env[i]->key, name) == 0)
            return job->env[i]->value;
    return NULL;
}

int masked_restore(Chronos__V1__JobSpec *job, const Chronos__V1__JobSpec *stored,
                   struct errtext *reterr) {
    for (size_t i = 0; job && i < job->n_env; i++) {
        Chronos__V1__JobSpec__EnvEntry *variable = job->env[i];
        char *value;

        if (!is_masked(variable))
            continue;
        value = value_of(stored, variable->key);
        if (!value) {
            errtext_set(reterr,
                        "env[%.64s]: " MASKED_VALUE
                        " is a placeholder for a masked value, and the schedule has no stored "
                        "value to keep; give the real value, or export the schedule with a token "
                        "that may see values",
                        variable->key);
            return 1;
        }
        variable->value = value;
    }
    return 0;
}
