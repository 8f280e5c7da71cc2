/* Builds the tree of lib/yaml/yaml_tree.h from libyaml's events.
 *
 * libyaml's own composer has no limits, does not support merge keys, and searches anchors linearly.
 * Invariant: an alias refers only to a finished node, so the tree has no cycles. Thread: any. */
#pragma once

#include "lib/yaml/yaml_tree.h"

#define YAML_COMPOSE_SYNTAX 2

/* Fills the empty document of @t. If @plain, rejects anchors, aliases and tags. Returns 0, 1 with
 * the reason in the tree's *reterr, YAML_COMPOSE_SYNTAX with the reason in @parser, or -ENOMEM. */
int yaml_compose(struct yaml_tree *t, yaml_parser_t *parser, bool plain) _must_check_;
