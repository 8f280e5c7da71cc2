/* The pairing of crontab entries with their schedules, and the reports about pauses.
 * Method: the passes of the mirror run against a list of schedules in memory. */
#include "base/rand.h"
#include "crontab/import/crontab_import.h"
#include "cli/must.h"
#include "unit/seed.h"

#include <stdarg.h>
#include <setjmp.h>
#include <string.h>
#include <cmocka.h>

#define SCHEDULES_MAX 64
#define ENTRIES_MAX 8
#define PROD "DB=prod\n0 2 * * * root rec $DB\n"
#define STAGING "DB=staging\n0 2 * * * root rec $DB\n"
#define LINE(command) "0 2 * * * root " command "\n"

struct world {
    struct arena arena;
    Chronos__V1__Schedule schedules[SCHEDULES_MAX];
    size_t count;
    size_t of_entry[ENTRIES_MAX]; /* the schedule of each entry after the last pass */
    const char *report;
};

static void store(struct world *w, const struct import *m) {
    for (size_t k = 0; k < w->count; k++)
        if (w->schedules[k].spec->end_ms == 0)
            w->schedules[k].spec->end_ms = cli_now_ms();
    for (size_t i = 0; i < m->count; i++) {
        size_t k = 0;

        while (k < m->ours.count && m->ours.items[k] != m->entries[i].stored)
            k++;
        if (!m->entries[i].stored) {
            assert_true(w->count < SCHEDULES_MAX);
            k = w->count++;
            chronos__v1__schedule__init(&w->schedules[k]);
        }
        w->schedules[k].spec = schedule_spec_copy(m->entries[i].spec, &w->arena);
        w->of_entry[i] = k;
    }
}

static void read_file(struct import *m, const char *path, const char *text, struct buf *notes) {
    const struct crontab_file f = {.path = path,
                                   .identity =
                                       must_have(arena_printf(&m->arena, "/etc/cron.d/%s", path)),
                                   .text = text};
    const struct crontab_options o = import_reader_options(m, &f);
    struct schedule_list list;

    assert_int_equal(crontab_read(text, strlen(text), &o, &m->arena, &list, notes, NULL), 0);
}

/* A form feed in @text separates the files "tab" and "other". */
static void pass(struct world *w, const char *text) {
    static const struct import_options options = {
        .host = "h", .time_zone = "UTC", .is_migration = true};
    char *rest = must_have(arena_strdup(&w->arena, text));
    _cleanup_(import_done) struct import m = {0};
    _cleanup_(buf_done) struct buf notes = {0};

    assert_int_equal(import_init(&m, &options, "cron"), 0);
    m.installation = "i";
    buf_init(&notes, 65536);
    read_file(&m, "tab", strsep(&rest, "\f"), &notes);
    read_file(&m, "other", rest ? rest : "", &notes);
    for (size_t i = 0; i < m.count; i++)
        schedule_field_put(schedule_field_of("labels", /* job= */ false), &m.entries[i].spec->base,
                           CRONTAB_ENTRY_LABEL, "i-t-j", &m.arena);
    for (size_t k = 0; k < w->count; k++)
        (void) match_add_stored(&m, &w->schedules[k]);
    match_offline(&m);
    notes.len = 0;
    import_review_pauses(&m, /* creates_paused= */ false, &notes);
    must_do(buf_append(&notes, "", 1));
    w->report = must_have(arena_strdup(&w->arena, (const char *) notes.data));
    store(w, &m);
}

