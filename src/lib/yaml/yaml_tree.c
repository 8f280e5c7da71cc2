#include "lib/yaml/yaml_tree.h"

#include "base/words.h"
#include "lib/codec/json_valid.h"

#include "lib/yaml/yaml_compose.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

static int refuse_line(const struct yaml_tree *t, size_t line, const char *what, const char *why) {
    return errtext_fail(t->reterr, 1, "%.128s:%zu: %.128s: %.300s%s", t->name, line + 1, what, why,
                        t->has_hard_space ? " (the file has a no-break space after a colon)" : "");
}

/* Returns the zero-based line at which libyaml stopped, and stores its start in *ret_text. For
 * encoding errors, libyaml reports only a byte offset. */
static size_t find_line(const struct yaml_tree *t, const yaml_parser_t *p, const char **ret_text) {
    size_t stop = p->error == YAML_READER_ERROR ? MIN(p->problem_offset, t->len) : t->len;
    size_t wanted = p->error == YAML_READER_ERROR ? SIZE_MAX : p->problem_mark.line, line = 0;
    const char *at = t->text;

    while (line < wanted) {
        const char *end = memchr(at, '\n', (size_t) (t->text + stop - at));

        if (!end)
            break;
        at = end + 1;
        line++;
    }
    *ret_text = at;
    return line;
}

static size_t line_bytes(const struct yaml_tree *t, const char *line) {
    size_t left = (size_t) (t->text + t->len - line);
    const char *end = memchr(line, '\n', left);

    return end ? (size_t) (end - line) : left;
}

/* Returns true if a value in @line starts with the YAML indicator @c. */
static bool has_value(const char *line, size_t len, char c) {
    for (size_t i = 2; i < len; i++)
        if (line[i] == c && line[i - 1] == ' ' && strchr(":-[,{", line[i - 2]))
            return true;
    return false;
}

/* Returns a helpful message for a common mistake, or else libyaml's own message. */
static const char *explain(const yaml_parser_t *p, const char *line, size_t len) {
    size_t spaces = 0;

    while (spaces < len && line[spaces] == ' ')
        spaces++;
    if (p->error == YAML_READER_ERROR && strstr(p->problem, "UTF-8"))
        return "the file is not UTF-8; convert it, for example with iconv -f latin1 -t utf-8 FILE";
    if (p->error == YAML_READER_ERROR && memchr(line, '\0', len))
        return "the file contains a NUL byte; if it is UTF-16, convert it to UTF-8";
    if (spaces < len && line[spaces] == '\t')
        return "indent with spaces, not with tabs";
    if (len >= 3 && memcmp(line, "```", 3) == 0)
        return "this line is a Markdown code fence; remove it";
    if (has_value(line, len, '@'))
        return "a value that starts with @ needs quotes, as in \"@daily\"";
    if (has_value(line, len, '*'))
        return "a value that starts with * needs quotes, as in \"*/5 * * * *\"";
    if (p->problem && strstr(p->problem, "Unicode character escape"))
        return "write the character itself instead of a surrogate pair such as \\ud83d\\ude80";
    return p->problem ? p->problem : "cannot be read";
}

static int refuse_syntax(const struct yaml_tree *t, const yaml_parser_t *p) {
    const char *text;
    size_t line;

    if (p->error == YAML_MEMORY_ERROR)
        return -ENOMEM;
    line = find_line(t, p, &text);
    return refuse_line(t, line, "not YAML", explain(p, text, line_bytes(t, text)));
}

/* Returns the code of the escape at @p, such as \ud83d, or 0. The text must be valid JSON. */
static unsigned long escaped_code(const char *p) {
    char digits[5] = "";

    if (p[0] != '\\' || p[1] != 'u')
        return 0;
    memcpy(digits, p + 2, 4);
    return strtoul(digits, NULL, 16);
}

