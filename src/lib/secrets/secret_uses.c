#include "lib/secrets/secret_uses.h"

#include "chronos/generated/field_numbers.h"

#define MAP_VALUE_FIELD 2

static bool next_of_http(struct secret_uses *u, struct slice *ret_name) {
    struct wire_field f;

    while (u->http.p != u->http.end && wire_next(&u->http, &f) == 0) {
        if (f.type != WIRE_LEN || f.bytes.len == 0)
            continue;
        if (f.number == FIELD_HTTP_SECRET_HEADERS || f.number == FIELD_HTTP_SIGN_WITH) {
            *ret_name =
                f.number == FIELD_HTTP_SIGN_WITH ? f.bytes : wire_find(f.bytes, MAP_VALUE_FIELD);
            return true;
        }
    }
    return false;
}

bool secret_uses_next(struct secret_uses *u, struct slice *ret_name) {
    struct wire_field f;

    while (!next_of_http(u, ret_name)) {
        if (wire_next(&u->spec, &f) != 0)
            return false;
        if (f.type != WIRE_LEN)
            continue;
        if (f.number == FIELD_JOB_SPEC_HTTP)
            u->http = wire_reader_of(f.bytes);
        if (f.number == FIELD_JOB_SPEC_SECRETS || f.number == FIELD_JOB_SPEC_SECRET_FILES) {
            *ret_name = wire_find(f.bytes, MAP_VALUE_FIELD);
            break;
        }
    }
    return true;
}

bool secret_uses_any(struct slice spec) {
    struct secret_uses u = secret_uses_of(spec);
    struct slice name;

    return secret_uses_next(&u, &name);
}

const char *secret_uses_field(const Chronos__V1__JobSpec *spec) {
    if (spec->n_secrets > 0)
        return "secrets";
    if (spec->n_secret_files > 0)
        return "secret_files";
    if (spec->payload_case != CHRONOS__V1__JOB_SPEC__PAYLOAD_HTTP)
        return NULL;
    if (spec->http->n_secret_headers > 0)
        return "http.secret_headers";
    return spec->http->sign_with[0] != '\0' ? "http.sign_with" : NULL;
}
