/* Lets a request name a job by an alias: the webhook-id of an HTTP job, or the local id of a run
 * that its host has started. The alias is replaced by the job's id before the scope check, so the
 * rest of the API sees only ids. Likewise, the id of a run in JobSpec.after is moved to after_run.
 * Thread: the loop. */
#pragma once

#include "server/api/access/access.h"
#include "server/api/api_call.h"

/* Replaces the aliases in @request and in call->request. Returns ACCESS_YES, ACCESS_ASK if the
 * local state may be stale, ACCESS_AWAIT, or ACCESS_NO if the call has failed. A value that names
 * no job of this cluster fails the call, except in a JobSpec, where validation rejects only that
 * job. */
enum access_verdict job_aliases_resolve(struct api_call *call, ProtobufCMessage *request);
