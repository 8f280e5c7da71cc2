#include "cli/host/edition_notice.h"

#include <string.h>

#define NAME "Chronos uses the defaults of edition %u"

static bool has_drawback(const struct edition_difference *d, uint32_t edition) {
    return d->drawback && strcmp(d->values[edition - 1], d->values[EDITION_LATEST - 1]) != 0;
}

void edition_notice_print(uint32_t edition, const char *config_dir, bool may_be_held, FILE *out) {
    if (edition >= EDITION_LATEST) {
        fprintf(out, NAME ".\n", edition);
        return;
    }
    fprintf(out, NAME ", which are less safe than those of edition %d:\n", edition, EDITION_LATEST);
    for (size_t i = 0; i < edition_differences_count; i++)
        if (has_drawback(&edition_differences[i], edition))
            fprintf(out, "  - %s\n", edition_differences[i].drawback);
    if (config_dir)
        fprintf(out,
                "To switch, set \"edition: %d\" in %s/chronos.yaml, and restart any running "
                "services.\n%s",
                EDITION_LATEST, config_dir, may_be_held ? EDITION_HOLD_NOTE "\n" : "");
    else
        fputs("To switch, run this command with " EDITION_FLAG " instead.\n", out);
}

void edition_notice_print_for_dev(uint32_t edition) {
    printf(NAME "%s", edition,
           edition < EDITION_LATEST ? ". Without " EDITION_FLAG ", these risks remain:\n " : ".");
    for (size_t i = 0; i < edition_differences_count; i++) {
        const struct edition_difference *d = &edition_differences[i];

        /* That setting concerns only the packaged service. */
        if (has_drawback(d, edition) && strcmp(d->option, "node.bootstrap_once") != 0)
            printf(" %s", d->drawback);
    }
    putchar('\n');
}
