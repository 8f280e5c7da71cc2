#include "lib/schema/field_rules.h"

#include "base/words.h"
#include "lib/codec/json_valid.h"
#include "lib/codec/wire.h"

#include "chronos/generated/field_numbers.h"
#include "chronos/generated/rule_tables.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define KEY_SHOWN_BYTES 65

/* protobuf-c gives the entries of every map<string, string> the same layout. */
typedef Chronos__V1__JobSpec__EnvEntry map_entry;

/* ---- reading fields -------------------------------------------------------------------------- */

/* The values of one field. A singular field has one value if it is set, and none otherwise. */
struct values {
    const ProtobufCFieldDescriptor *field;
    void *items;
    size_t count;
};

static void *member_at(const ProtobufCMessage *m, size_t offset) {
    return (char *) (uintptr_t) m + offset;
}

/* Reads an integer, an enum or a bool. A uint64 above INT64_MAX is returned as a negative number.
 */
static int64_t number_at(const struct values *v, size_t i) {
    ProtobufCType type = v->field->type;

    if (type == PROTOBUF_C_TYPE_INT64 || type == PROTOBUF_C_TYPE_UINT64)
        return ((const int64_t *) v->items)[i];
    if (type == PROTOBUF_C_TYPE_UINT32)
        return ((const uint32_t *) v->items)[i];
    return ((const int32_t *) v->items)[i];
}

static void *pointer_at(const struct values *v, size_t i) {
    return ((void *const *) v->items)[i];
}

/* Most fields of a request are unset, so this test dominates the cost of a submit. */
static inline bool is_set(const struct field_rule *rule, const ProtobufCMessage *m) {
    const void *member = member_at(m, rule->presence_offset);

    if (rule->presence == FIELD_SET_IF_64_BITS)
        return *(const uint64_t *) member != 0;
    if (rule->presence == FIELD_SET_IF_TEXT)
        return **(const char *const *) member != '\0';
    if (rule->presence == FIELD_SET_IF_32_BITS)
        return *(const uint32_t *) member != 0;
    if (rule->presence == FIELD_SET_IF_SIZE)
        return *(const size_t *) member != 0;
    if (rule->presence == FIELD_SET_IF_POINTER)
        return *(void *const *) member != NULL;
    return *(const uint32_t *) member == m->descriptor->fields[rule->index].id;
}

static inline struct values values_of(const struct field_rule *rule, const ProtobufCMessage *m) {
    const ProtobufCFieldDescriptor *f = &m->descriptor->fields[rule->index];
    struct values v = {.field = f, .items = member_at(m, f->offset), .count = is_set(rule, m)};

    if (f->label == PROTOBUF_C_LABEL_REPEATED) {
        v.items = pointer_at(&v, 0);
        v.count = *(size_t *) member_at(m, f->quantifier_offset);
    }
    return v;
}

/* ---- checking -------------------------------------------------------------------------------- */

/* Errors are built from the inside out: each level puts its part of the path in front. */
static int fail(struct errtext *e, const char *problem) {
    return errtext_fail(e, FIELD_RULES_BAD, ": %s", problem);
}

static int prepend(struct errtext *e, const char *text) {
    struct errtext rest = *e;

    return errtext_fail(e, FIELD_RULES_BAD, "%s%s", text, rest.s);
}

/* Prepends the name of the field, with the index or key of value @i if the field is repeated. */
static int prepend_value(struct errtext *e, const struct field_rule *rule, const struct values *v,
                         size_t i) {
    char key[KEY_SHOWN_BYTES];
    struct errtext name;

    if (rule->is_map) {
        (void) words_plain(((const map_entry *) pointer_at(v, i))->key, key, sizeof(key));
        errtext_set(&name, "%s[\"%s\"]", v->field->name, key);
    } else if (v->field->label == PROTOBUF_C_LABEL_REPEATED) {
        errtext_set(&name, "%s[%zu]", v->field->name, i);
    } else {
        return prepend(e, v->field->name);
    }
    return prepend(e, name.s);
}

static bool is_allowed_char(const struct field_rule *rule, unsigned char c) {
    if (rule->chars == FIELD_CHARS_WORD)
        return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
               (rule->punctuation && strchr(rule->punctuation, c));
    return (c >= 0x20 && c != 0x7f) ||
           (rule->chars == FIELD_CHARS_MULTILINE && (c == '\n' || c == '\t'));
}

