/* Explains an open approval step. See explain.h. */
#include "server/api/jobs/explain.h"

#include "core/fsm/workflows/approval.h"

static void suggest(struct explanation *x, const char *purpose, Chronos__V1__ActionKind kind,
                    const Chronos__Internal__V1__JobRecord *rec) {
    const char *run = explain_id(x, rec->run_first);
    Chronos__V1__SuggestedAction *action = diagnosis_action(
        &x->call->api->scratch, kind, purpose, explain_text(x, "%s %s", run, rec->step), 0);

    if (action)
        action->target->id = (char *) (uintptr_t) run; /* packing only reads it */
    explain_add_action(x, action);
}

void explain_approval(struct explanation *x, const Chronos__Internal__V1__JobRecord *rec) {
    const struct slice prompt =
        fsm_approval_prompt(&(struct record_job){.spec = slice_of(rec->spec.data, rec->spec.len)});

    explain_state(x, SITUATION(AWAITING_APPROVAL), "is waiting for approval until %s",
                  explain_time(x, rec->end_by_ms + fsm_clock_steps_ms(explain_fsm(x))));
    if (x->headline_only)
        return;
    if (prompt.len > 0)
        explain_detail(x, "Its prompt is \"%.*s\"", (int) prompt.len, prompt.data);
    explain_detail(x, "It opened at %s, and a decision requires the right \"approve\" for queue %s",
                   explain_time(x, rec->started_at_ms), rec->queue);
    suggest(x, "To approve it", ACTION(APPROVE_STEP), rec);
    suggest(x, "To reject it", ACTION(REJECT_STEP), rec);
}
