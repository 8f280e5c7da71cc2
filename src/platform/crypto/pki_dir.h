/* A machine's certificates on its disk: DATA_DIR/pki.
 *
 *   ca.crt            the cluster's authority
 *   ca.key            its key; only on nodes
 *   machine.crt .key  this machine's own: the certificate with the authority's behind it
 *
 * All have mode 0600, and keys that others can read are refused. A file is replaced at once or not
 * at all. Blocking. Thread: any. */
#pragma once

#include "base/err.h"
#include "base/time.h"

#define PKI_CA_CERT "ca.crt"
#define PKI_CA_KEY "ca.key"
#define PKI_CERT "machine.crt"
#define PKI_KEY "machine.key"

enum { PKI_DIR_NONE = 1 };
/* The text of DIR/NAME, released with cert_free(). 0; PKI_DIR_NONE: there is no such file; negative
 * with *reterr. */
int pki_dir_read(const char *dir, const char *name, char **ret,
                 struct errtext *reterr) _must_check_;
/* Make @dir if need be, and replace DIR/NAME. 0, or negative with *reterr. */
int pki_dir_write(const char *dir, const char *name, const char *text,
                  struct errtext *reterr) _must_check_;
/* A new authority of a cluster called @name. Results as above. */
int pki_dir_make_authority(const char *dir, const char *name, struct wall now,
                           struct errtext *reterr) _must_check_;
/* This machine's key; made at the first call. Results as above. */
int pki_dir_key(const char *dir, char **ret, struct errtext *reterr) _must_check_;
