/* What the comments of the schemas say, by the full names of messages, fields, enums and methods.
 *
 * What it is: read from an encoded google.protobuf.FileDescriptorSet with its source information.
 * Pure. Thread: any. */
#pragma once

#include "base/bytes.h"

#include <jansson.h>

/* {"chronos.v1.Job.id": "short, unique in the cluster; sorts by creation", ...}, owned by the
 * caller. NULL: there is no memory, or @set is none. */
json_t *comments_read(struct slice set);
