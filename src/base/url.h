/* Whether a text is the address of a web server that Chronos may be told to call.
 *
 * Only what can be seen in the text is checked; which host it leads to is known when a connection
 * is made (net/outbound/sender_guard.h). Pure. */
#pragma once

#include "base/err.h"

#define URL_BYTES_MAX 2048

/* 0; 1 = *reterr says what is wrong with it and what would be right. */
int url_check(const char *url, struct errtext *reterr) _must_check_;
/* Its scheme, host and port without the path, which may hold a secret. Returns @out. */
const char *url_site(const char *url, char *out, size_t out_bytes);
/* One address of a mail: a@b, without a name, a space or a second address. 0 or 1 as above. */
int url_check_mail(const char *address, struct errtext *reterr) _must_check_;
