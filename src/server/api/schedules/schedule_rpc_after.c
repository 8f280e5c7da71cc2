/* Descriptions and error messages for dependent schedules. Thread: the event loop. */
#include "server/api/schedules/schedule_rpc.h"

#include "lib/args/args.h"
#include "server/api/access/access.h"

#include <string.h>

#define NAMES_MAX 1000 /* candidates examined for a "did you mean" suggestion */

char *schedule_rpc_after_text(const Chronos__V1__ScheduleSpec *spec, struct arena *arena) {
    char *text = arena_strdup(arena, "after ");

    for (size_t i = 0; text && i < spec->n_after; i++)
        text = arena_printf(arena, "%s%s%s", text,
                            i == 0                   ? ""
                            : i + 1 == spec->n_after ? " and "
                                                     : ", ",
                            spec->after[i]);
    if (!text || spec->when == CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ALL_SUCCESS)
        return text;
    return arena_printf(arena, "%s, %s", text,
                        spec->when == CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ALL_DONE
                            ? "regardless of the outcome"
                            : "on failure");
}

struct names {
    const struct fsm_token *token;
    struct arena *arena;
    const char *items[NAMES_MAX];
    size_t count, hidden;
};

static int add_name(void *arg, const struct fsm_schedule *s,
                    const Chronos__Internal__V1__ScheduleRecord *rec) {
    struct names *n = arg;

    (void) s;
    if (!access_sees_schedule(n->token, rec))
        return ++n->hidden < NAMES_MAX ? 0 : 1;
    n->items[n->count] = arena_strdup(n->arena, rec->name);
    return n->items[n->count] && ++n->count < NAMES_MAX ? 0 : 1;
}

void schedule_rpc_fail_after(struct api_call *call, const char *name) {
    struct api *a = call->api;
    struct names *n = arena_zalloc(&a->scratch, sizeof(*n));
    const char *near = NULL;
    _cleanup_(arena_done) struct arena records = {.max_bytes = FSM_SCHEDULE_BYTES_MAX * 4};

    /* Scan only the names with the same first character, because a cluster may have a million
     * schedules. */
    if (n) {
        n->token = access_token(call);
        n->arena = &a->scratch;
        if (fsm_scan_schedules(replica_fsm(a->replica), slice_of(name, MIN(strlen(name), 1UL)),
                               &records, add_name, n) >= 0)
            near = args_suggest(name, n->items, n->count);
    }
    api_fail_with(call, RPC_NOT_FOUND, RPC_MISSING_KEY, "schedule",
                  "spec.after: there is no schedule %s%s%s%s", name, near ? "; did you mean " : "",
                  near ? near : "", near ? "?" : "");
}
