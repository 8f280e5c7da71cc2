/* One call that lists records: read barrier, slices of a scan, a page, a token to go on.
 *
 * What it is: after the barrier the records are visited in slices of a few milliseconds, one per
 * loop turn, because a filter that matches little may have to look at millions of records while
 * heartbeats must go out every 50 ms. A scan that takes too long answers with a short page and a
 * token to go on. Answers have the page in field 1, the token in field 2, the index in field 3.
 * What it is not: a snapshot. Records may change between slices and pages.
 * Thread: the loop's. */
#pragma once

#include "server/api/api_impl.h"

#include "base/buf.h"

#define LISTING_TOKEN_TEXT_BYTES 512 /* longest token with its NUL */

enum listing_outcome {
    LISTING_MORE,      /* the slice is over */
    LISTING_PAGE_FULL, /* the page has no room for the next record */
    LISTING_END,       /* nothing follows */
};

struct listing;

struct listing_kind {
    /* The barrier is behind: set @index, and where the scan begins if no token said so. */
    void (*begin)(struct listing *l);
    /* Visit records until listing_add() or listing_pause() says so; set outcome when not to its
     * end. Negative errno: the scan failed. */
    int (*scan)(struct listing *l);
    /* Answer the call after @r, negative, from scan. */
    void (*fail)(struct listing *l, int r);
    /* The token to go on with; called when the outcome is not LISTING_END. "" = none after all. */
    void (*token)(const struct listing *l, char ret[LISTING_TOKEN_TEXT_BYTES]);
    /* If set, this runs when the page is complete and answers the call itself, now or later. The
     * listing is then freed by listing_on_gone(). */
    void (*finish)(struct listing *l);
    void (*free)(struct listing *l); /* what the kind owns, and @l */
    unsigned clock_every;            /* records between looks at the clock */
};

/* The first member of what a kind keeps for a call. */
struct listing {
    struct api_scan scan;
    const struct listing_kind *kind;
    struct api *api;
    struct api_call *call;
    struct mono begun; /* the first slice, or 0 before it */
    uint64_t ms_max;   /* the time after which a short page is returned */
    size_t page_size;
    uint64_t index; /* in the answer; 0 = not yet known */
    struct buf page;
    size_t count;
    size_t slice_records;
    enum listing_outcome outcome;
    /* A page token would now contain a name that the caller may not see, so the scan goes on. */
    bool cursor_is_hidden;
};

/* May another listing begin? Else @call was answered. */
bool listing_allowed(struct api_call *call);
/* Takes @l, zeroed, into use for @call. */
void listing_init(struct listing *l, const struct listing_kind *kind, struct api_call *call);
/* Run it, on state as fresh as @consistency wants it. @l belongs to itself from here on. */
void listing_start(struct listing *l, Chronos__V1__Consistency consistency);
void listing_free(struct listing *l);
/* Append one encoded record to the page. 0; 1 = the page has no room for it; -ENOMEM, ERR_LIMIT. */
int listing_add(struct listing *l, struct slice record) _must_check_;
int listing_add_message(struct listing *l, const ProtobufCMessage *m) _must_check_;
/* After each record: true when the slice is over. */
bool listing_pause(struct listing *l);
/* Returns true if the scan has used up its time for this page at @now_ns. */
bool listing_is_late(const struct listing *l, uint64_t now_ns);
