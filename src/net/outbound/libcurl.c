#include "net/outbound/libcurl.h"

#include "platform/os/clock.h"

#include <dlfcn.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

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
    /* This call is thread-safe from libcurl 7.84 on, and only the first one does any work. */
    if (found && ret->global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK)
        return 0;
    errtext_set(reterr, "cannot load libcurl: %.200s; install the libcurl package on this host",
                found ? "its initialization failed" : dlerror());
    return -ENOENT;
}

int32_t libcurl_retry_after_s(const struct libcurl *curl, CURL *easy) {
    struct curl_header *h;
    long long seconds;
    char *end;

    if (curl->easy_header(easy, "Retry-After", 0, CURLH_HEADER, -1, &h) != CURLHE_OK)
        return -1;
    seconds = strtoll(h->value, &end, 10); /* it saturates */
    if (end == h->value || seconds < 0 || (*end != '\0' && *end != '.')) {
        time_t at = curl->getdate(h->value, NULL);

        if (at < 0)
            return -1;
        seconds = MAX(at - clock_wall().ms / 1000, 0LL);
    }
    return (int32_t) MIN(seconds, RETRY_AFTER_S_MAX);
}
