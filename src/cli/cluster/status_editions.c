#include "cli/cluster/status_editions.h"

#include "cli/call/common.h"
#include "lib/edition/edition.h"
#include "cli/must.h"

#include <inttypes.h>
#include <unistd.h>

#define HOSTS_SHOWN 8 /* of each edition, without --verbose */

/* Returns the lowest edition above @after that a node or worker reports, or 0 if there is none. */
static uint32_t next_edition(const Chronos__V1__GetClusterStatusResponse *s, uint32_t after) {
    uint32_t next = 0;

    for (size_t i = 0; i < s->n_nodes + s->n_workers; i++) {
        const uint32_t edition =
            i < s->n_nodes ? s->nodes[i]->edition : s->workers[i - s->n_nodes]->edition;

        if (edition > after && (next == 0 || edition < next))
            next = edition;
    }
    return next;
}

static void print_hosts(const Chronos__V1__GetClusterStatusResponse *s, uint32_t edition,
                        size_t shown_max) {
    _cleanup_(buf_done) struct buf list = {.max = SIZE_MAX};
    size_t count = 0;

    for (size_t i = 0; i < s->n_nodes; i++)
        if (s->nodes[i]->edition == edition && count++ < shown_max)
            must_print(&list, "%snode %" PRIu64, count > 1 ? ", " : "", s->nodes[i]->id);
    for (size_t i = 0; i < s->n_workers; i++)
        if (s->workers[i]->edition == edition && count++ < shown_max)
            must_print(&list, "%sworker %s", count > 1 ? ", " : "", s->workers[i]->id);
    if (count > shown_max)
        must_print(&list, " and %zu more", count - shown_max);
    ASSERT(count > 0);
    text_fieldf("", "edition %u: %.*s", edition, (int) list.len, (const char *) list.data);
}

void status_editions_print(const Chronos__V1__GetClusterStatusResponse *s, bool verbose) {
    const uint32_t lowest = next_edition(s, 0);

    if (next_edition(s, lowest) == 0) {
        if (lowest > 0 && lowest < EDITION_LATEST && isatty(STDOUT_FILENO))
            text_fieldf("Edition",
                        "%u; for safer defaults, see \"Switching to edition %d\" in the manual",
                        lowest, EDITION_LATEST);
        else if (verbose && lowest > 0)
            text_fieldf("Edition", "%u", lowest);
        return;
    }
    text_field("Edition", "mixed, so the hosts have different defaults");
    for (uint32_t edition = lowest; edition > 0; edition = next_edition(s, edition))
        print_hosts(s, edition, verbose ? SIZE_MAX : HOSTS_SHOWN);
}

bool status_is_held_below_editions(const Chronos__V1__GetClusterStatusResponse *s) {
    for (size_t i = 0; i < s->n_nodes; i++)
        if (s->nodes[i]->hold_level > 0)
            return s->feature_level < EDITIONS_LEVEL;
    return false;
}
