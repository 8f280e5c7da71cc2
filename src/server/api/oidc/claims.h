/* Compares the claims of a verified login with the conditions of login rules.
 *
 * A condition has the form CLAIM=PATTERN. It holds only if the claim is present, so a missing claim
 * never grants access. Pure. Thread: any. */
#pragma once

#include "base/bytes.h"

/* JSON objects, as in lib/codec/json_walk.h. @userinfo may be empty. */
struct claims {
    struct slice id_token, userinfo;
};

/* Returns true if all @conditions hold. They are separated by newlines. */
bool claims_match(const struct claims *c, const char *conditions);
/* Returns true if the provider has left out the user's groups because there are too many. */
bool claims_omit_groups(const struct claims *c);
/* Writes the name for the audit trail. It contains "@" or ":", so it is never a token's name. */
void claims_person(const struct claims *c, bool is_ci, char *out, size_t out_bytes);
/* Writes the claim "sub", with control characters replaced. */
void claims_subject(const struct claims *c, char *out, size_t out_bytes);
/* Returns SessionRecord.subject. Unlike the name, a user cannot change it. */
uint64_t claims_subject_hash(const struct claims *c);
/* Lists the claims for an error message, as many as fit. The usual subjects of rules come first. */
void claims_describe(const struct claims *c, char *out, size_t out_bytes);
