/* Holds the alarm for a certificate that expires soon and has not been replaced.
 * src/server/server_tls.c checks the certificates and sets the alarm. Thread: the loop. */
#pragma once

#include "core/node/replica.h"

/* Sets the alarm to a copy of @text. An empty string clears it. */
void certificates_set_alarm(struct replica *r, const char *text);
