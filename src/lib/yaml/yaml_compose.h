/* Makes the tree of lib/yaml/yaml_tree.h from libyaml's events.
 *
 * libyaml's own composer has no limits, merges no keys, and searches its anchors one by one.
 * Invariant: an alias names a node that has ended, so the tree has no circle. Thread: any. */
#pragma once

#include "lib/yaml/yaml_tree.h"

#define YAML_COMPOSE_SYNTAX 2

/* Fill the empty document of @t. @plain: anchors, aliases and tags are refused.
 * 0; 1 = refused, the tree's *reterr says why; YAML_COMPOSE_SYNTAX = @parser says why; -ENOMEM. */
int yaml_compose(struct yaml_tree *t, yaml_parser_t *parser, bool plain) _must_check_;
