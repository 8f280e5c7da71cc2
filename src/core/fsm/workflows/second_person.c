/* The rules of Approval.second_person (ADR-0110).
 *
 * Invariant: such a step is approved only by an authenticated caller who neither started its run,
 * or a run that it repeats, nor wrote the revision that one of those runs uses. If a starter is
 * unknown, no caller can approve. Thread: the loop. */
#include "core/fsm/workflows/approval.h"

#include "core/fsm/schedules/schedule_internal.h"
#include "core/fsm/store.h"
#include "core/fsm/workflows/workflows_shared.h"

#define UNKNOWN_STARTER 1
#define RERUNS_MAX 100 /* limits the records that one check reads */

static uint8_t lower(uint8_t c) {
    return c >= 'A' && c <= 'Z' ? (uint8_t) (c - 'A' + 'a') : c;
}

/* A user can have several names with one id. An email address can also have several ids, such as
 * after a change of the provider, and its case can vary. */
bool second_person_is_same(struct slice a, uint64_t a_id, struct slice b, uint64_t b_id) {
    bool same_name = a.len == b.len;

    for (size_t i = 0; same_name && i < a.len; i++)
        same_name = lower(a.data[i]) == lower(b.data[i]);
    return same_name || a_id == b_id;
}

uint64_t second_person_starter_id(const struct fsm *f, const struct apply *a) {
    return f->feature_level < FSM_CONTROL_LEVEL ? 0 : MAX(a->maker_id, (uint64_t) UNKNOWN_STARTER);
}

void second_person_note_author(const struct fsm *f, struct record_job *first) {
    const struct record_schedule *rec = &f->work->rec;

    if (f->feature_level < FSM_OWN_RUN_LEVEL ||
        first->schedule_revision != fsm_revision(f, rec->earlier_revisions))
        return;
    first->revised_by = rec->updated_by;
    first->reviser_id = rec->updater_id;
}

int fsm_second_person_check(struct fsm *f, uint64_t run, struct slice name, uint64_t id,
                            const char **ret) {
    *ret = id != 0 ? NULL
                   : "the step requires a second person, but authentication is off; turn it "
                     "on with `chronos auth enable`";
    for (size_t reruns = 0; !*ret && run != 0; reruns++) {
        uint8_t key[RECORD_JOB_KEY_BYTES];
        struct record_job first;
        const int r = store_read_flat(f, record_job_key(run, key), &record_shape_job, &first);

        if (r < 0)
            return r;
        /* Below level 9, a manual run has only a name, which may be an address. */
        if (r != 0 || first.starter_id == UNKNOWN_STARTER ||
            (first.starter_id == 0 && first.submitted_by.len > 0))
            *ret =
                "the step requires a second person, but the run has no authenticated starter, "
                "or was started before the upgrade; "
                "reject the step, and trigger a new run";
        else if (first.starter_id != 0 &&
                 second_person_is_same(first.submitted_by, first.starter_id, name, id))
            *ret =
                "the step requires a second person, and you started or reran this run; ask "
                "someone else to approve it";
        else if (second_person_is_same(first.revised_by, first.reviser_id, name, id))
            *ret =
                "the step requires a second person, and you wrote the revision of the workflow "
                "that this run uses or repeats; ask someone else to approve it";
        else if (first.rerun_of != 0 && reruns == RERUNS_MAX)
            *ret =
                "the step requires a second person, but the run has too many earlier reruns to "
                "check; reject the step, and trigger a new run";
        else
            run = first.rerun_of;
    }
    return 0;
}
