/* See item_errors.h. Thread: any. */
#include "server/api/item_errors.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

struct item_error *item_error_new(enum rpc_code code, const char *text) {
    struct item_error *e = malloc(sizeof(*e) + strlen(text) + 1);

    if (!e)
        return NULL;
    e->code = code;
    memcpy(e->text, text, strlen(text) + 1);
    return e;
}

int item_errors_add(struct item_errors *all, size_t position, enum rpc_code code,
                    const char *text) {
    struct item_error *e = item_error_new(code, text);

    if (e && u64map_put(&all->by_position, position + 1, e) == 0)
        return 0;
    free(e);
    return -ENOMEM;
}

const struct item_error *item_errors_get(const struct item_errors *all, size_t position) {
    return u64map_get(&all->by_position, position + 1);
}

void item_errors_done(struct item_errors *all) {
    struct u64map_slot *x;

    for (size_t pos = 0; (x = u64map_next(&all->by_position, &pos));)
        free(x->value);
    u64map_done(&all->by_position);
}
