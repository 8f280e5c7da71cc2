#include "server/api/metrics/metrics_text.h"

#include "base/utf8.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define SECONDS_TEXT_BYTES 48

static void put(struct metrics_text *t, const void *data, size_t len) {
    if (t->error == 0)
        t->error = buf_append(t->out, data, len);
}

static void put_str(struct metrics_text *t, const char *s) {
    put(t, s, strlen(s));
}

/* Writes an escaped label value. Invalid UTF-8 becomes "?", because Prometheus would reject the
 * whole page. */
static void put_escaped(struct metrics_text *t, const char *s) {
    while (*s) {
        size_t n = utf8_decode((const uint8_t *) s, strnlen(s, 4), NULL);

        if (*s == '\n')
            put_str(t, "\\n");
        else if (*s == '\\' || *s == '"')
            put(t, (const char[]){'\\', *s}, 2);
        else if (n == 0)
            put_str(t, "?");
        else
            put(t, s, n);
        s += MAX(n, 1U);
    }
}

void metrics_family(struct metrics_text *t, const char *name, const char *type, const char *help) {
    t->name = name;
    if (t->error == 0)
        t->error = buf_printf(t->out, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, type);
}

/* Writes one sample. @le is the upper bound of a histogram bucket, or NULL. */
static void line(struct metrics_text *t, const char *suffix, const char *const *labels,
                 const char *le, const char *value) {
    const char *before = "{";

    put_str(t, t->name);
    put_str(t, suffix);
    for (; labels && *labels; labels += 2, before = ",") {
        put_str(t, before);
        put_str(t, labels[0]);
        put_str(t, "=\"");
        put_escaped(t, labels[1]);
        put_str(t, "\"");
    }
    if (le) {
        put_str(t, before);
        put_str(t, "le=\"");
        put_str(t, le);
        put_str(t, "\"");
        before = ",";
    }
    put_str(t, before[0] == ',' ? "} " : " ");
    put_str(t, value);
    put_str(t, "\n");
}

static void count_line(struct metrics_text *t, const char *suffix, const char *const *labels,
                       const char *le, uint64_t value) {
    char text[24];

    (void) snprintf(text, sizeof(text), "%" PRIu64, value);
    line(t, suffix, labels, le, text);
}

/* Formats @value, in units of 1/@per_second s, as seconds without trailing zeros: 1500 ms becomes
 * "1.5". Returns @out. */
static const char *seconds(uint64_t value, uint32_t per_second, char out[SECONDS_TEXT_BYTES]) {
    int digits = per_second == 1000000 ? 6 : 3;
    size_t n;

    ASSERT(per_second == 1000000 || per_second == 1000);
    (void) snprintf(out, SECONDS_TEXT_BYTES, "%" PRIu64 ".%0*" PRIu64, value / per_second, digits,
                    value % per_second);
    for (n = strlen(out); out[n - 1] == '0'; n--)
        ;
    out[out[n - 1] == '.' ? n - 1 : n] = '\0';
    return out;
}

void metrics_value(struct metrics_text *t, const char *const *labels, uint64_t value) {
    count_line(t, "", labels, NULL, value);
}

void metrics_ms(struct metrics_text *t, const char *const *labels, int64_t ms) {
    char text[SECONDS_TEXT_BYTES + 1] = "-";

    (void) seconds((uint64_t) (ms < 0 ? -ms : ms), 1000, text + 1);
    line(t, "", labels, NULL, ms < 0 ? text : text + 1);
}

void metrics_us(struct metrics_text *t, const char *const *labels, uint64_t us) {
    char text[SECONDS_TEXT_BYTES];

    line(t, "", labels, NULL, seconds(us, 1000000, text));
}

void metrics_buckets(struct metrics_text *t, const char *const *labels, const struct buckets *b,
                     const struct buckets_scale *s) {
    char text[SECONDS_TEXT_BYTES];
    uint64_t sum = 0;

    for (size_t i = 0; i < s->count; i++) {
        sum += b->counts[i];
        count_line(t, "_bucket", labels, seconds(s->limits[i], s->per_second, text), sum);
    }
    sum += b->counts[s->count];
    count_line(t, "_bucket", labels, "+Inf", sum);
    line(t, "_sum", labels, NULL, seconds(b->sum, s->per_second, text));
    count_line(t, "_count", labels, NULL, sum);
}
