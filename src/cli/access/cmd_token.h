/* The part of `chronos token` that `chronos login-rule` shares. */
#pragma once

#include "cli/text.h"

#include "chronos/v1/access_service.pb-c.h"

/* Prints the role and the scope of @token, followed by a newline. */
void cmd_token_print_grant(const Chronos__V1__Token *token);
/* Adds the cells ROLE, SCOPE and PERMISSIONS of @token to @t. */
void cmd_token_add_grant(struct table *t, const Chronos__V1__Token *token);
