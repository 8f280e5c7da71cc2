/* The description of the HTTP API, OpenAPI 3.1: made of the table of routes, the table of methods
 * and the schemas with their comments. So it says what the node does. Pure. Thread: any. */
#pragma once

#include <jansson.h>

/* Owned by the caller; NULL without memory. */
json_t *openapi_new(void);
