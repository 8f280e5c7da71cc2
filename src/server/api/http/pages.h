/* Pages: the HTTP GET endpoints that are not API methods, such as /metrics.
 *
 * Each page has a row in the table in pages.c, which specifies who may read it. Access is checked
 * before the page's handler runs. HTTP itself is implemented in net/rpc/http.h.
 *
 * Private to api/. Thread: the event loop. */
#pragma once

#include "server/api/api_methods.h"
#include "net/rpc/http.h"

struct api;
struct fsm_token;

/* How fresh the local state is known to be. */
enum page_state {
    PAGE_STATE_LOCAL,  /* the leader was not asked */
    PAGE_STATE_FRESH,  /* at least as new as the request */
    PAGE_STATE_CUT_OFF /* the leader could not be reached */
};

/* A request for a page. All pointers are borrowed for the duration of the call. */
struct page_call {
    struct api *api;
    const struct http_request *request;
    enum page_state state;
    const struct fsm_token *token; /* NULL if the caller is unrestricted or the page is public */
};

/* Fills @ret using the functions of net/rpc/http.h. The initial status is 404. */
typedef void page_get(const struct page_call *p, struct http_answer *ret);

struct page {
    const char *path;
    bool below; /* also matches every path with this prefix */
    enum api_right right;
    /* If true, the page omits anything that page_call.token may not see. If false, scoped tokens
     * are rejected. */
    bool for_some;
    page_get *get;
};

extern const struct page pages[];
extern const size_t pages_count;

/* Returns the page for @path, or NULL if there is none. */
const struct page *pages_find(const char *path);
/* Responds to @rpc with @page and returns true. With PAGE_STATE_LOCAL, it returns false without
 * responding if this node does not know the caller's token. The caller must then wait for a read
 * barrier and call it again. */
bool pages_answer(struct api *a, const struct page *page, struct rpc_call *rpc,
                  enum page_state state);

/* ---- page handlers --------------------------------------------------------------------------- */

page_get health_on_live;
page_get health_on_ready;
page_get metrics_on_get;
page_get dashboard_on_get;
