/* The validity periods of loaded certificates and of their chains. Thread: any. */
#pragma once

#include "base/time.h"

struct x509_st;

#define VALIDITY_TEXT_BYTES 48

/* All bytes are zero if there is no certificate. */
struct validity {
    struct wall begins, ends;
    char name[65];        /* the common name in printable ASCII, or else the serial number */
    bool is_intermediate; /* it is a CA's, and is sent after the machine's own certificate */
};

struct validity validity_of(const struct x509_st *x);
/* Replaces *io with @other if that expires earlier, or if *io is empty. */
void validity_keep_first(struct validity *io, struct validity other);
/* Returns @out, which receives "expires at TIME" or "expired at TIME". */
const char *validity_describe(const struct validity *v, struct wall now,
                              char out[VALIDITY_TEXT_BYTES]);
