/* Writes compact JSON: a protobuf message by its descriptor, or an object from a list of members.
 * json_read.h is the inverse for messages.
 *
 * Fields and enum values have their names from the schema, maps are objects, and bytes are base64.
 * Every scalar is present, but of a oneof only the member that is set. Integers are numbers, except
 * that a value above INT64_MAX is a string. A @json field appears as its value, or as null if it is
 * empty. "output_tail" is followed by "output_text". Pure. Thread: any. */
#pragma once

#include "base/buf.h"

#include <protobuf-c/protobuf-c.h>

/* These functions append to @out, and return 0, -ENOMEM or ERR_LIMIT. */
int json_write_message(struct buf *out, const ProtobufCMessage *m) _must_check_;

/* Writes @text as a string. Invalid UTF-8 becomes U+FFFD, and NUL becomes U+2400. */
int json_write_string(struct buf *out, struct slice text) _must_check_;

/* One member of an object, or an element of an array if the key is NULL. Use the macros below. */
struct json_member {
    const char *key;
    enum {
        JSON_AS_NOTHING,
        JSON_AS_STRING,
        JSON_AS_NUMBER,
        JSON_AS_TEXT,
        JSON_AS_LIST,
        JSON_AS_MESSAGE
    } as;
    struct slice text;
    int64_t number;
    const ProtobufCMessage *message;
};

static inline struct json_member json_member_string(const char *key, const char *s) {
    return (struct json_member){key, s ? JSON_AS_STRING : JSON_AS_TEXT,
                                slice_of_text(s ? s : "null"), 0, NULL};
}

/* clang-format off */
#define AS_MEMBER(k, kind, ...) ((struct json_member){.key = (k), .as = (kind), __VA_ARGS__})
#define AS_STRING(k, s) json_member_string(k, s) /* NULL is written as null */
#define AS_SLICE(k, s) AS_MEMBER(k, JSON_AS_STRING, .text = (s))
#define AS_NUMBER(k, n) AS_MEMBER(k, JSON_AS_NUMBER, .number = (int64_t) (n))
#define AS_BOOL(k, b) AS_TEXT(k, (b) ? "true" : "false")
#define AS_MESSAGE(k, m) AS_MEMBER(k, JSON_AS_MESSAGE, .message = (m))
/* @s is JSON text. It may be only an opening bracket, which the caller closes later. */
#define AS_TEXT(k, s) AS_MEMBER(k, JSON_AS_TEXT, .text = slice_of_text(s))
/* The struct buf @b contains the elements of an array. */
#define AS_LIST(k, b) AS_MEMBER(k, JSON_AS_LIST, .text = slice_of((b)->data, (b)->len))
#define ONLY_IF(condition, member) ((condition) ? (member) : (struct json_member){0})
/* Expands to the last two arguments of the functions below. */
#define JSON_MEMBERS(...) (const struct json_member[]){__VA_ARGS__}, \
    sizeof((const struct json_member[]){__VA_ARGS__}) / sizeof(struct json_member)
/* clang-format on */

/* Writes members or elements, each after a comma unless @out is empty or ends with an opening
 * bracket. */
int json_write_members(struct buf *out, const struct json_member *members,
                       size_t count) _must_check_;
/* Like json_write_members(), for one element that is an object with these members. */
int json_write_object(struct buf *out, const struct json_member *members,
                      size_t count) _must_check_;

/* Like json_write_message(), for a message whose @json fields come from the replicated state and
 * are therefore valid. If @minimal is true, it omits empty strings and lists, zeros and false. It
 * then also starts a new line before each message in a list of @m, and before the end of that list.
 */
int json_write_trusted(struct buf *out, const ProtobufCMessage *m, bool minimal) _must_check_;
