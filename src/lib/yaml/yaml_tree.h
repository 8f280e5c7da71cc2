/* A YAML file as a tree whose nodes know their lines: what the readers of the configuration and of
 * schedules have in common.
 *
 * Merge keys (<<) are resolved, and JSON is read as well. What it is not: a judge of keys and
 * values. Thread: any. */
#pragma once

#include "base/err.h"

#include <yaml.h>

struct yaml_tree {
    const char *name; /* of the file, for messages */
    const char *text; /* until yaml_tree_load has returned */
    size_t len;
    bool has_hard_space; /* web pages bring it, nobody sees it, and it ends no key */
    yaml_document_t document;
    struct errtext *reterr;
};

/* Read the one document of @text. @plain: anchors, aliases and tags
 * are refused. 0, then release with yaml_tree_done; 1 = refused, *reterr says line and reason;
 * -ENOMEM. */
int yaml_tree_load(struct yaml_tree *t, const char *name, const char *text, size_t len, bool plain,
                   struct errtext *reterr) _must_check_;
void yaml_tree_done(struct yaml_tree *t);

yaml_node_t *yaml_tree_node(const struct yaml_tree *t, int id);
uint32_t yaml_tree_line(const yaml_node_t *n);
/* The text of a scalar; NULL when it is none, or holds a NUL byte. */
const char *yaml_tree_text(const yaml_node_t *n);
/* Whether it is YAML's word for nothing, without quotes. */
bool yaml_tree_is_null(const yaml_node_t *n);
/* Whether an earlier pair of @mapping has the key @key of @p. */
bool yaml_tree_is_repeated(const struct yaml_tree *t, const yaml_node_t *mapping,
                           const yaml_node_pair_t *p, const char *key);
/* "FILE:LINE: @what: @why" into the tree's *reterr. Returns 1. */
int yaml_tree_refuse(const struct yaml_tree *t, const yaml_node_t *at, const char *what,
                     const char *why);
