/* An ephemeral worker lists this task, which current nodes ignore. A node that does not know such
 * workers registers an application worker, which gets no commands and is removed when it exits. */
#pragma once

#define EPHEMERAL_TASK "chronos:ephemeral"
