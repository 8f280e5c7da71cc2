/* The output of commands with --output json. lib/codec/json_write.h defines the members.
 *
 * A list is a struct buf that starts zeroed and that the caller releases. If memory runs out or
 * standard output cannot be written, the command exits. Thread: the caller's. */
#pragma once

#include "lib/codec/json_write.h"

#include <stdio.h>

/* Prints the compact JSON @text and a newline, indented if @pretty is true. Returns 0, -EIO or
 * -ENOMEM. */
int json_print(struct slice text, bool pretty, FILE *out) _must_check_;

/* Appends the given elements or members to @list. */
#define cli_json_put(list, ...)                                                                    \
    cli_json_append(list, /* as_object= */ false, JSON_MEMBERS(__VA_ARGS__))
/* Appends an object with the given members to @list. */
#define cli_json_add(list, ...)                                                                    \
    cli_json_append(list, /* as_object= */ true, JSON_MEMBERS(__VA_ARGS__))
void cli_json_append(struct buf *list, bool as_object, const struct json_member *members,
                     size_t count);

/* These print one indented document, and return 0. */
#define cli_print_object(...) cli_print_members(JSON_MEMBERS(__VA_ARGS__))
int cli_print_members(const struct json_member *members, size_t count);
int cli_print_message(const ProtobufCMessage *m);
int cli_print_list(const struct buf *list);
/* Releases @document, which is complete. */
int cli_print_json(struct buf *document);

/* Prints @m on one line. Returns 0, -EIO or -ENOMEM. */
int cli_print_message_line(const ProtobufCMessage *m) _must_check_;
