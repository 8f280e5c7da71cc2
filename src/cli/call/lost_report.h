/* Reports the ticks that a stop has cost, with the command that runs them. A report never changes
 * the exit code of the command that has ended the stop, or its text on standard output. Thread: the
 * caller's. */
#pragma once

#include "cli/call/schedule_calls.h"

/* The filters of ListLostTicks. A list may be NULL. */
struct lost_selector {
    const struct arg_list *names, *labels, *hosts;
    const char *queue; /* NULL selects all */
};

/* Starts zeroed, except for the first two members. */
struct lost_report {
    const struct cli_common *common; /* NULL if the command has no address */
    struct lost_selector selector;   /* for the printed command */
    int64_t from_ms, until_ms;       /* likewise */
    int64_t deadline_ms;             /* of the search, or 0 */
    bool is_incomplete;
    struct arena arena;
    struct lost_item {
        Chronos__V1__LostTicks ticks;
        int64_t from_ms, until_ms; /* the range in which they were counted */
    } * *items;                    /* in the arena */
    bool has_own_ranges;           /* one command for all items would run more than their ticks */
    size_t count, capacity;
};

void lost_report_done(struct lost_report *r);
/* Adds a copy of @item, which was counted in this range. */
void lost_report_add(struct lost_report *r, const Chronos__V1__LostTicks *item, int64_t from_ms,
                     int64_t until_ms);
/* Adds the schedules that match r->selector and have lost ticks in a range. If @name is not NULL,
 * it adds only that one. Returns 0, or the exit code after printing an error. */
int lost_report_search(struct lost_report *r, struct client *c, const char *name, int64_t from_ms,
                       int64_t until_ms) _must_check_;
/* Like lost_report_search() for @stop, which may be NULL, within a time limit. */
void lost_report_add_stop(struct lost_report *r, struct client *c, const char *name,
                          const Chronos__V1__Stop *stop);
/* Sets r->has_own_ranges after several stops were added, and r->selector was set for all. */
void lost_report_check_range(struct lost_report *r, struct client *c);
/* Prints at most @shown_max schedules and the command, or nothing if no tick was lost. */
void lost_report_print(struct lost_report *r, size_t shown_max, FILE *out);
/* Prints only the part about the schedules whose records do not cover the range. */
void lost_report_print_unknown(const struct lost_report *r, FILE *out);
/* Prints the JSON of @response, which may be NULL, with the report as its member "lost_ticks". */
void lost_report_print_json(struct lost_report *r, const ProtobufCMessage *response);
/* Reports the @stop that @response has ended, in the format that @common selects. With JSON, it
 * also prints @response. @stop may be NULL. */
void lost_report_stop(struct client *c, const struct cli_common *common, struct lost_selector s,
                      const Chronos__V1__Stop *stop, const ProtobufCMessage *response);
/* Mentions the schedules without a host that have lost ticks during the drain @stop. */
void lost_report_unpinned(struct client *c, const struct cli_common *common,
                          const Chronos__V1__Stop *stop);
/* Prints the command that will list the cost of a pause from @from_ms until @until_ms. */
void lost_report_advise(const struct cli_common *common, struct lost_selector s, int64_t from_ms,
                        int64_t until_ms);

#define LOST_REPORT_SHOWN_MAX 20 /* at the end of a stop */
