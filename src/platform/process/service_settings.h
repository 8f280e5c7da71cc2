/* The settings of a systemd service that Chronos can give to a process: UMask=, Nice= and Limit*=.
 * Each is one word, such as "LimitNOFILE=1024:4096". Thread: the only one. */
#pragma once

#include "base/defs.h"

/* Returns true if @word is such a setting, with a value that is understood. */
bool service_setting_is_known(const char *word);
/* Applies those of the space-separated @words that are known to this process, as far as the kernel
 * permits. Without @may_raise, it raises neither the priority nor a hard limit. */
void service_settings_apply(const char *words, bool may_raise);
