/* Recognizes the login rules that are known to admit strangers.
 *
 * The API rejects such a rule, and a controller raises an alarm for a stored one. Apply does not
 * use this file, so its knowledge of providers can change in any release. Pure. Thread: any. */
#pragma once

#include "base/err.h"

/* Checks @conditions, which have the form CLAIM=PATTERN and are separated by newlines. @issuer is
 * the issuer of the rule's ID tokens, or NULL if it is not known. Returns false with the reason and
 * the remedy if a condition is malformed, or if the rule admits strangers. */
bool login_conditions_check(const char *conditions, const char *issuer, bool is_ci,
                            struct errtext *reterr) _must_check_;
