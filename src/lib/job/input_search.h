/* Searches the input of a job, which is usually JSON but need not be valid. The time is linear in
 * the size of the input. Pure. Thread: any. */
#pragma once

#include "base/bytes.h"

#define INPUT_SEARCH_BYTES_MAX 1024 /* of @text */

/* Returns true if @input contains @text, either literally or after its escapes are decoded. A space
 * after the colon of a member is optional, because inputs are stored without it. */
bool input_search_contains(struct slice input, const char *text);
/* If @text has the form KEY=VALUE, returns true if an object in @input has the member KEY, and its
 * string, number or literal equals VALUE, or if a form has that field. Otherwise works
 * like input_search_contains(). */
bool input_search_matches(struct slice input, const char *text);
