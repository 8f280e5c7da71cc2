/* The webhook-id of an HTTP job (ADR-0085). Thread: the loop. */
#pragma once

#include "core/fsm/record.h"
#include "core/node/replica.h"
#include "lib/job/job_id.h"

/* Writes the webhook-id of the job @seq, whose record @rec has unique_id set. */
void webhook_id_format(struct replica *r, uint64_t seq, const struct record_job *rec,
                       char ret[JOB_WEBHOOK_ID_BYTES_MAX]);