/* Goal: the pause of the first entry follows that entry, and doubtful edits stay reported. */
static void test_edits(void **state) {
    static const struct {
        const char *before, *after;
        const char *states; /* of the entries afterwards: paused or running */
        const char *report; /* a part of it, or NULL if there is none */
    } cases[] = {
        {PROD STAGING, STAGING PROD, "rp", NULL},
        {PROD, STAGING PROD, "rp", NULL},
        {PROD STAGING, STAGING, "r", NULL},
        {PROD "DB=staging\n0 3 * * * root rec $DB\n", "DB=prod\n0 3 * * * root rec $DB\n" STAGING,
         "pr", NULL},
        {LINE("xargs rec%a") LINE("xargs rec%b"), LINE("xargs rec%b") LINE("xargs rec%a"), "rp",
         NULL},
        {"A=1\n" PROD STAGING, "A=2\nSHELL=/bin/bash\n" STAGING PROD, "rp", NULL},
        {PROD, "MAILTO=ann\nPATH=/bin\n" PROD, "p", NULL},
        {"# chronos: one\n" LINE("rec a"), "# chronos: one\n" LINE("rec b") LINE("rec a"), "rp",
         NULL},
        {PROD, STAGING, "p", "tab:2: the entry has changed"},
        {PROD STAGING, "DB=test\n" LINE("rec $DB") STAGING, "pr", "tab:2: the entry has changed"},
        {LINE("rec%a"), LINE("rec%b"), "p", "tab:1: the entry has changed"},
        {LINE("rec a"), LINE(". /etc/profile; rec a"), "p", "tab:1: the entry has changed"},
        {LINE("rec db2 --password=OLD"),
         LINE("rec db3 --password=OLD") LINE("rec db2 --password=NEW"), "rp",
         "tab:2: the entry has changed, and does not run because h-rec is paused, but tab:1 "
         "(h-rec-2) runs"},
        {LINE("rec a"), LINE("wrap rec a"), "r",
         "h-rec has lost its entry and does not run, but tab:1 (h-wrap) runs"},
        {LINE("rec a"), "0 2 * * * ann wrap rec a\n", "r", NULL},
        {PROD STAGING, "\f" STAGING PROD, "rp", NULL},
        {LINE("rec a") LINE("rec b"), LINE("rec c") "\f0 3 * * * root rec a\n", "rp", NULL},
        {PROD, PROD "\f" PROD, "pr", NULL},
        {PROD "\f" PROD, "\f" PROD, "r", "h-rec has lost its entry and does not run, but other:2"},
        {PROD, "\fPATH=/bin\n" PROD, "r", "h-rec has lost its entry and does not run, but other:3"},
        {LINE("rec a"), "\f" LINE("rec b") "0 2 * * * ann rec a\n", "rr",
         "h-rec has lost its entry and does not run, but other:1 (h-rec-2) runs"},
        {LINE("rec a"), "\f" LINE("sync a") "0 2 * * * ann rec a\n", "rr", NULL},
        {LINE("rec a") "\f" LINE("rec b"), "\f" LINE("rec b"), "r", NULL},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct world w = {0};

        arena_init(&w.arena, SCHEDULE_ARENA_BYTES);
        pass(&w, cases[i].before);
        w.schedules[0].paused = true;
        for (int repeat = 0; repeat < 3; repeat++) {
            pass(&w, cases[i].after);
            for (size_t k = 0; cases[i].states[k]; k++)
                if ((w.of_entry[k] == 0) != (cases[i].states[k] == 'p'))
                    fail_msg("case %zu: entry %zu has the wrong state", i, k);
            if (cases[i].report ? !strstr(w.report, cases[i].report) : w.report[0] != '\0')
                fail_msg("case %zu, pass %d: \"%s\"", i, repeat, w.report);
        }
        w.schedules[0].paused = false;
        pass(&w, cases[i].after);
        assert_string_equal(w.report, "");
        arena_done(&w.arena);
    }
}

/* Goal: a schedule that has ended returns with its entry in another file. */
static void test_move_in_two_steps(void **state) {
    struct world w = {0};

    (void) state;
    arena_init(&w.arena, SCHEDULE_ARENA_BYTES);
    pass(&w, PROD);
    w.schedules[0].paused = true;
    pass(&w, "");
    pass(&w, "\f" PROD);
    assert_int_equal(w.count, 1);
    assert_string_equal(w.report, "");
    arena_done(&w.arena);
}

/* Goal: a changed entry is reported while it has a setting that suppresses runs, until a comment
 * confirms the setting. */
