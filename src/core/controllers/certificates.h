/* The alarm for a certificate that ends soon and was not replaced. Who reads certificates is the
 * host (src/server/server_tls.c). Thread: the loop. */
#pragma once

#include "core/node/replica.h"

/* What is wrong, in words; "" = nothing. Copied. */
void certificates_set_alarm(struct replica *r, const char *text);
