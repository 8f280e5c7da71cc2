/* `chronos audit --refused`. Rejected requests are not replicated, so every node is queried. */
#include "cli/access/cmd_audit.h"

#include "cli/must.h"
#include "lib/codec/json_tree.h"
#include "lib/codec/json_valid.h"
#include "base/array.h"

#include "chronos/internal/v1/audit.pb-c.h"
#include "chronos/v1/cluster_service.pb-c.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

struct refused {
    const struct cli_common *common;
    struct call *calls; /* owned */
    size_t count, cap;
    struct arena arena; /* for the lines and their fields */
};

/* One line of a node's file of rejected requests. */
struct call {
    const char *line; /* with the node's id added */
    struct json_node *fields;
    int64_t at_ms;
    size_t place; /* position in the order received; breaks ties in the sort */
};

static const struct table_column columns[] = {
    {"TIME", TABLE_LEFT, false},   {"NODE", TABLE_RIGHT, false},  {"CALLER", TABLE_LEFT, true},
    {"ADDRESS", TABLE_LEFT, true}, {"METHOD", TABLE_LEFT, false}, {"REASON", TABLE_LEFT, true},
};

static int compare(const void *a, const void *b) {
    const struct call *x = a, *y = b;

    if (x->at_ms != y->at_ms)
        return x->at_ms < y->at_ms ? -1 : 1;
    return (x->place > y->place) - (x->place < y->place);
}

/* Returns the string or number in the member @key of @c, or "-". */
static const char *text_of(struct refused *all, const struct call *c, const char *key) {
    const struct json_node *n = json_tree_get(c->fields, key);

    if (!n || n->text.len == 0)
        return "-";
    return must_have(
        arena_printf(&all->arena, "%.*s", (int) n->text.len, (const char *) n->text.data));
}

static void add(struct refused *all, const char *line, uint64_t node_id) {
    const char *end = strrchr(line, '}');
    struct call c = {.place = all->count};
    struct errtext ignored;

    if (!end || !json_is_valid(slice_of_text(line), NULL)) /* a line truncated by a crash */
        return;
    c.line = must_have(
        arena_printf(&all->arena, "%.*s,\"node\":%" PRIu64 "}", (int) (end - line), line, node_id));
    if (json_tree_parse(slice_of_text(c.line), &chronos__internal__v1__refused_call__descriptor,
                        /* as_protobuf= */ false, &all->arena, &c.fields, &ignored) != 0)
        return;
    c.at_ms = strtoll(text_of(all, &c, "at_ms"), NULL, 10);
    must_do(ARRAY_RESERVE(all->calls, all->cap, all->count + 1));
    all->calls[all->count++] = c;
}

/* Adds the rejected requests of the node at @address. Returns 0, or prints the error and returns
 * the exit code; the caller continues with the other nodes. */
static int ask(struct refused *all, const char *address) {
    struct cli_common common = *all->common;
    Chronos__V1__ListAuditRequest req = CHRONOS__V1__LIST_AUDIT_REQUEST__INIT;
    _cleanup_(client_freep) struct client *c = NULL;
    _cleanup_(cli_reply_freep) Chronos__V1__ListAuditResponse *res = NULL;
    int r;

    common.address = address;
    r = cli_connect(&common, &c);
    if (r != 0)
        return r;
    req.refused = true;
    r = cli_call(c, address, &req.base, &res);
    for (size_t i = 0; r == 0 && i < res->n_refused_calls; i++)
        add(all, res->refused_calls[i], res->node_id);
    return r;
}

static void add_row(struct refused *all, struct table *t, const struct call *c) {
    const char *left_out = text_of(all, c, "left_out");
    char when[32];

    table_add(t, NULL, "%s", text_time(c->at_ms, when));
    table_add(t, NULL, "%s", text_of(all, c, "node"));
    table_add(t, NULL, "%s", text_of(all, c, "name"));
    table_add(t, NULL, "%s", text_of(all, c, "address"));
    table_add(t, NULL, "%s", text_of(all, c, "method"));
    if (strtoll(left_out, NULL, 10) > 0)
        table_add(t, NULL, "%s more rejected requests were not recorded", left_out);
    else
        table_add(t, NULL, "%s", text_of(all, c, "reason"));
}

static void print(struct refused *all) {
    _cleanup_(table_done) struct table t = TABLE_OF(columns, "NODE,CALLER");

    if (all->count > 0)
        qsort(all->calls, all->count, sizeof(*all->calls), compare);
    for (size_t i = 0; i < all->count; i++) {
        if (all->common->output == CLI_JSON)
            must_do(json_print(slice_of_text(all->calls[i].line), /* pretty= */ false, stdout));
        else
            add_row(all, &t, &all->calls[i]);
    }
    if (all->common->output != CLI_JSON)
        table_print(&t, stdout);
}

int audit_show_refused(struct client *c, const struct cli_common *common) {
    Chronos__V1__GetClusterStatusRequest req = CHRONOS__V1__GET_CLUSTER_STATUS_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__GetClusterStatusResponse *s = NULL;
    struct refused all = {.common = common};
    int r = cli_call(c, "audit", &req.base, &s);

    if (r != 0)
        return r;
    arena_init(&all.arena, SIZE_MAX);
    for (size_t i = 0; i < s->n_nodes; i++) {
        int one = s->nodes[i]->client_address[0] ? ask(&all, s->nodes[i]->client_address) : 0;

        r = r ? r : one;
    }
    print(&all);
    arena_done(&all.arena);
    free(all.calls);
    return r;
}
