/* `chronos audit --refused`. Rejected requests are not replicated, so every node is queried. */
#include "cli/cluster/cmd_audit.h"

#include "cli/must.h"
#include "base/array.h"

#include "chronos/v1/cluster_service.pb-c.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

struct refused {
    const struct cli_common *common;
    struct call *calls; /* owned */
    size_t count, cap;
};

/* One line of a node's file of rejected requests. */
struct call {
    json_t *fields; /* owned */
    json_int_t at_ms;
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

static void add(struct refused *all, const char *line, uint64_t node_id) {
    json_t *fields = json_loads(line, 0, NULL);

    if (!json_is_object(fields)) { /* a line truncated by a crash */
        json_decref(fields);
        return;
    }
    must_do(ARRAY_RESERVE(all->calls, all->cap, all->count + 1));
    must_do(json_object_set_new(fields, "node", json_integer((json_int_t) node_id)));
    all->calls[all->count] =
        (struct call){.fields = fields,
                      .at_ms = json_integer_value(json_object_get(fields, "at_ms")),
                      .place = all->count};
    all->count++;
}

/* Adds the rejected requests of the node at @address. Returns 0, or prints the error and returns
 * the exit code; the caller continues with the other nodes. */
static int ask(struct refused *all, const char *address) {
    struct cli_common common = *all->common;
    Chronos__V1__ListAuditRequest req = CHRONOS__V1__LIST_AUDIT_REQUEST__INIT;
    _cleanup_(client_freep) struct client *c = NULL;
    _cleanup_(cli_reply_freep) Chronos__V1__ListAuditResponse *res = NULL;
    struct client_error e;
    int r;

    common.address = address;
    r = cli_connect(&common, &c);
    if (r != 0)
        return r;
    req.refused = true;
    if (cli_try(c, &req.base, &res, &e) != 0)
        return cli_fail(address, &e);
    for (size_t i = 0; i < res->n_refused_calls; i++)
        add(all, res->refused_calls[i], res->node_id);
    return 0;
}

static const char *text_of(const json_t *fields, const char *key) {
    const char *s = json_string_value(json_object_get(fields, key));

    return s && s[0] ? s : "-";
}

static void add_row(struct table *t, const struct call *c) {
    json_int_t left_out = json_integer_value(json_object_get(c->fields, "left_out"));
    char when[32];

    table_add(t, NULL, "%s", text_time(c->at_ms, when));
    table_add(t, NULL, "%" JSON_INTEGER_FORMAT,
              json_integer_value(json_object_get(c->fields, "node")));
    table_add(t, NULL, "%s", text_of(c->fields, "name"));
    table_add(t, NULL, "%s", text_of(c->fields, "address"));
    table_add(t, NULL, "%s", text_of(c->fields, "method"));
    if (left_out > 0)
        table_add(t, NULL, "%" JSON_INTEGER_FORMAT " more rejected requests were not recorded",
                  left_out);
    else
        table_add(t, NULL, "%s", text_of(c->fields, "reason"));
}

static void print(struct refused *all) {
    struct table t;

    if (all->count > 0)
        qsort(all->calls, all->count, sizeof(*all->calls), compare);
    table_init(&t, columns, ARRAY_LEN(columns));
    t.spare = "NODE,CALLER";
    for (size_t i = 0; i < all->count; i++) {
        if (all->common->output == CLI_JSON)
            audit_print_json(json_incref(all->calls[i].fields));
        else
            add_row(&t, &all->calls[i]);
    }
    if (all->common->output != CLI_JSON)
        table_print(&t, stdout);
    table_done(&t);
}

int audit_show_refused(struct client *c, const struct cli_common *common) {
    Chronos__V1__GetClusterStatusRequest req = CHRONOS__V1__GET_CLUSTER_STATUS_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__GetClusterStatusResponse *s = NULL;
    struct refused all = {.common = common};
    int r = cli_call(c, "audit", &req.base, &s);

    if (r != 0)
        return r;
    for (size_t i = 0; i < s->n_nodes; i++) {
        int one = s->nodes[i]->client_address[0] ? ask(&all, s->nodes[i]->client_address) : 0;

        r = r ? r : one;
    }
    print(&all);
    for (size_t i = 0; i < all.count; i++)
        json_decref(all.calls[i].fields);
    free(all.calls);
    return r;
}