static int check_chars(const struct field_rule *rule, const char *s, struct errtext *e) {
    if (rule->chars == FIELD_CHARS_ANY)
        return 0;
    if (rule->chars == FIELD_CHARS_WORD && s[0] == '\0')
        return fail(e, "must not be empty");
    while (*s != '\0' && is_allowed_char(rule, (unsigned char) *s))
        s++;
    if (*s == '\0')
        return 0;
    if (rule->chars == FIELD_CHARS_PRINTABLE)
        return fail(e, "must not contain control characters");
    if (rule->chars == FIELD_CHARS_MULTILINE)
        return fail(e, "must not contain control characters other than line feed and tab");
    return errtext_fail(e, FIELD_RULES_BAD, ": must consist of [A-Za-z0-9%s]",
                        rule->punctuation ? rule->punctuation : "");
}

static int check_text(const struct field_rule *rule, const char *s, struct errtext *e) {
    if (rule->bytes_max > 0 && strlen(s) > rule->bytes_max)
        return fail(e, rule->expected);
    return check_chars(rule, s, e);
}

/* Checks a @json field, and gives it the form that it would have after a request over HTTP. */
static int check_json(char *s, struct errtext *e) {
    const struct slice text = slice_of_text(s);
    size_t offset = 0, len = text.len;
    const char *problem = json_check_and_compact(s, &len, &offset);

    if (problem)
        return errtext_fail(e, FIELD_RULES_BAD, ": is not valid JSON: at byte offset %zu: %s",
                            offset, problem);
    if (slice_is(slice_of(s, len), "null"))
        len = 0;
    if (len < text.len)
        s[len] = '\0';
    return 0;
}

static int check_entry(const struct field_rule *rule, map_entry *entry, struct errtext *e) {
    entry->base.n_unknown_fields = 0;
    if (rule->key_bytes_max > 0 &&
        (entry->key[0] == '\0' || strlen(entry->key) > rule->key_bytes_max))
        return errtext_fail(e, FIELD_RULES_BAD, ": the key must be 1 to %zu bytes",
                            rule->key_bytes_max);
    return check_chars(rule, entry->key, e) != 0 ? FIELD_RULES_BAD
                                                 : check_text(rule, entry->value, e);
}

static bool is_valid_number(const struct field_rule *rule, const struct values *v, size_t i) {
    const ProtobufCFieldDescriptor *f = v->field;
    int64_t n = number_at(v, i);

    if (f->type == PROTOBUF_C_TYPE_ENUM) /* 0 means "unset", which a list cannot contain */
        return protobuf_c_enum_descriptor_get_value(f->descriptor, (int) n) &&
               (n != 0 || f->label != PROTOBUF_C_LABEL_REPEATED);
    return !rule->has_range || (n >= rule->min && n <= rule->max) || (n != 0 && n == rule->allow);
}

static int check_message(const struct message_rules *rules, ProtobufCMessage *m, struct errtext *e);

static int check_value(const struct field_rule *rule, const struct values *v, size_t i,
                       struct errtext *e) {
    size_t len;

    if (rule->is_map)
        return check_entry(rule, pointer_at(v, i), e);
    if (rule->message)
        return check_message(rule->message, pointer_at(v, i), e) == 0 ? 0 : prepend(e, ".");
    if (rule->is_json && check_json(pointer_at(v, i), e) != 0)
        return FIELD_RULES_BAD;
    if (v->field->type == PROTOBUF_C_TYPE_STRING)
        return check_text(rule, pointer_at(v, i), e);
    if (v->field->type != PROTOBUF_C_TYPE_BYTES)
        return is_valid_number(rule, v, i) ? 0 : fail(e, rule->expected);
    len = ((const ProtobufCBinaryData *) v->items)[i].len;
    return rule->bytes_max > 0 && len > rule->bytes_max ? fail(e, rule->expected) : 0;
}

static void fill_default(const struct field_rule *rule, const struct values *v) {
    ProtobufCType type = v->field->type;

    if (rule->default_text)
        *(const char **) v->items = rule->default_text;
    else if (type == PROTOBUF_C_TYPE_INT64 || type == PROTOBUF_C_TYPE_UINT64)
        *(int64_t *) v->items = rule->default_number;
    else
        *(uint32_t *) v->items = (uint32_t) rule->default_number;
}

/* Reports a required field that is not set. For a number or an enum, the error lists the values. */
static int fail_missing(const struct field_rule *rule, const struct values *v, struct errtext *e) {
    bool is_number = rule->has_range || v->field->type == PROTOBUF_C_TYPE_ENUM;

    return errtext_fail(e, FIELD_RULES_BAD, "%s: %s", v->field->name,
                        is_number ? rule->expected : "is missing");
}

