/* Goal: in every dialect, the schedule of an entry has exactly the ticks that cron gives it, also
 * after an export and after an edit. Method: generate the values of each field together with their
 * spelling, and apply cron's rule to those values; CHRONOS_SEED. */
#include "base/rand.h"
#include "crontab/syntax/crontab.h"
#include "crontab/syntax/crontab_grammar.h"
#include "lib/cron/cron.h"
#include "unit/seed.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <time.h>

#include <cmocka.h>

enum { MINUTE, HOUR, DAY, MONTH, WEEKDAY, FIELDS };
#define FIRST_DAY_S 1830297600LL /* 2028-01-01, in a leap year */
#define DAYS 500

static const int lowest[] = {0, 0, 1, 1, 0}, highest[] = {59, 23, 31, 12, 7};

struct times {
    bool has[FIELDS][60], has_star[FIELDS];
    bool is_portable; /* every cron accepts it */
    const char *text;
};

static const char *spell(struct rng *rng, int field, int value, struct arena *arena) {
    const char *names =
        field == MONTH ? "...JanFEBmaraprmayjunjulaugsepoctnovdec" : "sunMONtueWedthufrisat";

    if (rng_below(rng, 3) == 0 && (field == MONTH || (field == WEEKDAY && value < 7)))
        return arena_printf(arena, "%.3s", names + 3 * (size_t) value);
    return arena_printf(arena, "%0*d", (int) rng_range(rng, 1, 2), value);
}

static const char *add_item(struct rng *rng, int f, struct times *t, struct arena *arena) {
    const uint64_t kind = rng_below(rng, 4), count = (uint64_t) highest[f] + !lowest[f];
    int first = lowest[f] + (int) rng_below(rng, count), last = first, step = 1;
    const char *text = spell(rng, f, first, arena);

    if (kind <= 1) {
        first = lowest[f];
        last = highest[f];
        text = "*";
    } else if (kind == 2) {
        last = lowest[f] + (int) rng_below(rng, count);
        text = arena_printf(arena, "%s-%s", text, spell(rng, f, last, arena));
    }
    if (kind <= 2 && rng_below(rng, 3) > 0) {
        step = (int) rng_range(rng, 1, rng_below(rng, 4) ? count + 1 : 20000);
        text = arena_printf(arena, "%s/%d", text, step);
    }
    t->is_portable &= first <= last && (kind != 2 || step == 1);
    for (int v = first; v <= last; v += step)
        t->has[f][f == WEEKDAY ? v % 7 : v] = true;
    return text;
}

static struct times random_times(struct rng *rng, struct arena *arena) {
    struct times t = {.text = "", .is_portable = true};

    for (int f = MINUTE; f < FIELDS; f++) {
        const char *field = add_item(rng, f, &t, arena);

        for (uint64_t n = rng_below(rng, 2) * rng_below(rng, 4); n > 0; n--)
            field = arena_printf(arena, "%s,%s", field, add_item(rng, f, &t, arena));
        for (int n = f == WEEKDAY && rng_below(rng, 20) == 0 ? 70 : 0; n > 0; n--) {
            field = arena_printf(arena, "%s,3", field);
            t.has[f][3] = true;
            t.is_portable = false;
        }
        t.has_star[f] = field[0] == '*';
        t.text = arena_printf(arena, "%s%s ", t.text, field);
    }
    return t;
}

static bool cron_runs(const struct times *t, time_t at) {
    struct tm tm;
    bool day, weekday;

    (void) gmtime_r(&at, &tm);
    day = t->has[DAY][tm.tm_mday];
    weekday = t->has[WEEKDAY][tm.tm_wday];
    return t->has[MINUTE][tm.tm_min] && t->has[HOUR][tm.tm_hour] && t->has[MONTH][tm.tm_mon + 1] &&
           (t->has_star[DAY] || t->has_star[WEEKDAY] ? day && weekday : day || weekday);
}

static int first_value(const struct times *t, int field) {
    int v = 0;

    while (v < highest[field] && !t->has[field][v])
        v++;
    return v;
}

