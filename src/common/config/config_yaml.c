/* Reads the configuration file (docs/internals/adr/0020-yaml-events.md).
 *
 * Each refusal names line, key and what would be right. What it is not: a general YAML loader;
 * anchors, tags and keys that are no settings are refused. */
#include "common/config/config_internal.h"
#include "lib/yaml/yaml_tree.h"

#include <errno.h>
#include <string.h>

#define NAME_BYTES_MAX 128 /* "cluster.raft.profile" */
#define KEY_BYTES_MAX 64

struct reader {
    struct config *c;
    struct yaml_tree tree;
};

size_t config_find(const char *name) {
    size_t i = 0;

    while (i < config_settings_count && strcmp(config_options[i].name, name) != 0)
        i++;
    return i;
}

/* Some setting lies below "name.". */
static bool is_section(const char *name) {
    size_t len = strlen(name);

    for (size_t i = 0; i < config_settings_count; i++) {
        if (strncmp(config_options[i].name, name, len) == 0 && config_options[i].name[len] == '.')
            return true;
    }
    return false;
}

static int refuse(const struct reader *r, const yaml_node_t *at, const char *what,
                  const char *why) {
    return yaml_tree_refuse(&r->tree, at, what, why);
}

static int refuse_unknown(const struct reader *r, const yaml_node_t *at, const char *name) {
    const char *names[CONFIG_SETTINGS_MAX];
    const char *near;
    size_t count = 0;
    struct errtext why;

    for (size_t i = 0; i < config_settings_count; i++)
        if (config_options[i].help)
            names[count++] = config_options[i].name;
    near = args_suggest(name, names, count);
    if (near)
        errtext_set(&why, "unknown key; did you mean %s?", near);
    else
        errtext_set(&why, "unknown key; \"chronos server --print-config\" lists all settings");
    return refuse(r, at, name, why.s);
}

/* One value as text that lives as long as the configuration. */
static int take_text(const struct reader *r, const yaml_node_t *n, const char *name,
                     const char **ret) {
    const char *text = yaml_tree_text(n);

    if (n->type != YAML_SCALAR_NODE)
        return refuse(r, n, name,
                      n->type == YAML_SEQUENCE_NODE ? "must be one value, not a list"
                                                    : "must be one value, not a mapping");
    if (!text)
        return refuse(r, n, name, "the value contains a NUL character");
    *ret = arena_strdup(&r->c->arena, text);
    return *ret ? 0 : -ENOMEM;
}

static int read_setting(const struct reader *r, size_t i, const yaml_node_t *at,
                        const yaml_node_t *n) {
    const struct arg_option *o = &config_options[i];
    struct errtext why;
    const char *text = "";
    int rc;

    if (r->c->origins[i].line > 0) {
        errtext_set(&why, "given twice, first in line %u; keep one", r->c->origins[i].line);
        return refuse(r, at, o->name, why.s);
    }
    rc = take_text(r, n, o->name, &text);
    if (rc != 0)
        return rc;
    if (o->kind == ARG_STRING && n->data.scalar.style == YAML_PLAIN_SCALAR_STYLE &&
        (!*text || yaml_tree_is_null(n)))
        return refuse(r, n, o->name, "has no value; add a value or remove the line");
    rc = args_set(o, text, r->c, &why);
    if (rc == 0)
        r->c->origins[i].line = yaml_tree_line(at);
    return rc > 0 ? refuse(r, n, o->name, why.s) : rc;
}

/* ---- members and labels -----------------------------------------------------------------------
 */

static int read_member_pair(const struct reader *r, const yaml_node_t *at, const yaml_node_t *n,
                            struct config_member *m) {
    const struct arg_option id = {.kind = ARG_UINT, .min = 1, .max = CONFIG_NODE_ID_MAX};
    const char *key = yaml_tree_text(at), *text = "";
    struct errtext why;
    int rc;

    if (!key || (strcmp(key, "id") != 0 && strcmp(key, "address") != 0 &&
                 strcmp(key, "client_address") != 0))
        return refuse(r, at, key ? key : "a key",
                      "unknown member key; expected id, address or client_address");
    rc = take_text(r, n, key, &text);
    if (rc != 0)
        return rc;
    if (strcmp(key, "id") == 0) {
        rc = args_set(&id, text, &m->id, &why);
        return rc > 0 ? refuse(r, n, "cluster.members.id", why.s) : rc;
    }
    if (strcmp(key, "address") == 0)
        m->address = text;
    else
        m->client_address = text;
    return 0;
}

static int read_member(const struct reader *r, const yaml_node_t *n, struct config_member *m) {
    int rc = 0;

    if (n->type != YAML_MAPPING_NODE)
        return refuse(r, n, "cluster.members",
                      "each member must be a mapping: - {id: 1, address: \"host:7402\"}");
    *m = (struct config_member){.client_address = "", .line = yaml_tree_line(n)};
    for (const yaml_node_pair_t *p = n->data.mapping.pairs.start;
         rc == 0 && p < n->data.mapping.pairs.top; p++) {
        const yaml_node_t *at = yaml_tree_node(&r->tree, p->key);
        const char *key = yaml_tree_text(at);

        if (key && yaml_tree_is_repeated(&r->tree, n, p, key))
            return refuse(r, at, key, "given twice for this member; keep one");
        rc = read_member_pair(r, at, yaml_tree_node(&r->tree, p->value), m);
    }
    if (rc == 0 && (m->id == 0 || !m->address))
        return refuse(r, n, "cluster.members",
                      "a member needs id and address: - {id: 1, address: \"host:7402\"}");
    return rc;
}

