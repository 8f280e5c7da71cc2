/* Finds the rules that depend on a notifier. Thread: the loop. */
#pragma once

#include "base/err.h"
#include "core/fsm/fsm.h"

struct fsm_notifier;

/* Returns 1 if deleting @n would send the notifications of a rule that names it to notifiers that
 * the rule does not name. *ret_rule then describes one such rule. Otherwise returns 0 or a negative
 * error. */
int notifier_uses_find(struct fsm *f, const struct fsm_notifier *n,
                       struct errtext *ret_rule) _must_check_;
