/* Keeps the parameter values that upstream triggers pass to a dependent schedule (ADR-0148).
 *
 * The values are stored when the trigger is applied, and found later by the tick's trigger. They
 * therefore also reach a run that has waited, or that follows a manual retry. The list is bounded.
 * A trigger that may have been removed from it does not run, because the defaults could turn a dry
 * run into a real one. Thread: the loop. */
#include "core/fsm/schedules/schedule_internal.h"

#include <errno.h>

#define ENTRIES_MAX FSM_SCHEDULE_HISTORY_MAX
#define LIST_BYTES_MAX (4 * FSM_PARAMS_BYTES_MAX)
#define HEADER_BYTES_MAX 20 /* two varints */

/* Removes the first entry from @list. Returns false if there is none. */
static bool take_entry(struct slice *list, uint64_t *ret_trigger, struct slice *ret_params) {
    struct wire_reader r = wire_reader_of(*list);
    uint64_t n[2];

    if (numbers_next(&r, n, 2) != 0 || n[1] > (uint64_t) (r.end - r.p))
        return false;
    *ret_trigger = n[0];
    *ret_params = slice_of(r.p, (size_t) n[1]);
    *list = slice_of(r.p + n[1], (size_t) (r.end - r.p) - (size_t) n[1]);
    return true;
}

bool inherited_find(const struct record_schedule *rec, uint64_t trigger, struct slice *ret) {
    struct slice list = rec->inherited;
    uint64_t other;

    while (trigger != 0 && take_entry(&list, &other, ret))
        if (other == trigger)
            return ret->len > 0;
    *ret = (struct slice){0};
    return trigger == 0 || trigger > rec->forgotten_trigger;
}

static int append(struct fsm *f, uint64_t trigger, struct slice params) {
    struct record_schedule *rec = &f->work->rec;
    struct slice kept = rec->inherited, ignored;
    uint8_t *packed, *p;
    size_t count = 0;
    uint64_t other;

    for (struct slice list = kept; take_entry(&list, &other, &ignored);)
        count++;
    while ((count >= ENTRIES_MAX || kept.len + params.len > LIST_BYTES_MAX) &&
           take_entry(&kept, &rec->forgotten_trigger, &ignored))
        count--;
    packed = arena_alloc(&f->arena, kept.len + HEADER_BYTES_MAX + params.len);
    if (!packed)
        return -ENOMEM;
    if (kept.len > 0)
        memcpy(packed, kept.data, kept.len);
    p = wire_put_varint(wire_put_varint(packed + kept.len, trigger), params.len);
    if (params.len > 0)
        memcpy(p, params.data, params.len);
    rec->inherited = slice_of(packed, (size_t) (p - packed) + params.len);
    return 0;
}

int inherited_store(struct fsm *f, struct apply *a, struct slice raw) {
    struct wire_reader fields = wire_reader_of(raw);
    struct slice bytes;
    int r;

    while ((r = wire_next_bytes(&fields, FIELD_RUN_SCHEDULE_DEPENDENTS, &bytes)) == 0) {
        struct item_dependent_values x;
        struct fsm_schedule *s;

        r = record_decode(&record_shape_dependent_values, bytes, &x, NULL);
        if (r < 0)
            return r;
        s = u64map_get(&f->schedules, x.schedule_seq);
        if (!s)
            continue;
        r = schedule_load(f, a, s);
        if (r == 0) /* values that are too large prevent the run, like empty ones */
            r = append(f, a->index,
                       x.params.len <= FSM_PARAMS_BYTES_MAX ? x.params : (struct slice){0});
        if (r == 0)
            r = schedule_store(f, a, FSM_SCHEDULE_STATE);
        if (r < 0)
            return r;
    }
    return MIN(r, 0);
}
