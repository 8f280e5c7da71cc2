#include "core/controllers/workers/run_fields.h"

#include "lib/codec/pack.h"
#include "lib/job/job_id.h"

#include <errno.h>

int run_fields_build(const struct record_job *rec, struct arena *arena, struct run_fields *ret) {
    struct run_fields run = {.run_id = (char *) (uintptr_t) protobuf_c_empty_string};
    struct wire_reader entries = wire_reader_of(rec->params);
    struct slice entry;
    size_t count = 0;

    if (rec->step.len > 0) {
        run.run_id = arena_alloc(arena, JOB_ID_BYTES_MAX);
        if (!run.run_id)
            return -ENOMEM;
        job_id_format(record_job_run(rec), run.run_id);
    }
    while (record_next_param(&entries, &entry))
        count++;
    if (count > 0 && !(run.params = arena_alloc(arena, count * sizeof(*run.params))))
        return -ENOMEM;
    entries = wire_reader_of(rec->params);
    while (run.params_count < count && record_next_param(&entries, &entry))
        run.params[run.params_count++] = pack_binary(entry);
    *ret = run;
    return 0;
}
