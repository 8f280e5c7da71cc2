/* See lib/yaml/yaml_compose.h. */
#include "lib/yaml/yaml_compose.h"

#include "base/arena.h"
#include "base/map.h"

#include <errno.h>
#include <string.h>

#define DEPTH_MAX 32
/* The limit on the size of the document with every alias expanded. Each node counts as the length
 * of its text plus NODE_BYTES. */
#define EXPANDED_BYTES_MAX ((size_t) 256 * 1024 * 1024)
#define NODE_BYTES 16

struct anchor {
    int node; /* 0 until the anchored node has been parsed completely */
    size_t bytes;
};

/* A node whose start has been parsed, but not yet its end. */
struct level {
    int node;
    int key; /* mappings only: the key whose value comes next, or 0 */
    struct anchor *anchor;
    size_t bytes_before;
};

struct composer {
    struct yaml_tree *tree;
    struct arena arena;
    struct bytesmap anchors;
    struct level levels[DEPTH_MAX];
    size_t depth, bytes;
    yaml_mark_t mark; /* the position of the current event */
    bool plain, has_root;
};

static int refuse(const struct composer *c, const char *what, const char *why) {
    const yaml_node_t at = {.start_mark = c->mark};

    return yaml_tree_refuse(c->tree, &at, what, why);
}

/* ---- merge keys ------------------------------------------------------------------------------ */

static bool is_merge_key(const yaml_node_t *n) {
    const char *text = yaml_tree_text(n);

    return text && n->data.scalar.style == YAML_PLAIN_SCALAR_STYLE && strcmp(text, "<<") == 0;
}

/* Adds the keys of mapping @n to @keys. Returns 0 or -ENOMEM. */
static int note_keys(struct yaml_tree *t, const yaml_node_t *n, struct bytesmap *keys) {
    for (const yaml_node_pair_t *p = n->data.mapping.pairs.start; p < n->data.mapping.pairs.top;
         p++) {
        const char *key = yaml_tree_text(yaml_tree_node(t, p->key));

        if (key && bytesmap_put(keys, slice_of_text(key), t) < 0)
            return -ENOMEM;
    }
    return 0;
}

/* Adds to mapping @to the pairs of @from whose keys are not in @keys. */
static int inherit(struct yaml_tree *t, int to, const yaml_node_t *from, struct bytesmap *keys) {
    if (from->type != YAML_MAPPING_NODE)
        return yaml_tree_refuse(t, from, "<<",
                                "must be a mapping or a list of mappings, such as <<: *defaults");
    for (const yaml_node_pair_t *p = from->data.mapping.pairs.start;
         p < from->data.mapping.pairs.top; p++) {
        const char *key = yaml_tree_text(yaml_tree_node(t, p->key));

        if (key && bytesmap_get(keys, slice_of_text(key)))
            continue;
        if (!yaml_document_append_mapping_pair(&t->document, to, p->key, p->value))
            return -ENOMEM;
    }
    return note_keys(t, from, keys);
}

/* Resolves the merge key of mapping @id. Its own keys override merged ones, and an earlier source
 * overrides a later one. */
static int merge(struct yaml_tree *t, int id) {
    yaml_node_t *n = yaml_tree_node(t, id);
    yaml_node_pair_t *kept = n->data.mapping.pairs.start;
    const yaml_node_t *from = NULL;
    _cleanup_(bytesmap_done) struct bytesmap keys = {0};
    int r;

    for (const yaml_node_pair_t *p = kept; p < n->data.mapping.pairs.top; p++) {
        const yaml_node_t *key = yaml_tree_node(t, p->key);

        if (!is_merge_key(key))
            *kept++ = *p;
        else if (from)
            return yaml_tree_refuse(t, key, "<<", "given twice; use <<: [*first, *second]");
        else
            from = yaml_tree_node(t, p->value);
    }
    if (!from)
        return 0;
    n->data.mapping.pairs.top = kept;
    r = note_keys(t, n, &keys);
    if (from->type != YAML_SEQUENCE_NODE)
        return r == 0 ? inherit(t, id, from, &keys) : r;
    for (const yaml_node_item_t *i = from->data.sequence.items.start;
         r == 0 && i < from->data.sequence.items.top; i++)
        r = inherit(t, id, yaml_tree_node(t, *i), &keys);
    return r;
}

/* ---- nodes ----------------------------------------------------------------------------------- */

/* Adds the finished node @id to its parent. */
static int attach(struct composer *c, int id) {
    yaml_document_t *d = &c->tree->document;
    struct level *l;
    int key;

    if (c->bytes > EXPANDED_BYTES_MAX)
        return refuse(c, "the file", "is larger than 256MiB after its aliases are expanded");
    if (c->depth == 0) {
        c->has_root = true;
        return 0;
    }
    l = &c->levels[c->depth - 1];
    if (yaml_tree_node(c->tree, l->node)->type == YAML_SEQUENCE_NODE)
        return yaml_document_append_sequence_item(d, l->node, id) ? 0 : -ENOMEM;
    key = l->key;
    l->key = key ? 0 : id;
    return !key || yaml_document_append_mapping_pair(d, l->node, key, id) ? 0 : -ENOMEM;
}

