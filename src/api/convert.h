/* Records of the state machine -> messages of chronos.v1.
 *
 * The specification inside a record is never decoded: proto/chronos/internal/v1/raw.proto has twins
 * of the public messages whose specification is bytes.
 * Thread: the loop's. */
#pragma once

#include "fsm/fsm.h"
#include "fsm/job_id.h"
#include "os/rpc_server.h"

#include "chronos/internal/v1/raw.pb-c.h"
#include "chronos/v1/job.pb-c.h"

struct api_call;

/* The ids of a job and of those that it points to. */
struct convert_ids {
    char id[JOB_ID_BYTES_MAX];
    char retry_of[JOB_ID_BYTES_MAX];
    char retried_as[JOB_ID_BYTES_MAX];
};

/* What a record does not hold. */
struct convert_facts {
    int64_t silent_since_ms; /* of its worker */
    int64_t clock_steps_ms;  /* fsm_clock_steps_ms() */
};
struct convert_facts convert_facts_of(const struct fsm *f, uint64_t seq);

/* A view of @rec, borrowing its strings and @ids; both must outlive it. */
void convert_job(uint64_t seq, const Chronos__Internal__V1__JobRecord *rec,
                 struct convert_facts facts, struct convert_ids *ids,
                 Chronos__Internal__V1__RawJob *ret);

/* An encoded GetJobResponse (CancelJobResponse is the same); NULL when memory is out. */
struct bytes *convert_job_response(uint64_t seq, const Chronos__Internal__V1__JobRecord *rec,
                                   struct convert_facts facts, uint64_t index) _must_check_;

/* A chronos.v1.JobEvent, encoded. Every watch gets three for each job, and protobuf-c is slow at
 * small messages. The result points into @out. */
#define CONVERT_EVENT_BYTES_MAX 384
struct slice convert_event(uint64_t index, int64_t at_ms, const struct fsm_event *event,
                           uint8_t out[CONVERT_EVENT_BYTES_MAX]);

/* "PENDING", ...; never NULL. */
const char *convert_state_name(Chronos__V1__JobState state);
bool convert_is_terminal(Chronos__V1__JobState state);

/* Whether job @seq, which cannot be read, was there once. Then @ret says how long jobs stay: by
 * which rule it went is not kept. */
bool convert_removed(const struct fsm *f, uint64_t seq, struct errtext *ret);
/* Fail @call with what fsm_read_job returned: NOT_FOUND for FSM_READ_NOT_FOUND, else as
 * api_fail_read() says. */
void convert_fail_read(struct api_call *call, uint64_t seq, int r);
