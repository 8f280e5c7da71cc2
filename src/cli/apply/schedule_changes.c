/* See schedule_changes.h. */
#include "cli/apply/schedule_changes.h"

#include "cli/json_output.h"
#include "cli/must.h"
#include "cli/text.h"

#include <string.h>

/* Prints each line of @text with the prefix @mark. */
static void print_marked(char mark, const char *text) {
    _cleanup_(freep) char *copy = must_have(strdup(text ? text : ""));

    for (char *rest = copy; rest && *rest;) {
        _cleanup_(freep) char *line = text_line(strsep(&rest, "\n"));

        printf("      %c %s\n", mark, line);
    }
}

static char *value_line(const char *text) {
    return text_line(!text ? "(none)" : text[0] ? text : "\"\"");
}

void schedule_print_changes(const struct schedule_change *first) {
    for (const struct schedule_change *c = first; c; c = c->next) {
        _cleanup_(freep) char *key = text_line(c->key);
        _cleanup_(freep) char *before = value_line(c->before);
        _cleanup_(freep) char *after = value_line(c->after);

        if ((c->before && strchr(c->before, '\n')) || (c->after && strchr(c->after, '\n'))) {
            printf("    %s:\n", key);
            print_marked('-', c->before);
            print_marked('+', c->after);
        } else {
            printf("    %s: %s -> %s\n", key, before, after);
        }
    }
}

void schedule_warn_of_dropped_run(const Chronos__V1__ScheduleSpec *spec,
                                  int64_t postponed_tick_ms) {
    char tick[SCHEDULE_INSTANT_BYTES];

    if (postponed_tick_ms != 0 &&
        spec->on_skipped_day != CHRONOS__V1__SKIPPED_DAY_POLICY__SKIPPED_DAY_POLICY_NEXT)
        text_warn(
            "%s: this change drops the postponed run of %s; to make up for it, use \"chronos "
            "schedule trigger %s\"",
            spec->name, schedule_print_instant(postponed_tick_ms, tick), spec->name);
}

void schedule_changes_as_json(const struct schedule_change *first, struct buf *out) {
    for (const struct schedule_change *c = first; c; c = c->next)
        cli_json_add(out, AS_STRING("key", c->key), AS_STRING("old", c->before),
                     AS_STRING("new", c->after));
}
