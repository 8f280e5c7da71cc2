/* The settings of a systemd service that Chronos can give to a process: UMask=, Nice= and Limit*=.
 * Each is one word, such as "LimitNOFILE=1024:4096". Thread: the only one. */
#pragma once

#include "platform/process/spawn.h"

/* If the first word of @word is such a setting, with a value that is understood, stores it in @io
 * and returns true. */
bool service_setting_read(const char *word, struct spawn_settings *io);
/* Returns true if @word is such a setting, and systemd ignores it because its value is invalid or
 * it is not in the section that the setting belongs to. */
bool service_setting_is_ignored(const char *word, bool is_in_section);
