#include "server/api/jobs/log_mask.h"

#include "core/controllers/secrets/job_mask.h"

/* In a long line, the @ of a URL must follow its password within this many bytes. */
#define HELD_BYTES_MAX 1024UL
/* The name of a password must precede its end within this many bytes. */
#define CONTEXT_BYTES_MAX 8192UL
#define BUFFER_BYTES_MAX ((size_t) 16 * 1024 * 1024)

uint64_t log_mask_start(struct log_mask *m, uint64_t offset) {
    *m = (struct log_mask){
        .wanted = offset, .line.max = BUFFER_BYTES_MAX, .masked.max = BUFFER_BYTES_MAX};
    return offset - MIN(offset, CONTEXT_BYTES_MAX);
}

void log_mask_done(struct log_mask *m) {
    text_mask_done(&m->mask);
    buf_done(&m->line);
    buf_done(&m->masked);
}

static void withhold(struct log_mask *m, struct slice *data, uint64_t *offset) {
    *data = slice_of_text(m->wanted == 0 && data->len > 0 ? JOB_MASK_WITHHELD : "");
    *offset = m->wanted;
    m->wanted += data->len;
}

int log_mask_next(struct log_mask *m, struct slice *data, uint64_t *offset, bool is_last) {
    size_t complete, start, end, dropped;
    int r;

    if (m->mask.withholds) {
        withhold(m, data, offset);
        return 0;
    }
    if (*offset != m->offset + m->line.len) { /* the rest of the held line is unavailable */
        buf_clear(&m->line);
        m->offset = *offset;
    }
    m->wanted = MAX(m->wanted, m->offset);
    r = data->len > 0 ? buf_append(&m->line, data->data, data->len) : 0;
    if (r == 0)
        r = buf_reserve(&m->masked, m->line.len + 1);
    if (r != 0)
        return r;
    (void) text_mask_apply(&m->mask, slice_of(m->line.data, m->line.len), m->masked.data);
    complete = m->line.len;
    while (complete > 0 && m->line.data[complete - 1] != '\n' && m->line.data[complete - 1] != '\r')
        complete--;
    end = is_last ? m->line.len : MAX(complete, m->line.len - MIN(m->line.len, HELD_BYTES_MAX));
    start = MIN(m->wanted - m->offset, (uint64_t) end);
    *data = slice_of(m->masked.data + start, end - start);
    *offset = m->wanted;
    m->wanted += data->len;
    dropped = MAX(complete, end - MIN(end, CONTEXT_BYTES_MAX));
    if (dropped > 0)
        buf_consume(&m->line, dropped);
    m->offset += dropped;
    return 0;
}
