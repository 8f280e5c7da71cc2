/* Loads libcurl on demand (ADR-0075). With its 28 dependencies, it would otherwise slow down the
 * start of every command and enlarge every worker. Thread: any. */
#pragma once

#include "base/err.h"

#include <curl/curl.h>

#define LIBCURL_FUNCTIONS(X)                                                                       \
    X(global_init)                                                                                 \
    X(free)                                                                                        \
    X(easy_init)                                                                                   \
    X(easy_cleanup)                                                                                \
    X(easy_setopt)                                                                                 \
    X(easy_getinfo)                                                                                \
    X(easy_perform)                                                                                \
    X(easy_strerror)                                                                               \
    X(multi_init)                                                                                  \
    X(multi_setopt)                                                                                \
    X(multi_add_handle)                                                                            \
    X(multi_remove_handle)                                                                         \
    X(multi_socket_action)                                                                         \
    X(multi_info_read)                                                                             \
    X(slist_append)                                                                                \
    X(slist_free_all)                                                                              \
    X(url)                                                                                         \
    X(url_set)                                                                                     \
    X(url_get)                                                                                     \
    X(url_cleanup)

/* NOLINTNEXTLINE(bugprone-macro-parentheses): the argument is the name of a member. */
#define LIBCURL_MEMBER(name) __typeof__(&(curl_##name)) name;

/* The member NAME is the function curl_NAME. */
struct libcurl {
    LIBCURL_FUNCTIONS(LIBCURL_MEMBER)
};

/* Loads and initializes the library, which then stays in memory. Only the first call is slow.
 * Returns 0, or -ENOENT with the reason. */
int libcurl_load(struct libcurl *ret, struct errtext *reterr) _must_check_;
