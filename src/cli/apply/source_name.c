/* See source_name.h. */
#include "cli/apply/source_name.h"

#include "cli/specfile/schedule_yaml.h"

#include <string.h>

const char *source_of(const Chronos__V1__Schedule *stored) {
    const Chronos__V1__ScheduleOwner owner = *stored->owner;

    return owner.kind == OWNER_KIND(FILE) || owner.kind == OWNER_KIND(PIPE) ? owner.name : "";
}

size_t source_name_length(const char *source) {
    const size_t len = strspn(source, SOURCE_NAME_CHARS);

    /* If a slash follows the colon, the first part is a host or the word "pipe". */
    return source[len] == ':' && source[len + 1] != '/' ? len : 0;
}

bool source_has_name(const char *source) {
    return source_name_length(source) > 0;
}

bool source_name_is(const char *source, const char *name) {
    const size_t len = source_name_length(source);

    return source[0] && len == strlen(name) && strncmp(source, name, len) == 0;
}

const char *source_base_name(const char *source) {
    const char *slash = strrchr(source, '/');

    ASSERT(source_has_name(source));
    return slash ? slash + 1 : source + source_name_length(source) + 1;
}
