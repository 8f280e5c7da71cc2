/* See apply_round.h. */
#include "cli/apply/apply_round.h"

#include <string.h>

bool apply_selects(const struct arg_list *labels, const Chronos__V1__Schedule *stored) {
    const Chronos__V1__ScheduleSpec *spec = stored->spec;
    size_t found = 0;

    for (size_t i = 0; i < labels->count; i++)
        for (size_t k = 0; k < spec->n_labels; k++) {
            const char *label = labels->items[i], *key = spec->labels[k]->key;

            found += strstr(label, key) == label && label[strlen(key)] == '=' &&
                     strcmp(label + strlen(key) + 1, spec->labels[k]->value) == 0;
        }
    return found == labels->count;
}
