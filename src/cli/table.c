/* Aligned tables; declared in text.h. */
#include "cli/must.h"
#include "cli/text.h"
#include "base/utf8.h"

#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#define TABLE_CELL_BYTES_MAX 4096
#define TABLE_GAP 2
#define TABLE_FLEXIBLE_MIN 12
#define TABLE_FLEXIBLE_GOOD 16 /* spare columns go before a flexible one has less */
#define TABLE_COLUMN_MIN 4

struct table table_make(const struct table_column *columns, size_t count, const char *spare) {
    struct table t;

    table_init(&t, columns, count);
    t.spare = spare;
    return t;
}

void table_init(struct table *t, const struct table_column *columns, size_t count) {
    ASSERT(count > 0);
    ASSERT(count <= TABLE_COLUMNS_MAX);
    *t = (struct table){.columns = columns, .columns_count = count};
}

void table_done(struct table *t) {
    for (size_t i = 0; i < t->cells_count; i++)
        free(t->cells[i]);
    free(t->cells);
    free(t->colours);
    *t = (struct table){.columns = t->columns, .columns_count = t->columns_count};
}

/* Room for one more cell; the arrays double. */
static void reserve(struct table *t) {
    size_t n = t->cells_count;

    if (n > 0 && (n < 64 || (n & (n - 1)) != 0))
        return;
    n = n == 0 ? 64 : n * 2;
    t->cells = must_have(reallocarray(t->cells, n, sizeof(*t->cells)));
    t->colours = must_have(reallocarray(t->colours, n, sizeof(*t->colours)));
}

int table_add(struct table *t, const char *colour, const char *fmt, ...) {
    char raw[TABLE_CELL_BYTES_MAX];
    va_list ap;

    reserve(t);
    va_start(ap, fmt);
    (void) vsnprintf(raw, sizeof(raw), fmt, ap);
    va_end(ap);
    t->colours[t->cells_count] = colour;
    t->cells[t->cells_count++] = text_line(raw);
    return 0;
}

/* ---- printing ------------------------------------------------------------------------------ */

/* In all widths below, 0 stands for a column that is left out. */
static void measure(const struct table *t, size_t *widths) {
    for (size_t c = 0; c < t->columns_count; c++) {
        widths[c] = 0;
        for (size_t i = c; i < t->cells_count; i += t->columns_count)
            widths[c] = MAX(widths[c], text_width(t->cells[i]));
        if (widths[c] > 0 || !t->last_is_optional || c + 1 < t->columns_count)
            widths[c] = MAX(widths[c], MAX(text_width(t->columns[c].title), (size_t) 1));
        if (t->columns[c].flexible)
            widths[c] = MIN(widths[c], (size_t) TABLE_CELL_MAX);
    }
}

/* The width of a line when no flexible column has more than @flexible_max. */
static size_t total_width(const struct table *t, const size_t *widths, size_t flexible_max) {
    size_t total = 0;

    for (size_t c = 0; c < t->columns_count; c++) {
        if (widths[c] > 0)
            total +=
                TABLE_GAP + (t->columns[c].flexible ? MIN(widths[c], flexible_max) : widths[c]);
    }
    return total - TABLE_GAP;
}

static bool is_empty(const struct table *t, size_t column) {
    for (size_t i = column; i < t->cells_count; i += t->columns_count)
        if (t->cells[i][0] && strcmp(t->cells[i], "-") != 0)
            return false;
    return t->cells_count > 0;
}

/* If the table is too wide, leaves out its empty columns, and then spare ones until it fits. */
static void leave_out(const struct table *t, size_t columns, size_t *widths) {
    const bool is_too_wide = total_width(t, widths, SIZE_MAX) > columns;
    size_t at = 0;

    for (size_t c = 1; is_too_wide && c < t->columns_count; c++)
        widths[c] = is_empty(t, c) ? 0 : widths[c];
    while (t->spare && t->spare[at] &&
           total_width(t, widths, MAX(t->flexible_min, (size_t) TABLE_FLEXIBLE_GOOD)) > columns) {
        const char *title = t->spare + at + (at > 0);
        size_t len = strcspn(title, ",");

        for (size_t c = 0; c < t->columns_count; c++) {
            if (strlen(t->columns[c].title) == len && memcmp(t->columns[c].title, title, len) == 0)
                widths[c] = 0;
        }
        at = (size_t) (title - t->spare) + len;
    }
}

