/* The decoding and the set of days that both formats share. See calendar_file.h. */
#include "cli/specfile/calendar_file.h"

#include "base/utf8.h"
#include "cli/must.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

void calendar_file_init(struct calendar_file *c, int32_t until_day) {
    *c = (struct calendar_file){.until_day = until_day};
    c->labels = must_have(calloc(CALENDAR_DAY_MAX + 1, sizeof(*c->labels)));
    buf_init(&c->notes, CALENDAR_FILE_BYTES_MAX);
    arena_init(&c->arena, CALENDAR_FILE_BYTES_MAX);
    arena_init(&c->versions_arena, SIZE_MAX); /* it grows in proportion to the files */
}

void calendar_file_done(struct calendar_file *c) {
    bytesmap_done(&c->versions);
    free(c->labels);
    buf_done(&c->notes);
    arena_done(&c->arena);
    arena_done(&c->versions_arena);
}

/* Writes @code, which is below U+10000, as UTF-8. Returns the end. */
static char *put_character(char *out, uint32_t code) {
    if (code >= 0x800)
        *out++ = (char) (0xe0 | code >> 12);
    if (code >= 0x80)
        *out++ = (char) (code >= 0x800 ? 0x80 | (code >> 6 & 0x3f) : 0xc0 | code >> 6);
    *out++ = (char) (code >= 0x80 ? 0x80 | (code & 0x3f) : code);
    return out;
}

/* Returns a short, printable copy of @text with single spaces. Bytes that are not UTF-8 are read as
 * Latin-1, in which spreadsheets often save. */
static const char *label_of(struct calendar_file *c, const char *text) {
    const uint8_t *p = (const uint8_t *) text;
    char out[CALENDAR_LABEL_BYTES_MAX + 8], *end = out;
    size_t len;

    for (size_t n; *p && end - out <= CALENDAR_LABEL_BYTES_MAX; p += MAX(n, 1UL)) {
        uint32_t code = *p;

        n = utf8_decode(p, strnlen((const char *) p, 4), &code);
        if (code == ' ' || code == 0xa0 || utf8_is_control(code))
            end = end == out || end[-1] == ' ' ? end : put_character(end, ' ');
        else
            end = n > 0 ? (char *) memcpy(end, p, n) + n : put_character(end, code);
    }
    len = utf8_cut(slice_of(out, (size_t) (end - out)), CALENDAR_LABEL_BYTES_MAX);
    out[len - (len > 0 && out[len - 1] == ' ')] = '\0';
    return must_have(arena_strdup(&c->arena, out));
}

int calendar_file_add(struct calendar_file *c, int64_t first, int64_t last, const char *label,
                      struct errtext *reterr) {
    const char *copy = NULL;

    for (int64_t day = MAX(first, (int64_t) 0); day <= MIN(last, (int64_t) CALENDAR_DAY_MAX);
         day++) {
        c->has_days = true;
        if (c->labels[day])
            continue;
        if (c->days_count == CALENDAR_DAYS_MAX)
            return CALENDAR_FAIL(reterr,
                                 "a calendar can have at most 10,000 dates; use fewer years, or "
                                 "name weekdays instead of listing them");
        copy = copy ? copy : label_of(c, label);
        c->labels[day] = copy;
        c->days_count++;
    }
    return 0;
}

/* Returns @content without a byte order mark, with "\n" as its only line break, and converted if it
 * is UTF-16. Returns NULL if it contains a NUL. The caller frees the result. */
static char *decode(struct slice content) {
    const bool wide = utf8_is_utf16(content), little = wide && content.data[0] == 0xff;
    char *text = must_have(calloc(2 * content.len + 1, 1)), *end = text;
    uint32_t previous = 0;

    content = wide ? slice_of(content.data + 2, content.len - 2) : utf8_without_bom(content);
    for (size_t i = 0; i + wide < content.len; i += 1U + wide) {
        uint32_t code = wide ? (uint32_t) content.data[i + little] << 8 | content.data[i + !little]
                             : content.data[i];

        if (code == 0) {
            free(text);
            return NULL;
        }
        if (code == '\r' || code == '\n')
            end = code == '\n' && previous == '\r' ? end : put_character(end, '\n');
        else if (wide) /* a character above U+FFFF becomes spaces */
            end = put_character(end, code >= 0xd800 && code <= 0xdfff ? ' ' : code);
        else
            *end++ = (char) code;
        previous = code;
    }
    return text;
}

int calendar_file_read(struct calendar_file *c, struct slice content, struct errtext *reterr) {
    _cleanup_(freep) char *text = decode(content);
    struct errtext why = {""};
    size_t line = 0;
    int r;

    buf_clear(&c->notes);
    c->has_days = c->is_cancellation = false;
    if (!text)
        return CALENDAR_FAIL(reterr, "is not a text file; save it as CSV or .ics, in UTF-8");
    r = strncasecmp(text + strspn(text, " \t\n"), "BEGIN:V", 7) == 0
            ? calendar_ics_read(c, text, &line, &why)
            : calendar_text_read(c, text, &line, &why);
    return r == 0 ? 0 : CALENDAR_FAIL(reterr, "line %zu: %.480s", line, why.s);
}