static int check_field(const struct field_rule *rule, ProtobufCMessage *m, struct errtext *e) {
    struct values v = values_of(rule, m);

    if (v.count == 0 && rule->required)
        return fail_missing(rule, &v, e);
    if (v.count == 0)
        fill_default(rule, &v);
    if (rule->items_max > 0 && v.count > rule->items_max)
        return errtext_fail(e, FIELD_RULES_BAD, "%s: %s", v.field->name, rule->expected_items);
    for (size_t i = 0; i < v.count; i++)
        if (check_value(rule, &v, i, e) != 0)
            return prepend_value(e, rule, &v, i);
    return 0;
}

static int check_message(const struct message_rules *rules, ProtobufCMessage *m,
                         struct errtext *e) {
    const struct field_rule *rule = rules->fields;

    ASSERT(m->descriptor == rules->descriptor);
    m->n_unknown_fields = 0;
    for (size_t left = rules->count; left > 0; left--, rule++)
        if ((rule->required || rule->has_default || is_set(rule, m)) &&
            check_field(rule, m, e) != 0)
            return FIELD_RULES_BAD;
    return 0;
}

int field_rules_check(const struct message_rules *rules, ProtobufCMessage *m, const char *prefix,
                      struct errtext *reterr) {
    struct errtext e;

    if (check_message(rules, m, &e) == 0)
        return 0;
    return errtext_fail(reterr, FIELD_RULES_BAD, "%s%s", prefix, e.s);
}

/* ---- sorting maps ---------------------------------------------------------------------------- */

struct sort_item {
    map_entry *entry;
    size_t position;
};

static int compare_items(const void *a, const void *b) {
    const struct sort_item *x = a, *y = b;
    int c = strcmp(x->entry->key, y->entry->key);

    if (c != 0)
        return c;
    return x->position < y->position ? -1 : 1;
}

static int sort_map(map_entry **entries, size_t *count, struct arena *arena) {
    struct sort_item *items = arena_alloc(arena, *count * sizeof(*items));
    size_t kept = 0;

    if (!items)
        return -ENOMEM;
    for (size_t i = 0; i < *count; i++)
        items[i] = (struct sort_item){.entry = entries[i], .position = i};
    qsort(items, *count, sizeof(*items), compare_items);
    for (size_t i = 0; i < *count; i++)
        if (i + 1 == *count || strcmp(items[i].entry->key, items[i + 1].entry->key) != 0)
            entries[kept++] = items[i].entry;
    *count = kept;
    return 0;
}

int field_rules_sort_maps(const struct message_rules *rules, ProtobufCMessage *m,
                          struct arena *arena) {
    const struct field_rule *rule = rules->fields;

    for (size_t left = rules->count; left > 0; left--, rule++) {
        struct values v;
        int r = 0;

        if (!rule->has_maps || !is_set(rule, m))
            continue;
        v = values_of(rule, m);
        if (rule->is_map && v.count > 1)
            r = sort_map(v.items, member_at(m, v.field->quantifier_offset), arena);
        for (size_t i = 0; r == 0 && rule->message && i < v.count; i++)
            r = field_rules_sort_maps(rule->message, pointer_at(&v, i), arena);
        if (r < 0)
            return r;
    }
    return 0;
}

/* ---- finding fields -------------------------------------------------------------------------- */

bool field_rules_find_newer(const struct message_rules *rules, const ProtobufCMessage *m,
                            uint32_t level, struct errtext *ret_path) {
    for (size_t k = 0; level < rules->level_max && k < rules->count; k++) {
        const struct field_rule *rule = &rules->fields[k];
        struct values v = values_of(rule, m);

        if (v.count > 0 && rule->level > level) {
            errtext_set(ret_path, "%s", v.field->name);
            return true;
        }
        for (size_t i = 0; rule->message && i < v.count; i++) {
            if (field_rules_find_newer(rule->message, pointer_at(&v, i), level, ret_path)) {
                (void) prepend(ret_path, ".");
                (void) prepend_value(ret_path, rule, &v, i);
                return true;
            }
        }
    }
    return false;
}

bool field_rules_encoded_job_is_newer(struct slice spec, uint32_t level) {
    const struct message_rules *rules = &rules_job_spec;
    struct wire_reader r = wire_reader_of(spec);
    struct wire_field f;

    while (level < rules->level_max && wire_next(&r, &f) == 0) {
        for (const struct field_rule *x = rules->fields; x < rules->fields + rules->count; x++)
            if (x->level > level && !x->submit_only &&
                rules->descriptor->fields[x->index].id == f.number)
                return true;
    }
    return false;
}

const char *field_rules_find_submit_only(const Chronos__V1__JobSpec *spec) {
    for (size_t k = 0; k < rules_job_spec.count; k++) {
        struct values v = values_of(&rules_job_spec.fields[k], &spec->base);

        if (rules_job_spec.fields[k].submit_only && v.count > 0)
            return v.field->name;
    }
    return NULL;
}