/* Compares one time of every day, and every minute of the first day that has a tick. @s is NULL if
 * the entry has got no schedule. */
static void expect_ticks(const struct times *t, const Chronos__V1__ScheduleSpec *s) {
    const int64_t time_s = first_value(t, HOUR) * 3600 + first_value(t, MINUTE) * 60;
    int64_t next = s ? 0 : CRON_NEVER;
    bool is_first = true;
    struct cron c;

    if (s)
        assert_int_equal(cron_parse(s->cron[0], "",
                                    s->day_match == CHRONOS__V1__DAY_MATCH__DAY_MATCH_AND, &c,
                                    NULL),
                         0);
    for (int64_t day = FIRST_DAY_S; day < FIRST_DAY_S + DAYS * 86400LL; day += 86400) {
        const bool is_whole = is_first && cron_runs(t, day + time_s);

        is_first &= !is_whole;
        for (int64_t at = day + (is_whole ? 0 : time_s); at < day + (is_whole ? 86400 : time_s + 1);
             at += 60) {
            next = next < at ? cron_next(&c.times, NULL, CRON_DST_LITERAL, at - 1, NULL) : next;
            if (cron_runs(t, at) != (next == at))
                fail_msg("%sbecame %s, and differs at %lld", t->text, s ? s->cron[0] : "nothing",
                         (long long) at);
        }
    }
}

/* Returns the schedule of @text, or NULL. No entry that cron runs may be refused. */
static Chronos__V1__ScheduleSpec *read_entry(const struct cron_dialect *d, const char *text,
                                             struct arena *arena) {
    _cleanup_(buf_done) struct buf notes = {.max = 1 << 16}, lost = {.max = 1 << 16};
    const struct crontab_options o = {
        .name = "tab", .time_zone = "UTC", .prefix = "", .dialect = *d, .lost = &lost};
    struct schedule_list l = {0};
    struct errtext why;

    if (crontab_read(text, strlen(text), &o, arena, &l, &notes, &why) != 0 && lost.len > 0)
        fail_msg("%s", why.s);
    return l.count > 0 ? l.items[0] : NULL;
}

static void check_export(const struct cron_dialect *d, const struct times *t,
                         Chronos__V1__ScheduleSpec *s, struct arena *arena) {
    _cleanup_(buf_done) struct buf out = {.max = 1 << 16};
    struct schedule_list l = {0};

    schedule_list_add(&l, s, "", SCHEDULE_PAUSE_UNSAID, arena);
    assert_int_equal(crontab_write(&l, /* user_column= */ false, NULL, arena, &out), 0);
    assert_int_equal(buf_append(&out, "", 1), 0);
    expect_ticks(t, read_entry(d, (const char *) out.data, arena));
}

static void check_dialect(const struct cron_dialect *d, struct rng *rng) {
    _cleanup_(arena_done) struct arena arena = {0};
    Chronos__V1__ScheduleSpec *edited;
    size_t compared = 0;

    arena_init(&arena, 1 << 28);
    edited = read_entry(d, "@daily true\n", &arena);
    while (compared < 200) {
        const struct times t = random_times(rng, &arena);
        const char *line = arena_printf(&arena, "%strue", t.text);
        Chronos__V1__ScheduleSpec *s;

        if (d->name ? crontab_grammar_fault(d, line, /* user_column= */ false) != NULL
                    : !t.is_portable)
            continue;
        compared++;
        s = read_entry(d, arena_printf(&arena, "%s\n", line), &arena);
        expect_ticks(&t, s);
        if (!s)
            continue;
        check_export(d, &t, s, &arena);
        assert_int_equal(cron_entry_take(edited, s, &arena), 0);
        expect_ticks(&t, edited);
    }
}

static void test_ticks(void **state) {
    struct rng rng = rng_seed(test_seed());
    const struct cron_dialect *d = cron_dialects;

    (void) state;
    do /* the zeroed last row accepts the syntax of all daemons */
        check_dialect(d, &rng);
    while (d++->name);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_ticks)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
