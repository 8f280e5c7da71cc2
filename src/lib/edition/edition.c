/* The table of the differences between editions. docs/reference/editions.md describes each row. */
#include "lib/edition/edition.h"

#include "base/units.h"

#include <string.h>

/* The values of a released edition never change. */
const struct edition_difference edition_differences[] = {
    {EDITION_OF_HOST,
     "node.bootstrap_once",
     {"false", "true"},
     "A service that has lost its data creates an empty cluster, instead of refusing to start."},
    {EDITION_OF_HOST,
     "node.keep_longer_pauses",
     {"false", "true"},
     "A timed pause replaces a longer pause."},
    {EDITION_OF_HOST,
     "worker.drain_grace",
     {"2s", "1h"},
     "At a shutdown or drain, a job has only 2 seconds to clean up."},
    {EDITION_OF_HOST, "worker.cron_grace", {"0s", "90s"}, NULL},
    {EDITION_OF_HOST, "drain --wait-extra", {"30s", "1h30s"}, NULL},
    {EDITION_OF_HOST, "setup --idempotent", {"false", "true"}, NULL},
    {EDITION_OF_HOST, "dev --private", {"false", "true"}, NULL},
    {EDITION_OF_SCHEDULE_FILE, "schedule apply --source-only", {"false", "true"}, NULL},
    {EDITION_OF_SCHEDULE_FILE, "schedule apply --prune-paused", {"true", "false"}, NULL},
    {EDITION_OF_SCHEDULE_FILE, "schedule apply --prune-whole-source", {"true", "false"}, NULL},
};
const size_t edition_differences_count = ARRAY_LEN(edition_differences);

STATIC_ASSERT(EDITION_LATEST <= 9, "an edition is one digit");

int edition_parse(const char *text, uint32_t *ret, struct errtext *reterr) {
    if (!text || text[0] == '\0') {
        *ret = EDITION_DEFAULT;
        return 0;
    }
    if (text[0] < '1' || text[0] > '0' + EDITION_LATEST || text[1] != '\0')
        return errtext_fail(reterr, 1,
                            "\"%.32s\" is not an edition of this release; use a number from 1 to "
                            "%d, or upgrade Chronos for a later edition",
                            text, EDITION_LATEST);
    *ret = (uint32_t) (text[0] - '0');
    return 0;
}

const char *edition_value(uint32_t edition, const char *option) {
    size_t i = 0;

    ASSERT(edition_is_known(edition));
    while (i < edition_differences_count && strcmp(edition_differences[i].option, option) != 0)
        i++;
    ASSERT(i < edition_differences_count);
    return edition_differences[i].values[edition - 1];
}

uint64_t edition_duration_ms(uint32_t edition, const char *option) {
    uint64_t ms = 0;
    const int r = units_parse_duration(edition_value(edition, option), &ms, NULL);

    ASSERT(r == 0);
    return ms;
}

bool edition_flag(uint32_t edition, const char *option, const char *given) {
    const char *fallback = edition_value(edition, option), *value = given ? given : fallback;

    ASSERT(strcmp(value, "true") == 0 || strcmp(value, "false") == 0);
    return strcmp(value, "true") == 0;
}
