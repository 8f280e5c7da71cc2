/* Applies the edition of a host to its settings, and finds the settings that prevent a downgrade.
 */
#include "common/config/config_internal.h"

#include <string.h>

bool config_declares_edition(const struct config *c) {
    return c->edition_text && c->edition_text[0] != '\0';
}

int config_apply_edition(struct config *c, struct errtext *reterr) {
    if (!config_declares_edition(c))
        c->edition = c->inherited_edition;
    else if (edition_parse(c->edition_text, &c->edition, reterr) != 0)
        return 1;
    for (size_t i = 0; i < edition_differences_count; i++) {
        const struct edition_difference *d = &edition_differences[i];
        int r;

        /* A name with a space is the option of a command. */
        if (d->declarer != EDITION_OF_HOST || strchr(d->option, ' ') ||
            config_is_given(c, d->option))
            continue;
        r = args_set(&config_options[config_find(d->option)], edition_value(c->edition, d->option),
                     c, NULL);
        ASSERT(r == 0);
    }
    return 0;
}

void config_inherit_edition(struct config *c, uint32_t edition) {
    int r;

    c->inherited_edition = edition;
    r = config_apply_edition(c, NULL);
    ASSERT(r == 0); /* a declared edition was checked when the configuration was loaded */
}

const char *config_newer_settings(struct config *c) {
    /* The settings that were added after the previous release, 0.7.0. */
    static const char *const names[] = {
        "edition",
        "worker.cron_grace",
        "worker.complete_after_stop",
        "node.keep_longer_pauses",
    };
    const char *list = "";

    for (size_t i = 0; list && i < ARRAY_LEN(names); i++)
        if (config_file_sets(c, names[i]) || c->origins[config_find(names[i])].flag)
            list = arena_printf(&c->arena, "%s%s%s", list, list[0] ? " " : "", names[i]);
    return list;
}
