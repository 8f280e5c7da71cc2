/* Derives the value that a completed job passes on. The state machine copies it into the items of
 * a step, so the rules can change only with the feature level. Pure. */
#include "core/fsm/jobs/batch_view.h"

#include "lib/codec/json_valid.h"
#include "lib/codec/json_write.h"
#include "lib/job/http_job.h"

#include <errno.h>

#define TEXT_BYTES_MAX ((size_t) 1024 * 1024) /* a body in which every byte is escaped */

/* Derives the result from the output of the HTTP job @rec. Workers of release 0.4.0 do not report
 * an unusable response. */
static int read_response(const struct record_job *rec, struct arena *arena, struct slice *ret,
                         struct errtext *ret_why) {
    _cleanup_(buf_done) struct buf json = {.max = TEXT_BYTES_MAX};
    struct slice text;
    const enum http_body kind =
        http_job_read_body(rec->output_tail, rec->output_bytes, &text, ret_why);
    int r;

    /* A job from below FSM_HTTP_LEVEL could not opt out of results, so it keeps passing null. */
    if (kind == HTTP_BODY_UNUSABLE || kind == HTTP_BODY_EMPTY)
        return kind == HTTP_BODY_UNUSABLE && rec->unique_id ? FSM_RESULT_UNUSABLE : 0;
    r = kind == HTTP_BODY_TEXT ? json_write_string(&json, text)
                               : buf_append(&json, text.data, text.len);
    if (r < 0)
        return r;
    ret->len = json_compact(slice_of(json.data, json.len), json.data);
    ret->data = arena_memdup(arena, json.data, ret->len);
    return ret->data ? 0 : -ENOMEM;
}

int fsm_job_result(const struct record_job *rec, struct arena *arena, struct slice *ret,
                   struct errtext *ret_why) {
    struct record_job_spec spec;
    struct record_http http;

    *ret = rec->result.len > 0 ? rec->result : slice_of_text("null");
    if (rec->batch.len > 0 || record_decode(&record_shape_job_spec, rec->spec, &spec, NULL) < 0 ||
        !spec.http.data || record_decode(&record_shape_http, spec.http, &http, NULL) < 0)
        return 0;
    if (http.no_result) {
        *ret = slice_of_text("null");
        return 0;
    }
    if (rec->result_error.len == 0)
        return rec->result.len > 0 ? 0 : read_response(rec, arena, ret, ret_why);
    return errtext_fail(ret_why, FSM_RESULT_UNUSABLE, "%.*s", (int) rec->result_error.len,
                        rec->result_error.data);
}