/* Pushes the new node @id onto the stack of unfinished nodes. An @id of 0 means that libyaml could
 * not allocate the node. */
static int begin_node(struct composer *c, int id, const yaml_char_t *anchor,
                      const yaml_char_t *tag) {
    struct level *l;
    const char *name;

    if (id == 0)
        return -ENOMEM;
    if (c->has_root)
        return refuse(c, "the file", "has a second document; keep one");
    if (c->plain && (anchor || tag))
        return refuse(c, "the file", "anchors, aliases and tags are not allowed here");
    if (tag && tag[0] == '!')
        return refuse(c, (const char *) tag, "a value that starts with ! needs quotes");
    if (c->depth == DEPTH_MAX)
        return refuse(c, "the file", "is nested more than 32 levels deep");
    yaml_tree_node(c->tree, id)->start_mark = c->mark;
    l = &c->levels[c->depth++];
    *l = (struct level){.node = id, .bytes_before = c->bytes};
    if (!anchor)
        return 0;
    name = arena_strdup(&c->arena, (const char *) anchor);
    l->anchor = arena_zalloc(&c->arena, sizeof(*l->anchor));
    if (!name || !l->anchor)
        return -ENOMEM;
    if (bytesmap_get(&c->anchors, slice_of_text(name)))
        return refuse(c, name, "this anchor (&) is defined twice; anchor names must be unique");
    return bytesmap_put(&c->anchors, slice_of_text(name), l->anchor);
}

static int end_node(struct composer *c, size_t text_bytes) {
    const struct level *l;
    int r = 0;

    ASSERT(c->depth > 0);
    l = &c->levels[--c->depth];
    c->bytes += NODE_BYTES + text_bytes;
    if (l->anchor)
        *l->anchor = (struct anchor){.node = l->node, .bytes = c->bytes - l->bytes_before};
    if (!c->plain && yaml_tree_node(c->tree, l->node)->type == YAML_MAPPING_NODE)
        r = merge(c->tree, l->node);
    return r == 0 ? attach(c, l->node) : r;
}

static int take_alias(struct composer *c, const char *name) {
    const struct anchor *a = bytesmap_get(&c->anchors, slice_of_text(name));

    if (c->plain)
        return refuse(c, "the file", "anchors, aliases and tags are not allowed here");
    if (c->has_root)
        return refuse(c, "the file", "has a second document; keep one");
    if (!a)
        return refuse(c, name,
                      "no anchor (&) with this name is defined above; a value that starts with * "
                      "needs quotes");
    if (a->node == 0)
        return refuse(c, name, "an alias cannot appear inside its own anchor");
    c->bytes += a->bytes;
    return attach(c, a->node);
}

static int take_event(struct composer *c, const yaml_event_t *e) {
    yaml_document_t *d = &c->tree->document;
    int id, r;

    c->mark = e->start_mark;
    switch (e->type) {
    case YAML_ALIAS_EVENT:
        return take_alias(c, (const char *) e->data.alias.anchor);
    case YAML_SCALAR_EVENT:
        id = yaml_document_add_scalar(d, NULL, e->data.scalar.value, (int) e->data.scalar.length,
                                      e->data.scalar.style);
        r = begin_node(c, id, e->data.scalar.anchor, e->data.scalar.tag);
        return r == 0 ? end_node(c, e->data.scalar.length) : r;
    case YAML_SEQUENCE_START_EVENT:
        id = yaml_document_add_sequence(d, NULL, e->data.sequence_start.style);
        return begin_node(c, id, e->data.sequence_start.anchor, e->data.sequence_start.tag);
    case YAML_MAPPING_START_EVENT:
        id = yaml_document_add_mapping(d, NULL, e->data.mapping_start.style);
        return begin_node(c, id, e->data.mapping_start.anchor, e->data.mapping_start.tag);
    case YAML_SEQUENCE_END_EVENT:
    case YAML_MAPPING_END_EVENT:
        return end_node(c, 0);
    case YAML_NO_EVENT:
    case YAML_STREAM_START_EVENT:
    case YAML_STREAM_END_EVENT:
    case YAML_DOCUMENT_START_EVENT:
    case YAML_DOCUMENT_END_EVENT:
        break;
    }
    return 0;
}

int yaml_compose(struct yaml_tree *t, yaml_parser_t *parser, bool plain) {
    struct composer c = {.tree = t, .plain = plain};
    bool end = false;
    int r = 0;

    arena_init(&c.arena, EXPANDED_BYTES_MAX);
    while (r == 0 && !end) {
        yaml_event_t e;

        if (!yaml_parser_parse(parser, &e)) {
            r = YAML_COMPOSE_SYNTAX;
            break;
        }
        end = e.type == YAML_STREAM_END_EVENT;
        r = take_event(&c, &e);
        yaml_event_delete(&e);
    }
    bytesmap_done(&c.anchors);
    arena_done(&c.arena);
    return r;
}
