#include "lib/job/job_payload.h"

#include <string.h>

const char *job_payload_name(const Chronos__V1__JobSpec *spec) {
    const ProtobufCFieldDescriptor *field = protobuf_c_message_descriptor_get_field(
        &chronos__v1__job_spec__descriptor, (unsigned) spec->payload_case);

    return field ? field->name : "command";
}

size_t job_payload_words(const Chronos__V1__JobSpec *spec, char *const **ret) {
    switch (spec->payload_case) {
    case CHRONOS__V1__JOB_SPEC__PAYLOAD_COMMAND:
        *ret = spec->command->argv;
        return spec->command->n_argv;
    case CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL:
        *ret = &spec->shell;
        return 1;
    case CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK:
        *ret = &spec->task->name;
        return 1;
    case CHRONOS__V1__JOB_SPEC__PAYLOAD_HTTP:
        *ret = &spec->http->url;
        return 1;
    case CHRONOS__V1__JOB_SPEC__PAYLOAD_NOOP:
    case CHRONOS__V1__JOB_SPEC__PAYLOAD_BATCH:
    case CHRONOS__V1__JOB_SPEC__PAYLOAD_APPROVAL:
    case CHRONOS__V1__JOB_SPEC__PAYLOAD__NOT_SET:
    case _CHRONOS__V1__JOB_SPEC__PAYLOAD__CASE_IS_INT_SIZE:
        break;
    }
    *ret = NULL;
    return 0;
}

const char *job_payload_env(const Chronos__V1__JobSpec *spec, const char *name,
                            const char *fallback) {
    for (size_t i = 0; i < spec->n_env; i++)
        if (strcmp(spec->env[i]->key, name) == 0)
            return spec->env[i]->value;
    return fallback;
}
