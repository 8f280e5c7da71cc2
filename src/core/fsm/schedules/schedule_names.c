/* See schedule_names.h. */
#include "core/fsm/schedules/schedule_names.h"

#include "base/patterns.h"
#include "lib/codec/wire.h"
#include "lib/schedule/schedule_owner.h"

#include "chronos/generated/field_numbers.h"

#include <xxhash.h>

#define BITS_PER_NAME 5

uint64_t schedule_name_bits(struct slice name) {
    uint64_t hash = XXH3_64bits(name.data, name.len), bits = 0;

    for (unsigned i = 0; i < BITS_PER_NAME; i++, hash >>= 6)
        bits |= UINT64_C(1) << (hash & 63);
    return bits;
}

void schedule_names_view(struct fsm_schedule *s, const struct record_schedule *rec) {
    struct wire_reader fields = wire_reader_of(rec->spec);
    struct slice queue_keys[PATTERNS_NAME_KEYS_MAX], key, value;
    struct wire_field f;

    s->names = 0;
    s->has_after = false;
    for (size_t i = patterns_name_keys(rec->queue, queue_keys); i > 0; i--)
        s->names |= schedule_name_bits(queue_keys[i - 1]);
    while (wire_next(&fields, &f) == 0) {
        if (f.type != WIRE_LEN)
            continue;
        s->has_after |= f.number == FIELD_SCHEDULE_SPEC_AFTER;
        if (f.number == FIELD_SCHEDULE_SPEC_SKIP_DAYS)
            s->names |= schedule_name_bits(f.bytes);
        if (f.number != FIELD_SCHEDULE_SPEC_LABELS)
            continue;
        record_map_entry(f.bytes, &key, &value);
        if (slice_is(key, APP_LABEL))
            s->names |= schedule_name_bits(value);
    }
}
