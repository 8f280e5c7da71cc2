/* grpc.reflection.v1 and v1alpha ServerReflection: one answer per request on the stream. Both have
 * the same messages.
 * Thread: the loop's. */
#include "server/api/api_impl.h"

#include "server/api/reflection.h"

static void reflect_on_message(struct api_call *call, struct slice message, bool end) {
    Grpc__Reflection__V1__ServerReflectionResponse resp =
        GRPC__REFLECTION__V1__SERVER_REFLECTION_RESPONSE__INIT;
    Grpc__Reflection__V1__ServerReflectionRequest *req;
    struct api *a = call->api;

    if (end) {
        api_finish(call);
        return;
    }
    if (api_reject_unless_small(call, message))
        return;
    req = api_unpack(call, &grpc__reflection__v1__server_reflection_request__descriptor, message);
    /* A full queue needs no care: the transport reads the next request only after this one. */
    if (req && (reflection_answer(a->reflection, req, &a->scratch, &resp) < 0 ||
                api_write(call, &resp.base) < 0))
        api_fail_memory(call);
}

void handle_server_reflection_info(struct api_call *call, void *request) {
    (void) request;
    call->on_message = reflect_on_message;
}
