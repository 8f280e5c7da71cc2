/* Holds the alarm for a certificate that expires soon and has not been replaced.
 * src/server/server_tls.c checks the certificates and sets the alarm. Thread: the loop. */
#pragma once

#include "core/node/replica.h"
#include "lib/diagnosis/alarm.h"

/* Returns this node's alarm, which the caller sets or clears. */
struct alarm *certificates_alarm(struct replica *r);
