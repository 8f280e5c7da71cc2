/* The table of commands, generated from LogCommand in command.proto. Private to fsm/. Pure. */
#pragma once

#include "core/fsm/command.h"
#include "core/fsm/record.h"

struct apply;
struct fsm;
struct fsm_result;

/* Applies one item of a command. @item is the decoded struct. Returns 0 with *res filled in, or a
 * negative error, which stops the node. Each command is implemented in its own file. */
typedef int apply_item_fn(struct fsm *f, struct apply *a, const void *item, struct fsm_result *res);

/* Validation state that is shared by all items of a command. */
struct command_check {
    size_t ticks;  /* ticks seen so far */
    size_t offset; /* position of the error within the item */
    struct errtext *err;
    bool told; /* @err already describes the error, so no offset is needed */
};

struct command_kind {
    const char *name;
    const struct record_shape *item; /* describes how to decode one item */
    bool batch;                      /* true if the body is a list of items, not a single item */
    uint32_t level;                  /* the feature level that introduced the command */
    apply_item_fn *apply;
    /* Formats a one-line description of an item, without the command's name. */
    void (*describe)(const union record_item *o, char *out, size_t out_bytes);
    /* Makes the checks that decoding with `item` does not make, such as those of nested messages
     * and limits. Returns 0, ERR_PROTO or ERR_VERSION. May be NULL. */
    int (*check)(const union record_item *o, struct slice item, struct command_check *c);
};

/* Returns the row for @kind, which must be above NOT_SET and at most COMMAND_BODY_MAX. */
const struct command_kind *command_kind_of(Chronos__Internal__V1__LogCommand__BodyCase kind);

/* Decodes a Caller. Its strings point into @bytes. Returns 0 or ERR_PROTO. */
int command_caller(struct slice bytes, struct item_caller *ret, size_t *ret_offset) _must_check_;

/* Declares apply_NAME for each field NAME of LogCommand. */
#include "chronos/generated/command_functions.h"
