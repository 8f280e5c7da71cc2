/* Applies the edition of a host to its settings, and finds the settings that prevent a downgrade.
 */
#include "common/config/config_internal.h"

#include "core/fsm/fsm_limits.h"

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
    /* Each setting has the feature level of the release that added it. Release 0.6.0 is the oldest
     * to which a held upgrade can return. */
    static const struct {
        const char *name;
        uint32_t level;
    } settings[] = {
        {"node.bootstrap_once", 7},
        {"cluster.hold_level", 7},
        {"worker.drain_grace", 7},
        {"worker.no_cron_guards", 7},
        {"edition", 8},
        {"worker.cron_grace", 8},
        {"worker.complete_after_stop", 8},
        {"node.keep_longer_pauses", 8},
        {"security.development", 8},
    };
    const uint64_t held = c->cluster.hold_level ? c->cluster.hold_level : FSM_FEATURE_LEVEL_MAX - 1;
    const char *list = "";

    for (size_t i = 0; list && i < ARRAY_LEN(settings); i++) {
        const char *name = settings[i].name;

        if (settings[i].level > held &&
            (config_file_sets(c, name) || c->origins[config_find(name)].flag))
            list = arena_printf(&c->arena, "%s%s%s", list, list[0] ? " " : "", name);
    }
    return list;
}
