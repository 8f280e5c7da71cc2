/* The table of commands, generated from LogCommand in command.proto. Private to fsm/. Pure. */
#pragma once

#include "core/fsm/command.h"
#include "core/fsm/record.h"

struct apply;
struct fsm;
struct fsm_result;

/* Apply one item. @item: the decoded struct of the kind's shape; @raw: its bytes. 0 with *res
 * filled, or negative: the node stops. One file per command. */
typedef int apply_item_fn(struct fsm *f, struct apply *a, const void *item, struct slice raw,
                          struct fsm_result *res);

/* Goes through all items of a command. */
struct command_check {
    size_t ticks;  /* seen so far */
    size_t offset; /* in the item: where it is malformed */
    struct errtext *err;
    bool told; /* @err says what is wrong, and no offset is needed */
};

struct command_kind {
    const char *name;
    const struct record_shape *item; /* how one item is decoded */
    bool batch;                      /* the body is a list of items; else it is one item */
    uint32_t level;                  /* the feature level that it came with */
    apply_item_fn *apply;
    /* One line about an item, without the command's name. */
    void (*describe)(const union record_item *o, char *out, size_t out_bytes);
    /* What the shape does not look at: 0, ERR_PROTO, ERR_VERSION. NULL: nothing is left. */
    int (*check)(const union record_item *o, struct slice item, struct command_check *c);
};

/* @kind > NOT_SET and <= COMMAND_BODY_MAX. */
const struct command_kind *command_kind_of(Chronos__Internal__V1__LogCommand__BodyCase kind);

/* An encoded Caller, whose texts are borrowed. 0 or ERR_PROTO. */
int command_caller(struct slice bytes, struct item_caller *ret, size_t *ret_offset) _must_check_;

/* Declares apply_NAME for each field NAME of LogCommand. */
#include "chronos/generated/command_functions.h"
