/* The edition that `chronos setup` gives a machine. Each function returns 0, or the exit code after
 * printing the reason. Thread: the caller's. */
#pragma once

#include "cli/host/setup_files.h"

/* Sets v->edition, v->declares_edition and v->is_idempotent. --edition overrides @inherited, which
 * is the edition of the join token, or 0. */
int setup_edition_choose(struct setup_values *v, uint32_t inherited) _must_check_;
/* Checks that --edition agrees with a chronos.yaml that the command keeps. */
int setup_edition_check_kept(const struct setup_values *v) _must_check_;
/* Prints the edition of chronos.yaml, which the command has written or kept. @is_new_cluster is
 * true if no upgrade can be held. */
void setup_edition_print(const struct setup_values *v, bool is_new_cluster);
/* Adds the edition to a chronos.yaml that the command keeps, if that declares none. */
int setup_edition_add_to_kept(const struct setup_values *v) _must_check_;
