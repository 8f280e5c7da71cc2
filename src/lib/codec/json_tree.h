/* Parses the JSON form of a protobuf message into a tree. json_read.h encodes the tree, and the
 * HTTP API adds the fields from the URL and the headers in between.
 *
 * The parser follows the message's descriptor, which bounds its recursion. It does not look inside
 * a value that the descriptor does not describe, so the value of a @json field is one node,
 * whatever its size. Nodes live in an arena and point into the text. Pure. Thread: any. */
#pragma once

#include "base/arena.h"
#include "base/err.h"
#include "lib/codec/json_schema.h"

/* These limits bound the memory of a tree and of the decoded message. The largest valid request is
 * a poll with 10,000 reports and 10,000 running attempts, which has 50,006 objects and arrays. */
#define JSON_TREE_CONTAINERS_MAX 60000
#define JSON_TREE_NODES_MAX 1048576

enum json_kind {
    JSON_KIND_NULL,
    JSON_KIND_BOOL,
    JSON_KIND_NUMBER,
    JSON_KIND_STRING,
    JSON_KIND_OBJECT,
    JSON_KIND_ARRAY,
    JSON_KIND_OPAQUE, /* the value of a @json field, or a container where none is expected */
};

struct json_node {
    enum json_kind kind;
    bool is_parameter;                     /* it does not come from the parsed text */
    bool is_compact;                       /* @text is known to have no space between tokens */
    const ProtobufCFieldDescriptor *field; /* for a member of a message; NULL if it is unknown */
    struct slice key;                      /* for a member of an object, without escapes */
    struct slice text; /* a string without quotes and escapes, or the JSON text of another leaf */
    struct json_node *parent, *first, *last, *next;
};

/* Parses @text, which must outlive the tree, as a message of type @d. Returns 0, -ENOMEM, ERR_LIMIT
 * if the tree is too large, or ERR_PROTO with *reterr. Values of the wrong type and unknown fields
 * are left for json_to_message() to report. If @as_protobuf is true, a string in a @json field
 * contains JSON text, as protobuf libraries write it. Otherwise it is the value itself. */
int json_tree_parse(struct slice text, const ProtobufCMessageDescriptor *d, bool as_protobuf,
                    struct arena *arena, struct json_node **ret,
                    struct errtext *reterr) _must_check_;

/* Returns the member of @message for the field @name. Returns NULL if it is absent or null, or if
 * @message is NULL or not an object. */
struct json_node *json_tree_get(const struct json_node *message, const char *name);

/* Appends a child to @parent and returns it, or returns NULL if out of memory. @f is NULL for an
 * element or a map entry. */
struct json_node *json_tree_add(struct json_node *parent, const ProtobufCFieldDescriptor *f,
                                enum json_kind kind, struct arena *arena) _must_check_;

/* Returns the kind of node that @text from a URL or header is, as a value of @f. Invalid text is a
 * string, so that json_to_message() rejects it. */
enum json_kind json_kind_of_text(const ProtobufCFieldDescriptor *f, const char *text);

/* Decodes the escape sequence at @p, which is part of valid JSON, into *ret_code. Returns the
 * position after it. */
const uint8_t *json_read_escape(const uint8_t *p, uint32_t *ret_code);
/* Decodes the JSON string @text into *ret, which points into @text or @arena. Returns 0, -ENOMEM,
 * or ERR_PROTO if @text is no string, or has a NUL or an unpaired surrogate. */
int json_read_string(struct slice text, struct arena *arena, struct slice *ret) _must_check_;