/* Take what is too much from the widest flexible column, or with @any from the widest of all. */
static void shrink(const struct table *t, size_t columns, bool any, size_t *widths) {
    size_t least = any ? TABLE_COLUMN_MIN : TABLE_FLEXIBLE_MIN;

    for (size_t total = total_width(t, widths, SIZE_MAX); total > columns; total--) {
        size_t widest = t->columns_count;

        for (size_t c = 0; c < t->columns_count; c++) {
            if ((any || t->columns[c].flexible) && widths[c] > least &&
                (widest == t->columns_count || widths[c] > widths[widest]))
                widest = c;
        }
        if (widest == t->columns_count)
            return;
        widths[widest]--;
    }
}

/* Bytes of the first @columns characters. */
static size_t cut(const char *s, size_t columns) {
    size_t i = 0;

    for (size_t n = 0; s[i]; i++) {
        n += !utf8_is_continuation((uint8_t) s[i]);
        if (n > columns)
            break;
    }
    return i;
}

/* Bytes of @s for a line of @columns. The line ends at a space where there is one. */
static size_t wrap(const char *s, size_t columns) {
    size_t len = cut(s, columns);
    const char *space = s[len] ? memrchr(s, ' ', len + 1) : NULL;

    return space ? (size_t) (space - s) : len;
}

/* Returns what is left for the next line. */
static const char *print_cell(const struct table_column *col, const char *s, size_t width,
                              const char *colour, bool last, FILE *out) {
    bool dots = col->flexible && text_width(s) > width;
    size_t len = dots ? cut(s, width - 3) : wrap(s, width);
    size_t pad = dots ? 0 : width - (text_width(s) - text_width(s + len));

    if (col->align == TABLE_RIGHT)
        fprintf(out, "%*s", (int) pad, "");
    if (colour)
        fprintf(out, "\x1b[%sm", colour);
    fprintf(out, "%.*s%s", (int) len, s, dots ? "..." : "");
    if (colour)
        fputs("\x1b[0m", out);
    if (col->align == TABLE_LEFT && !last)
        fprintf(out, "%*s", (int) pad, "");
    if (!last)
        fprintf(out, "%*s", TABLE_GAP, "");
    return dots ? "" : s + len + (s[len] == ' ');
}

/* Row 0 has the titles. */
static void print_row(const struct table *t, size_t row, const size_t *widths, bool colour,
                      FILE *out) {
    const char *rest[TABLE_COLUMNS_MAX], *colours[TABLE_COLUMNS_MAX];
    size_t count = t->columns_count, last = 0;
    bool more = true;

    for (size_t c = 0; c < count; c++) {
        rest[c] = row == 0 ? t->columns[c].title : t->cells[(row - 1) * count + c];
        colours[c] = row == 0 ? "1" : t->colours[(row - 1) * count + c];
        last = widths[c] > 0 ? c : last;
    }
    while (more) {
        more = false;
        for (size_t c = 0; c < count; c++) {
            if (widths[c] == 0)
                continue;
            rest[c] = print_cell(&t->columns[c], rest[c], widths[c], colour ? colours[c] : NULL,
                                 c == last, out);
            more = more || rest[c][0];
        }
        fputc('\n', out);
    }
}

void table_print_within(const struct table *t, size_t columns, FILE *out) {
    size_t widths[TABLE_COLUMNS_MAX] = {0};
    bool colour = text_colour_wanted(out);

    ASSERT(t->columns_count > 0 && t->cells_count % t->columns_count == 0);
    measure(t, widths);
    if (columns > 0) {
        leave_out(t, columns, widths);
        shrink(t, columns, /* any= */ false, widths);
        shrink(t, columns, /* any= */ true, widths);
    }
    for (size_t row = 0; row <= t->cells_count / t->columns_count; row++)
        print_row(t, row, widths, colour, out);
}

void table_print(const struct table *t, FILE *out) {
    table_print_within(t, text_terminal_columns(out), out);
}
