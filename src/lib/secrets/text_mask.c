#include "lib/secrets/text_mask.h"

#include "lib/job/job_payload.h"
#include "lib/secrets/credentials.h"
#include "lib/secrets/shell_lexer.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#define PART_BYTES 8
#define PART_BYTES_MIN 4
#define PARTS_MAX 65536

/* ---- adding passwords ------------------------------------------------------------------------ */

/* The forms in which programs print a value. */
enum form { FORM_PLAIN, FORM_JSON, FORM_SHELL, FORM_URL, FORM_COUNT };

struct source {
    struct text_mask *mask;
    struct slice text;
};

void text_mask_done(struct text_mask *m) {
    u64map_done(&m->parts);
    *m = (struct text_mask){0};
}

/* A password has no NUL, so parts of different lengths have different keys. */
static void add_part(struct text_mask *m, uint64_t part, size_t len) {
    m->lengths |= 1U << len;
    if (!u64map_get(&m->parts, part) &&
        (m->parts.count == PARTS_MAX || u64map_put(&m->parts, part, m) < 0))
        m->withholds = true;
}

/* Writes @c as a string in @form. */
static void escape(enum form form, uint8_t c, char out[8]) {
    if (form == FORM_URL && !isalnum(c) && !is_one_of(c, "-._~"))
        (void) snprintf(out, 8, "%%%02X", c);
    else
        (void) stpcpy(stpcpy(out, form == FORM_JSON && is_one_of(c, "\"\\") ? "\\"
                                  : form == FORM_SHELL && c == '\''         ? "'\\'"
                                                                            : ""),
                      (const char[]){(char) c, '\0'});
}

static void add_password(void *arg, size_t start, size_t end) {
    const struct source *s = arg;

    for (enum form form = FORM_PLAIN; end - start >= PART_BYTES_MIN && form < FORM_COUNT; form++) {
        uint64_t part = 0;
        size_t len = 0;

        for (size_t i = start; i < end && !s->mask->withholds; i++) {
            char escaped[8];

            escape(form, s->text.data[i], escaped);
            for (const char *p = escaped; *p != '\0'; p++) {
                part = part << 8 | (uint8_t) *p;
                if (++len >= PART_BYTES)
                    add_part(s->mask, part, PART_BYTES);
            }
        }
        if (len >= PART_BYTES_MIN && len < PART_BYTES)
            add_part(s->mask, part, len);
    }
}

void text_mask_add_setting(struct text_mask *m, struct slice name, struct slice value) {
    (void) credentials_find_in_setting(name, value, add_password, &(struct source){m, value});
}

void text_mask_add_label(struct text_mask *m, struct slice name, struct slice value) {
    struct source s = {m, value};

    if (credentials_is_password_label(name, value))
        add_password(&s, 0, value.len);
    else
        (void) credentials_find(value, CREDENTIALS_ALL, PART_BYTES_MIN, add_password, &s);
}

static void add_text(struct text_mask *m, const char *text, enum credentials_forms forms) {
    struct source s = {m, slice_of_text(text)};

    (void) credentials_find(s.text, forms, PART_BYTES_MIN, add_password, &s);
}

/* The input of a Celery task is its message. That is encoded, so a task does not print it. */
static void add_input(struct text_mask *m, const char *input) {
    if (!strstr(input, "\"message_zlib\":") && !strstr(input, "\"message\":\"{\\\"body\\\""))
        add_text(m, input, CREDENTIALS_ALL);
}

void text_mask_add_command(struct text_mask *m, char *const *words, size_t count) {
    for (size_t i = 0; i < count; i++) {
        const struct passwords_word w = passwords_word_of(words, i);

        (void) passwords_find(&w, PASSWORDS_ONLY, add_password, &(struct source){m, w.text});
        add_text(m, words[i], CREDENTIALS_IN_COMMAND);
    }
}

void text_mask_add_job(struct text_mask *m, const Chronos__V1__JobSpec *job) {
    char *const *words = NULL;

    for (size_t i = 0; i < job->n_env; i++)
        text_mask_add_setting(m, slice_of_text(job->env[i]->key),
                              slice_of_text(job->env[i]->value));
    for (size_t i = 0; i < job->n_labels; i++)
        text_mask_add_label(m, slice_of_text(job->labels[i]->key),
                            slice_of_text(job->labels[i]->value));
    if (job->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK) {
        add_input(m, job->task->input);
    } else if (job->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_HTTP) {
        add_text(m, job->http->url, CREDENTIALS_ALL);
        add_text(m, job->http->body, CREDENTIALS_ALL);
        for (size_t i = 0; i < job->http->n_headers; i++)
            text_mask_add_setting(m, slice_of_text(job->http->headers[i]->key),
                                  slice_of_text(job->http->headers[i]->value));
    } else {
        const size_t count = job_payload_words(job, &words);

        text_mask_add_command(m, words, count);
    }
}

/* ---- masking --------------------------------------------------------------------------------- */

static void overwrite(void *out, size_t start, size_t end) {
    memset((uint8_t *) out + start, '*', end - start);
}

/* Masks the rest of each UTF-8 character of @text that is partly masked in @out. */
static void mask_whole_characters(struct slice text, uint8_t *out) {
    for (size_t start = 0, end; start < text.len; start = end) {
        bool is_masked = out[start] != text.data[start];

        for (end = start + 1; end < MIN(text.len, start + 4) && text.data[start] >= 0xc0 &&
                              (text.data[end] & 0xc0) == 0x80;
             end++)
            is_masked = is_masked || out[end] != text.data[end];
        if (is_masked)
            overwrite(out, start, end);
    }
}

bool text_mask_apply(const struct text_mask *m, struct slice text, uint8_t *out) {
    uint64_t window = 0;
    size_t count;

    if (text.len == 0)
        return false;
    memcpy(out, text.data, text.len);
    count = credentials_find(text, CREDENTIALS_ALL, CREDENTIALS_OUTPUT_BYTES_MIN, overwrite, out);
    for (size_t end = 1; m->lengths != 0 && end <= text.len; end++) {
        window = window << 8 | text.data[end - 1];
        for (size_t len = PART_BYTES_MIN; len <= MIN(end, (size_t) PART_BYTES); len++) {
            if (!(m->lengths >> len & 1U) ||
                !u64map_get(&m->parts, window & UINT64_MAX >> 8 * (PART_BYTES - len)))
                continue;
            overwrite(out, end - len, end);
            count++;
        }
    }
    if (count > 0)
        mask_whole_characters(text, out);
    return count > 0;
}
