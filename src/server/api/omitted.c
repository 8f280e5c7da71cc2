/* See omitted.h. */
#include "server/api/omitted.h"

#include "server/api/api_impl.h"
#include "server/api/http/web.h"

static bool is_in(uint64_t mask, const ProtobufCMessage *m, const ProtobufCFieldDescriptor *f) {
    ASSERT(f && f - m->descriptor->fields < 64);
    return mask >> (f - m->descriptor->fields) & 1;
}

bool omitted_field(const struct api_call *call, const ProtobufCMessage *request, const char *name) {
    return call->web &&
           !is_in(call->web->given.fields, request,
                  protobuf_c_message_descriptor_get_field_by_name(request->descriptor, name));
}

/* Returns true if the field @f of @m would be encoded. */
static bool is_set(const Chronos__V1__QueueSettings *m, const ProtobufCFieldDescriptor *f) {
    ProtobufCMessageDescriptor only = *m->base.descriptor;
    Chronos__V1__QueueSettings copy = *m;

    only.fields = f;
    only.n_fields = 1;
    copy.base.descriptor = &only;
    return protobuf_c_message_get_packed_size(&copy.base) > 0;
}

const char *omitted_setting(const struct api_call *call, const Chronos__V1__QueueSettings *stored) {
    const ProtobufCMessageDescriptor *d = stored->base.descriptor;

    for (size_t i = 0; call->web && i < d->n_fields; i++)
        if (is_set(stored, &d->fields[i]) &&
            !is_in(call->web->given.settings, &stored->base, &d->fields[i]))
            return d->fields[i].name;
    return NULL;
}

bool omitted_check_target(struct api_call *call, const char *field, const char *value, bool all) {
    if (value[0] != '\0' && all)
        return api_fail(call, RPC_INVALID_ARGUMENT, "all: cannot be combined with %s", field);
    if (value[0] == '\0' && !all && call->web)
        return api_fail(call, RPC_INVALID_ARGUMENT,
                        "%s: is missing or empty; set it, or send \"all\": true to apply the "
                        "request to the whole cluster",
                        field);
    return true;
}
