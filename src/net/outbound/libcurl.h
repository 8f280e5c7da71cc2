/* Loads libcurl on demand (ADR-0087). With its 28 dependencies, it would otherwise slow down the
 * start of every command and enlarge every worker.
 *
 * The host's library can be older than the headers: RHEL 9 has release 7.76. Use no newer function,
 * and handle the rejection of a newer option. Thread: any. */
#pragma once

#include "base/err.h"

#define CURL_DISABLE_DEPRECATION /* CURLOPT_PROTOCOLS has a successor only since 7.85. */
#include <curl/curl.h>

/* CURLE_TOO_LARGE. Before release 8.6, libcurl returns CURLE_OUT_OF_MEMORY instead. */
#define LIBCURL_TOO_LARGE 100

#define LIBCURL_FUNCTIONS(X)                                                                       \
    X(global_init)                                                                                 \
    X(free)                                                                                        \
    X(getdate)                                                                                     \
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
    X(share_init)                                                                                  \
    X(share_setopt)                                                                                \
    X(share_cleanup)                                                                               \
    X(slist_append)                                                                                \
    X(slist_free_all)                                                                              \
    X(url)                                                                                         \
    X(url_set)                                                                                     \
    X(url_get)                                                                                     \
    X(url_cleanup)

/* NOLINTNEXTLINE(bugprone-macro-parentheses): the argument is the name of a member. */
#define LIBCURL_MEMBER(name) typeof(&(curl_##name)) name;

/* The member NAME is the function curl_NAME. */
struct libcurl {
    LIBCURL_FUNCTIONS(LIBCURL_MEMBER)
};

/* Loads and initializes the library, which then stays in memory. Only the first call is slow.
 * Calls must not overlap, because the initialization is not thread-safe before release 7.84.
 * Returns 0, or -ENOENT with the reason. */
int libcurl_load(struct libcurl *ret, struct errtext *reterr) _must_check_;

/* Updates *io_seconds from one header line of a response. After the last line, it has the seconds
 * in the Retry-After header, from 0 to one day, or -1 if there is no valid header.
 * CURLINFO_RETRY_AFTER cannot distinguish 0 from an absent header, and newer releases limit it to 6
 * hours. */
void libcurl_read_retry_after(const struct libcurl *curl, const char *line, size_t len,
                              int32_t *io_seconds);