static int read_members(const struct reader *r, const yaml_node_t *at, const yaml_node_t *n) {
    struct config *c = r->c;
    int rc = 0;

    if (n->type != YAML_SEQUENCE_NODE)
        return refuse(r, n, "cluster.members", "must be a list: - {id: 1, address: \"host:7402\"}");
    if (n->data.sequence.items.start == n->data.sequence.items.top)
        return refuse(r, n, "cluster.members", "is empty; list at least this node");
    c->members_line = yaml_tree_line(at);
    c->cluster.members_count = 0;
    for (const yaml_node_item_t *i = n->data.sequence.items.start;
         rc == 0 && i < n->data.sequence.items.top; i++) {
        const yaml_node_t *member = yaml_tree_node(&r->tree, *i);

        if (c->cluster.members_count == CONFIG_MEMBERS_MAX)
            return refuse(r, member, "cluster.members", "at most 15 members");
        rc = read_member(r, member, &c->cluster.members[c->cluster.members_count++]);
    }
    return rc;
}

static int read_labels(const struct reader *r, const yaml_node_t *n) {
    struct config *c = r->c;

    if (n->type != YAML_MAPPING_NODE)
        return refuse(r, n, "worker.labels", "must be a mapping of names to values");
    c->labels_line = yaml_tree_line(n);
    c->worker.labels_count = 0;
    for (const yaml_node_pair_t *p = n->data.mapping.pairs.start; p < n->data.mapping.pairs.top;
         p++) {
        const yaml_node_t *at = yaml_tree_node(&r->tree, p->key);
        struct config_label *l = &c->worker.labels[c->worker.labels_count];
        int rc = take_text(r, at, "a label", &l->key);

        if (rc != 0)
            return rc;
        if (!l->key[0] || strlen(l->key) >= KEY_BYTES_MAX)
            return refuse(r, at, "a label", "must have 1 to 63 characters");
        if (yaml_tree_is_repeated(&r->tree, n, p, l->key))
            return refuse(r, at, l->key, "this label is given twice; keep one");
        if (c->worker.labels_count == CONFIG_LABELS_MAX)
            return refuse(r, at, l->key, "at most 32 labels");
        rc = take_text(r, yaml_tree_node(&r->tree, p->value), l->key, &l->value);
        if (rc != 0)
            return rc;
        c->worker.labels_count++;
    }
    return 0;
}

/* ---- sections ---------------------------------------------------------------------------------
 */

/* Returns true if @name is in the section `worker`, or looks like a misspelling. */
static bool is_of_worker(const char *name) {
    const char *const own = "worker";
    char section[NAME_BYTES_MAX];

    (void) snprintf(section, sizeof(section), "%.*s", (int) strcspn(name, "."), name);
    return args_suggest(section, &own, 1);
}

/* The keys below @path, "" = the file. As deep as the names of settings, not as the file. */
static int read_section(const struct reader *r, const yaml_node_t *n, const char *path) {
    int rc = 0;

    if (n->type != YAML_MAPPING_NODE)
        return refuse(r, n, path, "must be a mapping of keys to values, indented below it");
    for (const yaml_node_pair_t *p = n->data.mapping.pairs.start;
         rc == 0 && p < n->data.mapping.pairs.top; p++) {
        const yaml_node_t *at = yaml_tree_node(&r->tree, p->key);
        const yaml_node_t *value = yaml_tree_node(&r->tree, p->value);
        const char *key = yaml_tree_text(at);
        char name[NAME_BYTES_MAX];
        size_t i;

        if (!key || !key[0] || strlen(key) >= KEY_BYTES_MAX)
            return refuse(r, at, "a key", "must be plain text of 1 to 63 characters");
        (void) snprintf(name, sizeof(name), "%.60s%s%.63s", path, path[0] ? "." : "", key);
        i = config_find(name);
        if (i < config_settings_count)
            rc = read_setting(r, i, at, value);
        else if (yaml_tree_is_repeated(&r->tree, n, p, key))
            rc = refuse(r, at, name, "given twice; put all its keys under one");
        else if (strcmp(name, "cluster.members") == 0)
            rc = read_members(r, at, value);
        else if (strcmp(name, "worker.labels") == 0)
            rc = read_labels(r, value);
        else if (is_section(name))
            rc = read_section(r, value, name);
        else
            rc = refuse_unknown(r, at, name);
        if (rc > 0 && r->c->only_worker && !is_of_worker(name))
            rc = 0;
    }
    return rc;
}

int config_read(struct config *c, const char *name, const char *text, size_t len,
                struct errtext *reterr) {
    struct reader r = {.c = c};
    const yaml_node_t *root;
    int rc;

    ASSERT(c);
    ASSERT(text);
    if (len > CONFIG_FILE_BYTES_MAX) {
        errtext_set(reterr, "%.128s: is larger than 1MiB", name);
        return 1;
    }
    rc = yaml_tree_load(&r.tree, name, text, len, /* plain= */ true, reterr);
    if (rc != 0)
        return rc;
    root = yaml_document_get_root_node(&r.tree.document);
    /* A file of comments only says nothing. */
    if (root && root->type == YAML_SEQUENCE_NODE)
        rc = refuse(&r, root, "the file", "must be a mapping of sections, not a list");
    else if (root && root->type == YAML_SCALAR_NODE && root->data.scalar.length > 0)
        rc = refuse(&r, root, "the file", "must be a mapping of sections, such as `node:`");
    else if (root && root->type == YAML_MAPPING_NODE)
        rc = read_section(&r, root, "");
    yaml_tree_done(&r.tree);
    return rc;
}
