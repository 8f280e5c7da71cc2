/* Editions: named sets of defaults (ADR-0107).
 *
 * A host or a schedule file declares an edition, which supplies the value of each option that the
 * user has not given. The table in edition.c declares every difference between the editions. Other
 * code asks for the value of an option, and never compares the number of an edition.
 * Thread: any; no state. */
#pragma once

#include "base/err.h"

#define EDITION_DEFAULT 1 /* applies if no edition is declared */
#define EDITION_LATEST 2
/* Every suggested command that sets up something new has this option. Help texts, the dashboard and
 * the packages spell it out, and tests/lint/edition_hints.py compares them with EDITION_LATEST. */
#define EDITION_FLAG "--edition " EDITION_QUOTE(EDITION_LATEST)
#define EDITION_QUOTE(number) EDITION_QUOTE_TOKEN(number)
#define EDITION_QUOTE_TOKEN(token) #token

/* Accompanies each message that suggests adding the setting to an existing chronos.yaml. */
#define EDITION_HOLD_NOTE                                                                          \
    "Adding the setting \"edition\" prevents a downgrade to release 0.7.0, so finalize a held "    \
    "upgrade first."

/* The row of a command's option --edition, whose field is a string. It needs lib/args/args.h. */
#define EDITION_OPTION(offset)                                                                     \
    STRING_OPTION("edition", 0, "N", offset, "set of defaults; 2 is recommended (default: 1)")

/* The object whose edition decides an option. */
enum edition_declarer { EDITION_OF_HOST, EDITION_OF_SCHEDULE_FILE };

struct edition_difference {
    enum edition_declarer declarer;
    /* A setting or key, such as "worker.drain_grace", or a command and its option, such as
     * "dev --private". The name is unique in the table. */
    const char *option;
    const char *values[EDITION_LATEST]; /* as a user would write them; edition 1 comes first */
    const char *drawback; /* the effect of an earlier edition's value, if `setup` reports it */
};

extern const struct edition_difference edition_differences[];
extern const size_t edition_differences_count;

static inline bool edition_is_known(uint32_t edition) {
    return edition >= 1 && edition <= EDITION_LATEST;
}

/* Parses the edition @text. NULL and "" mean EDITION_DEFAULT. Returns 0, or 1 with the problem and
 * its remedy in *reterr. The caller adds the place to that message. */
int edition_parse(const char *text, uint32_t *ret, struct errtext *reterr) _must_check_;

/* Returns the default of @option in @edition. The option must be in the table. */
const char *edition_value(uint32_t edition, const char *option);

/* Like edition_value(), for an option that is a duration. */
uint64_t edition_duration_ms(uint32_t edition, const char *option);

/* Returns the value of the boolean @option. @given is the field of an ARG_SWITCH: "true" or "false"
 * if the user has given the option, which overrides @edition, and otherwise NULL. */
bool edition_flag(uint32_t edition, const char *option, const char *given);
