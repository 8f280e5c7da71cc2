/* Rejects a pause or a resume whose queue or task is misspelled (ADR-0147).
 *
 * Every name denotes a queue, and a queue can be paused before its first job. A name therefore
 * counts as misspelled only if the cluster does not know it, but knows one that differs by a single
 * typing error. Private to api/. Thread: the event loop. */
#pragma once

#include "server/api/api_call.h"

/* Checks the names of a pause or, if @is_pause is false, of a resume. @task is "" for the queue
 * itself. Returns false if the call has failed or will be restarted. */
bool queue_names_check(struct api_call *call, const char *queue, const char *task,
                       bool is_pause) _must_check_;
