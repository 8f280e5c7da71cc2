#include "cli/notify_options.h"

#include "cli/common.h"
#include "cli/field_options.h"
#include "cli/must.h"
#include "cli/specfile/schedule_text.h"

#include <string.h>

static const char *const keys[] = {"notify_to", "notify_when", "notify_after", "notify_remind",
                                   "notify_output_to"};

bool notify_options_given(const struct notify_options *o) {
    return o->to.count > 0 || o->when.count > 0 || o->after || o->remind || o->output_to.count > 0;
}

/* Replaces the field of @s that keys[@i] names with @values. Does nothing if @count is 0. Returns 0
 * or the exit code. */
static int take(const char *prefix, size_t i, char *const *values, size_t count,
                Chronos__V1__ScheduleSpec *s, struct arena *arena) {
    const struct schedule_field *f = schedule_field_of(keys[i], /* job= */ false);
    struct errtext why = {""};

    if (count > 0)
        schedule_field_clear(f, &s->base);
    for (size_t k = 0; k < count; k++)
        if (strcmp(values[k], "inherit") != 0 &&
            schedule_field_set(f, &s->base, values[k], arena, &why) != 0)
            return cli_usage("--%s%s: %s", prefix, f->flag.name + strlen("notify-"), why.s);
    return 0;
}

/* Copies @rule, which may be NULL, into @arena. The original must not be modified, because it may
 * belong to another allocator. */
static Chronos__V1__NotifyRule *copy_of(const Chronos__V1__NotifyRule *rule, struct arena *arena) {
    size_t len = rule ? chronos__v1__notify_rule__get_packed_size(rule) : 0;
    uint8_t *bytes = must_have(arena_alloc(arena, len + 1));

    if (!rule)
        return NULL;
    (void) chronos__v1__notify_rule__pack(rule, bytes);
    return must_have(chronos__v1__notify_rule__unpack(arena_pb(arena), len, bytes));
}

int notify_options_take(const struct notify_options *o, const char *prefix, struct arena *arena,
                        Chronos__V1__NotifyRule **rule) {
    /* Wrap the rule in a schedule, so that the schedule's field table can be used. */
    Chronos__V1__ScheduleSpec s = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    char *after = (char *) (uintptr_t) o->after, *remind = (char *) (uintptr_t) o->remind;
    int r;

    s.notify = copy_of(*rule, arena);
    r = take(prefix, 0, (char *const *) (uintptr_t) o->to.items, o->to.count, &s, arena);
    if (r == 0)
        r = take(prefix, 1, (char *const *) (uintptr_t) o->when.items, o->when.count, &s, arena);
    if (r == 0)
        r = take(prefix, 2, &after, after != NULL, &s, arena);
    if (r == 0)
        r = take(prefix, 3, &remind, remind != NULL, &s, arena);
    if (r == 0)
        r = take(prefix, 4, (char *const *) (uintptr_t) o->output_to.items, o->output_to.count, &s,
                 arena);
    *rule = s.notify;
    return r;
}

void notify_options_print(int columns, const Chronos__V1__NotifyRule *rule) {
    static const char *const labels[] = {"notify", "events", "after failures", "remind every",
                                         "output to"};
    Chronos__V1__ScheduleSpec s = CHRONOS__V1__SCHEDULE_SPEC__INIT;

    /* The cast is safe because the rule is only read. */
    s.notify = (Chronos__V1__NotifyRule *) (uintptr_t) rule;
    for (size_t i = 0; rule && i < ARRAY_LEN(keys); i++)
        field_options_print(columns, labels[i], schedule_field_of(keys[i], /* job= */ false),
                            &s.base);
}
