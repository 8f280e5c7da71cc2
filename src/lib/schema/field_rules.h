/* Validates API messages against the limits, defaults and feature levels in proto/chronos/v1.
 *
 * tools/generate turns the annotations of each request message into a table named rules_MESSAGE.
 * The functions here interpret those tables. Rules that involve several fields, or the state of the
 * cluster, belong to the method's handler. Nested messages are included, except those annotated
 * with @checked_separately. The generator rejects recursive messages, so the depth is bounded.
 * Pure. Thread: any. */
#pragma once

#include "base/arena.h"
#include "base/bytes.h"
#include "base/err.h"

#include "chronos/generated/schema_limits.h"
#include "chronos/v1/job.pb-c.h"

enum field_chars {
    FIELD_CHARS_ANY,
    FIELD_CHARS_PRINTABLE, /* no control characters */
    FIELD_CHARS_MULTILINE, /* no control characters except newline and tab */
    FIELD_CHARS_WORD,      /* letters, digits and field_rule.punctuation */
};

/* How the member at field_rule.presence_offset shows whether a field is set. */
enum field_presence {
    FIELD_SET_IF_32_BITS, /* a nonzero 32-bit number, enum or bool */
    FIELD_SET_IF_64_BITS, /* a nonzero 64-bit number */
    FIELD_SET_IF_SIZE,    /* a nonzero count of elements or bytes */
    FIELD_SET_IF_POINTER, /* a message */
    FIELD_SET_IF_TEXT,    /* a string that is not empty */
    FIELD_SET_IF_CASE,    /* a oneof that selects the field */
};

/* A member that is 0 or NULL sets no limit. */
struct field_rule {
    uint16_t index; /* in the fields of the message's descriptor */
    uint16_t presence_offset;
    enum field_presence presence;
    uint8_t level;
    bool has_default;
    bool has_maps; /* the field is a map, or a message that contains one */
    bool required;
    bool submit_only;
    bool is_map;
    bool is_json;
    bool has_range;
    enum field_chars chars;
    int64_t min, max;
    int64_t allow; /* a valid value outside the range */
    size_t bytes_max, key_bytes_max, items_max;
    const char *punctuation;
    int64_t default_number;
    const char *default_text;
    const struct message_rules *message; /* of a nested message */
    const char *expected;                /* the error for an invalid or too long value */
    const char *expected_items;          /* the error for too many elements */
};

struct message_rules {
    const ProtobufCMessageDescriptor *descriptor;
    const struct field_rule *fields;
    size_t count;
    uint32_t level_max; /* the highest feature level of any field, including nested ones */
};

#include "chronos/generated/rule_names.h"

enum { FIELD_RULES_BAD = 1 };

/* Checks the limits of @m, fills in its defaults, drops its unknown fields and compacts its @json
 * fields in place. A default string is a constant and must not be freed. Returns 0, or
 * FIELD_RULES_BAD with "@prefixFIELD: problem" in
 * @reterr; @m may then be partly changed. */
int field_rules_check(const struct message_rules *rules, ProtobufCMessage *m, const char *prefix,
                      struct errtext *reterr) _must_check_;

/* Sorts every map of @m by key and keeps the last of equal keys, so that equal messages have equal
 * encodings. Returns 0 or -ENOMEM. */
int field_rules_sort_maps(const struct message_rules *rules, ProtobufCMessage *m,
                          struct arena *arena) _must_check_;

/* Returns true if @m sets a field that requires a feature level above @level. The field's path,
 * such as "notify.to", is then in @ret_path. */
bool field_rules_find_newer(const struct message_rules *rules, const ProtobufCMessage *m,
                            uint32_t level, struct errtext *ret_path);
/* Returns true if the encoded JobSpec @spec has a top-level field of a level above @level that
 * concerns workers. A field with @submit_only does not. */
bool field_rules_encoded_job_is_newer(struct slice spec, uint32_t level);

/* Returns the name of a field of @spec that is set and annotated with @submit_only, or NULL. */
const char *field_rules_find_submit_only(const Chronos__V1__JobSpec *spec);
