#include "net/outbound/libcurl.h"

#include "platform/os/clock.h"

#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define LIBRARY "libcurl.so.4"
#define RETRY_AFTER_S_MAX (24LL * 3600)

int libcurl_load(struct libcurl *ret, struct errtext *reterr) {
#define ROW(name) {"curl_" #name, offsetof(struct libcurl, name)},
    static const struct {
        const char *name;
        size_t offset;
    } functions[] = {LIBCURL_FUNCTIONS(ROW)};
#undef ROW
    void *library = dlopen(LIBRARY, RTLD_NOW | RTLD_LOCAL), *found = library;

    for (size_t i = 0; found && i < ARRAY_LEN(functions); i++) {
        found = dlsym(library, functions[i].name);
        memcpy((char *) ret + functions[i].offset, &found, sizeof(found));
    }
    if (found && ret->global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK)
        return 0;
    errtext_set(reterr, "cannot load libcurl: %.200s; install the libcurl package on this host",
                found ? "its initialization failed" : dlerror());
    return -ENOENT;
}

static int32_t parse_retry_after(const struct libcurl *curl, const char *value) {
    char *end;
    long long seconds = strtoll(value, &end, 10); /* it saturates */

    if (end == value || seconds < 0 || (end[strspn(end, " \t\r\n")] != '\0' && *end != '.')) {
        time_t at = curl->getdate(value, NULL);

        if (at < 0)
            return -1;
        seconds = MAX(at - clock_wall().ms / 1000, 0LL);
    }
    return (int32_t) MIN(seconds, RETRY_AFTER_S_MAX);
}

void libcurl_read_retry_after(const struct libcurl *curl, const char *line, size_t len,
                              int32_t *io_seconds) {
    static const char name[] = "Retry-After:";
    const size_t name_len = sizeof(name) - 1;
    char value[128];

    if (len > 5 && memcmp(line, "HTTP/", 5) == 0) {
        *io_seconds = -1; /* The earlier lines belong to an interim response or to a proxy. */
    } else if (*io_seconds < 0 && len > name_len && strncasecmp(line, name, name_len) == 0) {
        (void) snprintf(value, sizeof(value), "%.*s", (int) (len - name_len), line + name_len);
        *io_seconds = parse_retry_after(curl, value);
    }
}
