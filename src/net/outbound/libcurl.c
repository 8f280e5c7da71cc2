#include "net/outbound/libcurl.h"

#include <dlfcn.h>
#include <errno.h>
#include <string.h>

#define LIBRARY "libcurl.so.4"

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
