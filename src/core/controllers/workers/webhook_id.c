#include "core/controllers/workers/webhook_id.h"

#include "base/codec.h"
#include "core/fsm/fsm.h"

#include <inttypes.h>
#include <stdio.h>

/* Clusters with the same name and members share an id, so the webhook-id also has the job's time of
 * creation. A job from before a restore keeps its id, because its receiver may have seen it. */
void webhook_id_format(struct replica *r, uint64_t seq, const struct record_job *rec,
                       char ret[JOB_WEBHOOK_ID_BYTES_MAX]) {
    const struct fsm *f = replica_fsm(r);
    const bool is_kept = rec->webhook_seq > 0;
    const uint64_t cluster =
        (is_kept ? rec->webhook_index : rec->created_index) <= fsm_begun_index(f)
            ? fsm_earlier_cluster(f)
            : get_be64(replica_cluster_id(r));
    char id[JOB_ID_BYTES_MAX];

    job_id_format(is_kept ? rec->webhook_seq : seq, id);
    (void) snprintf(ret, JOB_WEBHOOK_ID_BYTES_MAX,
                    JOB_WEBHOOK_ID_PREFIX "%s_%" PRId64 "_%016" PRIx64, id,
                    is_kept ? rec->webhook_ms : rec->created_at_ms, cluster);
}
