/* Masks passwords in the displayed copy of a job's output (ADR-0144).
 *
 * Each masked byte becomes "*", so offsets and sizes stay valid. Any 8 consecutive bytes of a known
 * password are masked, so it does not matter where the text was cut or wrapped. A password of 4 to
 * 7 bytes is masked as a whole. So is each value that credentials_find() recognizes in the text.
 * The time is linear. Pure. Thread: any. */
#pragma once

#include "base/map.h"

#include "chronos/v1/job.pb-c.h"

/* A zeroed struct knows no passwords. */
struct text_mask {
    struct u64map parts;
    unsigned lengths; /* bit N is set if a part has N bytes */
    /* A value cannot be masked, so the text must not be shown at all. It is also set if the
     * passwords are too large or memory is exhausted. */
    bool withholds;
};

void text_mask_done(struct text_mask *m);
/* Adds the passwords in the value of a variable or a header. */
void text_mask_add_setting(struct text_mask *m, struct slice name, struct slice value);
/* Adds the passwords in the value of a label or a declared parameter. */
void text_mask_add_label(struct text_mask *m, struct slice name, struct slice value);
/* Adds the passwords in a shell line, or in the arguments of a command. */
void text_mask_add_command(struct text_mask *m, char *const *words, size_t count);
/* Adds the passwords in the variables, labels, command, HTTP request and input of @job. */
void text_mask_add_job(struct text_mask *m, const Chronos__V1__JobSpec *job);

/* Writes the masked form of @text to the @text.len bytes at @out, which must not overlap it.
 * Returns true if anything was masked. */
bool text_mask_apply(const struct text_mask *m, struct slice text, uint8_t *out);
