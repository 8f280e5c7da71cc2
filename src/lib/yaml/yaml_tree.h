/* Loads a YAML or JSON file as a tree with line numbers. The configuration and schedule readers
 * share it.
 *
 * Merge keys (<<) are resolved. The caller validates keys and values. Thread: any. */
#pragma once

#include "base/err.h"

#include <yaml.h>

struct yaml_tree {
    const char *name; /* the file name, for messages */
    const char *text; /* valid only during yaml_tree_load() */
    size_t len;
    bool has_hard_space; /* a no-break space follows a colon, as in text from web pages */
    yaml_document_t document;
    struct errtext *reterr;
};

/* Loads the single document in @text. If @plain, rejects anchors, aliases and tags. Returns 0, 1
 * with the line and reason in *reterr, or -ENOMEM. On success, free the tree with
 * yaml_tree_done(). */
int yaml_tree_load(struct yaml_tree *t, const char *name, const char *text, size_t len, bool plain,
                   struct errtext *reterr) _must_check_;
void yaml_tree_done(struct yaml_tree *t);

yaml_node_t *yaml_tree_node(const struct yaml_tree *t, int id);
uint32_t yaml_tree_line(const yaml_node_t *n);
/* Returns the text of a scalar, or NULL if @n is not a scalar or contains a NUL byte. */
const char *yaml_tree_text(const yaml_node_t *n);
/* Returns true if @n is an unquoted ~ or null. */
bool yaml_tree_is_null(const yaml_node_t *n);
/* Returns true if a pair of @mapping before @p also has the key @key. */
bool yaml_tree_is_repeated(const struct yaml_tree *t, const yaml_node_t *mapping,
                           const yaml_node_pair_t *p, const char *key);
/* Writes "FILE:LINE: @what: @why" to the tree's *reterr. Returns 1. */
int yaml_tree_refuse(const struct yaml_tree *t, const yaml_node_t *at, const char *what,
                     const char *why);