/* If the text is JSON, rewrites its surrogate pairs as single \U escapes, which YAML requires.
 * Other input is left alone, because a backslash there need not start an escape. The caller frees
 * *ret_copy, the tree's new text. Returns 0 or -ENOMEM. */
static int join_halves(struct yaml_tree *t, char **ret_copy) {
    const size_t half = strlen("\\ud83d");
    size_t at = t->len >= 3 && memcmp(t->text, "\xef\xbb\xbf", 3) == 0 ? 3 : 0, used = 0;
    char *copy;

    if (t->len == 0 || !memmem(t->text, t->len, "\\u", 2) ||
        !json_is_valid(slice_of(t->text + at, t->len - at), NULL))
        return 0;
    copy = malloc(t->len);
    if (!copy)
        return -ENOMEM;
    while (at < t->len) {
        unsigned long high = escaped_code(t->text + at);
        unsigned long low = (high & 0xfc00) == 0xd800 ? escaped_code(t->text + at + half) : 0;

        if ((low & 0xfc00) == 0xdc00) {
            used += (size_t) snprintf(copy + used, t->len - used, "\\U%08lx",
                                      0x10000 + ((high & 0x3ff) << 10) + (low & 0x3ff));
            at += 2 * half;
            continue;
        }
        if (t->text[at] == '\\')
            copy[used++] = t->text[at++];
        copy[used++] = t->text[at++];
    }
    t->text = *ret_copy = copy;
    t->len = used;
    return 0;
}

int yaml_tree_load(struct yaml_tree *t, const char *name, const char *text, size_t len, bool plain,
                   struct errtext *reterr) {
    _cleanup_(freep) char *copy = NULL;
    yaml_parser_t parser;
    int r = -ENOMEM;

    *t = (struct yaml_tree){.name = name, .text = text, .len = len, .reterr = reterr};
    t->has_hard_space = len > 0 && memmem(text, len, ":\xc2\xa0", 3);
    if (join_halves(t, &copy) < 0 || !yaml_parser_initialize(&parser))
        return -ENOMEM;
    yaml_parser_set_input_string(&parser, (const unsigned char *) t->text, t->len);
    if (yaml_document_initialize(&t->document, NULL, NULL, NULL, 1, 1))
        r = yaml_compose(t, &parser, plain);
    if (r == YAML_COMPOSE_SYNTAX)
        r = refuse_syntax(t, &parser);
    if (r != 0)
        yaml_tree_done(t);
    yaml_parser_delete(&parser);
    return r;
}

void yaml_tree_done(struct yaml_tree *t) {
    yaml_document_delete(&t->document);
}

yaml_node_t *yaml_tree_node(const struct yaml_tree *t, int id) {
    return yaml_document_get_node((yaml_document_t *) (uintptr_t) &t->document, id);
}

uint32_t yaml_tree_line(const yaml_node_t *n) {
    return (uint32_t) n->start_mark.line + 1;
}

const char *yaml_tree_text(const yaml_node_t *n) {
    const char *s = (const char *) n->data.scalar.value;

    return n->type == YAML_SCALAR_NODE && strlen(s) == n->data.scalar.length ? s : NULL;
}

bool yaml_tree_is_null(const yaml_node_t *n) {
    const char *text = yaml_tree_text(n);

    return text && n->data.scalar.style == YAML_PLAIN_SCALAR_STYLE &&
           words_have("~ null Null NULL", ' ', text, strlen(text));
}

bool yaml_tree_is_repeated(const struct yaml_tree *t, const yaml_node_t *mapping,
                           const yaml_node_pair_t *p, const char *key) {
    for (const yaml_node_pair_t *q = mapping->data.mapping.pairs.start; q < p; q++) {
        const char *other = yaml_tree_text(yaml_tree_node(t, q->key));

        if (other && strcmp(other, key) == 0)
            return true;
    }
    return false;
}

int yaml_tree_refuse(const struct yaml_tree *t, const yaml_node_t *at, const char *what,
                     const char *why) {
    return refuse_line(t, at->start_mark.line, what, why);
}
