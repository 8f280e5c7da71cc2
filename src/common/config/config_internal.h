/* Shared by the parts of the configuration: table, file reader, checks. */
#pragma once

#include "base/units.h"
#include "common/config/config.h"

/* The first so many of config_options are settings that a file may hold. */
extern const size_t config_settings_count;

/* Index into config_options of the setting called @name, or config_settings_count. */
size_t config_find(const char *name);

/* Sets *reterr to the origin of @setting, such as "chronos.yaml:12: node.id" or "--node.id",
 * followed by @why. Returns 1. */
int config_reject(const struct config *c, const char *setting, struct errtext *reterr,
                  const char *why);
/* Returns true if @s is neither NULL nor empty. */
bool config_has_text(const char *s);
/* Replaces an empty string with NULL, because an empty value leaves a setting unset. */
void config_drop_empty(const char **text);
/* These are parts of config_finish(), and have its results. */
int config_finish_network(struct config *c, struct errtext *reterr) _must_check_;
int config_check_outbound(struct config *c, struct errtext *reterr) _must_check_;
