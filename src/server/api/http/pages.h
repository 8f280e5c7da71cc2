/* What a node answers to GET, beside its methods: one row each, in pages.c.
 *
 * What it is: the table, and who may see what. Nothing is shown before the row has allowed it.
 * What it is not: HTTP itself (net/rpc/http.h).
 * Private to api/. Thread: the loop's. */
#pragma once

#include "server/api/api_methods.h"
#include "net/rpc/http.h"

struct api;
struct fsm_token;

/* How new this node's state is known to be. */
enum page_state {
    PAGE_STATE_LOCAL,  /* the leader was not asked */
    PAGE_STATE_FRESH,  /* at least as new as the request */
    PAGE_STATE_CUT_OFF /* the leader could not be asked */
};

/* Everything is borrowed for the call. */
struct page_call {
    struct api *api;
    const struct http_request *request;
    enum page_state state;
    const struct fsm_token *token; /* the caller's; NULL: may see everything, or anybody may */
};

/* Gives @ret, which says 404 at first, its content with the functions of net/rpc/http.h. */
typedef void page_get(const struct page_call *p, struct http_answer *ret);

struct page {
    const char *path;
    bool below; /* and whatever begins so */
    enum api_right right;
    /* It leaves out what page_call.token may not see; without that, tokens for some queues or
     * schedules are refused. */
    bool for_some;
    page_get *get;
};

extern const struct page pages[];
extern const size_t pages_count;

/* NULL: there is no such page. */
const struct page *pages_find(const char *path);
/* Answer @rpc with @page. False, only with PAGE_STATE_LOCAL: there is no answer yet, because this
 * node does not know the caller's token. Ask the leader, and call again. */
bool pages_answer(struct api *a, const struct page *page, struct rpc_call *rpc,
                  enum page_state state);

/* ---- the pages, one file per group ----------------------------------------------------------- */

page_get health_on_live;
page_get health_on_ready;
page_get metrics_on_get;
page_get dashboard_on_get;
