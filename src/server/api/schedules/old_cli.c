/* Protects schedules from the CLI of release 0.4.0 and earlier (ADR-0097).
 *
 * That CLI omits the fields that it does not know, and its `apply --prune` deletes the schedules of
 * every owner. It is recognized by its user agent. Before a deletion, `schedule delete NAME` reads
 * that schedule, and `apply` reads those that its files define. The CLI may therefore delete a
 * schedule if the same connection has just read one with the same owner. Thread: the loop. */
#include "server/api/schedules/schedule_rpc.h"

#include <string.h>
#include <xxhash.h>

#define OLD_CLI_LEVEL 4
/* A read counts for this long after the last request, because ports are reused. */
#define READ_VALID_MS 60000

bool old_cli_is_caller(const struct api_call *call) {
    const char *agent = call->rpc && !call->web ? rpc_call_metadata(call->rpc, "user-agent") : NULL;

    return agent && strcmp(agent, "chronos") == 0;
}

/* Returns true, with its path in *ret, if @spec lacks the first field of @stored that is too new
 * for the old CLI. That CLI either preserves such fields as unknown data, or drops them all. */
static bool drops_field(const Chronos__V1__ScheduleSpec *spec,
                        const Chronos__V1__ScheduleSpec *stored, struct errtext *ret) {
    struct errtext kept;
    bool drops;

    if (validate_schedule_level(stored, OLD_CLI_LEVEL, ret) == 0)
        return false;
    drops = validate_schedule_level(spec, OLD_CLI_LEVEL, &kept) == 0 || strcmp(kept.s, ret->s) != 0;
    ret->s[strcspn(ret->s, ":")] = '\0';
    return drops;
}

/* Returns the hash of the caller's connection and the owner of @spec. An address from a proxy has
 * no port and does not identify a connection, so it is combined with only the schedule's name. */
static uint64_t read_key(const struct api_call *call, const Chronos__V1__ScheduleSpec *spec) {
    const char *peer = rpc_call_peer(call->rpc);
    const char *what =
        rpc_call_is_proxied(call->rpc) ? spec->name : schedule_owner_derive(spec).name;

    return XXH3_64bits_withSeed(what, strlen(what), XXH3_64bits(peer, strlen(peer)));
}

/* Returns the entry for @key, or else the oldest entry. */
static struct old_cli_read *find_read(struct api *a, uint64_t key) {
    struct old_cli_read *oldest = a->old_cli_reads;

    for (struct old_cli_read *r = oldest; r < a->old_cli_reads + OLD_CLI_READS_MAX; r++) {
        if (r->key == key)
            return r;
        oldest = r->until.ns < oldest->until.ns ? r : oldest;
    }
    return oldest;
}

void old_cli_note_read(struct api_call *call, const Chronos__V1__ScheduleSpec *spec) {
    uint64_t key;

    if (!old_cli_is_caller(call))
        return;
    key = read_key(call, spec);
    *find_read(call->api, key) =
        (struct old_cli_read){key, mono_add_ms(replica_now(call->api->replica), READ_VALID_MS)};
}

static bool has_read(const struct api_call *call, const Chronos__V1__ScheduleSpec *spec) {
    const uint64_t key = read_key(call, spec);
    const struct old_cli_read *r = find_read(call->api, key);

    return r->key == key && !mono_reached(replica_now(call->api->replica), r->until);
}

bool old_cli_allows(struct api_call *call, const Chronos__V1__ScheduleSpec *spec,
                    const Chronos__Internal__V1__ScheduleRecord *rec) {
    const Chronos__V1__ScheduleSpec *stored;
    struct errtext field;
    Chronos__V1__ScheduleOwner owner;
    bool is_app;

    if (!old_cli_is_caller(call))
        return true;
    stored = validate_schedule_stored(rec, &call->api->scratch);
    if (!stored) {
        schedule_rpc_fail_read(call, "the schedule", ERR_CORRUPT);
        return false;
    }
    owner = schedule_owner_derive(stored);
    is_app = owner.kind == OWNER_KIND(APP);
    if (spec && drops_field(spec, stored, &field))
        api_fail(
            call, RPC_FAILED_PRECONDITION,
            "%s: this version of the CLI would remove this field from %s; upgrade the CLI, and "
            "export the schedule again",
            field.s, rec->name);
    /* An update keeps the source, but an app would lose its schedule together with the label. */
    else if (spec ? is_app && schedule_owner_derive(spec).kind != OWNER_KIND(APP)
                  : (is_app || owner.kind == OWNER_KIND(FILE) || owner.kind == OWNER_KIND(PIPE)) &&
                        !has_read(call, stored))
        api_fail(call, RPC_FAILED_PRECONDITION,
                 "name: %s belongs to %s%s, and this version of the CLI does not check owners; "
                 "upgrade the CLI%s",
                 rec->name, is_app ? "the app " : "", owner.name,
                 spec ? " to replace it" : ", or delete the schedule by its name alone");
    else
        old_cli_note_read(call, stored);
    return !call->ended;
}