static void test_restrictions(void **state) {
    static const char *const names[] = {"skip_days", "exclude", "start", "day_match", "max_runs"};
    static const char *const texts[] = {"0 3 * * * root rec a\n", LINE("rec b"), LINE("rec b"),
                                        "# chronos: h-rec\n" LINE("rec b"), LINE("rec b")};
    char word[] = "x", *words[] = {word};

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        struct world w = {0};

        arena_init(&w.arena, SCHEDULE_ARENA_BYTES);
        pass(&w, LINE("rec a"));
        for (size_t step = 0; step < ARRAY_LEN(texts); step++) {
            Chronos__V1__ScheduleSpec *s = w.schedules[0].spec;

            s->skip_days = s->exclude = words;
            s->n_skip_days = i == 0;
            s->n_exclude = i == 1;
            s->start_ms = cli_now_ms() + (i == 2 ? 3600000 : -3600000);
            if (i == 3)
                s->day_match = CHRONOS__V1__DAY_MATCH__DAY_MATCH_AND;
            s->max_runs = i == 4;
            pass(&w, texts[step]);
            if (step == 1 || step == 2 ? !strstr(w.report, names[i]) : w.report[0] != '\0')
                fail_msg("%s, step %zu: \"%s\"", names[i], step, w.report);
        }
        arena_done(&w.arena);
    }
}

/* The bits of @kind select one of 32 similar entries. */
static const char *block_of(unsigned kind, struct arena *arena) {
    return must_have(arena_printf(arena, "DB=db%u\n0 %u * * * %s rec $DB x%u%%in%u\n", kind & 1,
                                  kind >> 1 & 1, kind & 4 ? "ann" : "root", kind >> 3 & 1,
                                  kind >> 4 & 1));
}

/* Goal: an unchanged entry keeps its schedule, and a paused schedule never gets another job
 * silently. Method: random permutations, insertions and deletions; CHRONOS_SEED. */
static void test_random_edits(void **state) {
    struct rng rng = rng_seed(test_seed());

    (void) state;
    for (int round = 0; round < 150; round++) {
        size_t schedule_of[32] = {0};         /* by kind: 1 + the index, or 0 if it is absent */
        unsigned job_of[SCHEDULES_MAX] = {0}; /* by schedule: the kind without the time */
        struct world w = {0};

        arena_init(&w.arena, SCHEDULE_ARENA_BYTES);
        for (int step = 0; step < 6; step++) {
            const char *text = "";
            unsigned kinds[ENTRIES_MAX] = {0};
            size_t count = 0;

            for (unsigned kind = 0; kind < 32; kind++) {
                if (count < ENTRIES_MAX && rng_chance(&rng, schedule_of[kind] ? 700 : 100)) {
                    const size_t at = rng_below(&rng, ++count);

                    kinds[count - 1] = kinds[at];
                    kinds[at] = kind;
                } else {
                    schedule_of[kind] = 0;
                }
            }
            for (size_t i = 0; i < count; i++)
                text =
                    must_have(arena_printf(&w.arena, "%s%s", text, block_of(kinds[i], &w.arena)));
            pass(&w, text);
            for (size_t i = 0; i < count; i++) {
                const size_t k = w.of_entry[i];
                const unsigned job = kinds[i] & ~2U;

                if (schedule_of[kinds[i]])
                    assert_int_equal(schedule_of[kinds[i]], k + 1);
                /* A change of the variable alone is not reported if all entries share it. */
                if (w.schedules[k].paused && (job ^ job_of[k]) > 1)
                    assert_non_null(
                        strstr(w.report, must_have(arena_printf(&w.arena, "%s is paused",
                                                                w.schedules[k].spec->name))));
                schedule_of[kinds[i]] = k + 1;
                job_of[k] = job;
                w.schedules[k].paused = w.schedules[k].paused || rng_chance(&rng, 200);
            }
        }
        arena_done(&w.arena);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_edits),
        cmocka_unit_test(test_move_in_two_steps),
        cmocka_unit_test(test_restrictions),
        cmocka_unit_test(test_random_edits),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
