/* Parses the expressions that start with '@': intervals, single times and aliases such as
 * @daily. */
#include <string.h>
#include <strings.h>

#include "lib/cron/civil.h"
#include "lib/cron/cron_text_internal.h"

/* Reads a duration such as "1h30m", "90s" or "2d", in seconds. Returns 0 or ERR_CONFIG. */
static int read_duration(struct text *t, int64_t *ret) {
    static const struct {
        char unit;
        int64_t seconds;
    } units[] = {{'d', 86400}, {'h', 3600}, {'m', 60}, {'s', 1}};
    size_t begin = t->at, unit = 0;
    int64_t total = 0;

    while (is_digit(peek(t))) {
        int64_t n = 0;

        if (read_digits(t, CRON_EVERY_MAX_S, &n))
            return refuse(t, begin, "the interval must be at most 366d");
        while (unit < ARRAY_LEN(units) && units[unit].unit != peek(t))
            unit++;
        if (unit == ARRAY_LEN(units))
            return refuse(t, t->at,
                          "expected a unit d, h, m or s, with larger units first (1h30m)");
        total += n * units[unit++].seconds;
        t->at++;
        if (total > CRON_EVERY_MAX_S)
            return refuse(t, begin, "the interval must be at most 366d");
    }
    if (t->at == begin)
        return refuse(t, begin, "expected an interval such as 90s, 15m or 1h30m");
    *ret = total;
    return 0;
}

static int parse_every(struct text *t, struct cron *c) {
    size_t begin = t->at;
    int rc = read_duration(t, &c->times.every_s);

    c->times.kind = CRON_EVERY;
    if (rc < 0)
        return rc;
    if (c->times.every_s < CRON_EVERY_MIN_S)
        return refuse(t, begin, "the interval must be at least 1s");
    if (take_char(t, '/')) {
        begin = t->at;
        rc = read_duration(t, &c->times.phase_s);
        if (rc < 0)
            return rc;
        if (c->times.phase_s >= c->times.every_s)
            return refuse(t, begin, "the phase must be shorter than the interval");
    }
    return 0;
}

/* Reads exactly @digits digits. Returns 0, or 1 if they are missing or out of range. */
static int read_fixed(struct text *t, size_t digits, int64_t min, int64_t max, int64_t *ret) {
    size_t begin = t->at;

    *ret = 0;
    while (is_digit(peek(t)) && t->at - begin < digits)
        *ret = *ret * 10 + (t->s[t->at++] - '0');
    return t->at - begin != digits || *ret < min || *ret > max;
}

static int read_offset(struct text *t, int64_t *ret) {
    int64_t hours = 0, minutes = 0;
    bool west = peek(t) == '-';

    *ret = 0;
    if (take_char(t, 'Z') || take_char(t, 'z'))
        return 0;
    if (!take_char(t, '+') && !take_char(t, '-'))
        return 1;
    if (read_fixed(t, 2, 0, 23, &hours) || !take_char(t, ':') || read_fixed(t, 2, 0, 59, &minutes))
        return 1;
    *ret = (hours * 3600 + minutes * 60) * (west ? -1 : 1);
    return 0;
}

static int parse_at(struct text *t, struct cron *c) {
    static const char want[] =
        "expected a time such as 2026-11-21T09:00:00Z or 2026-11-21T09:00:00+01:00";
    int64_t year, month, day, hour, minute, second, offset = 0;
    struct civil d;

    c->times.kind = CRON_AT;
    if (read_fixed(t, 4, CRON_YEAR_MIN, CRON_YEAR_MAX, &year) || !take_char(t, '-') ||
        read_fixed(t, 2, 1, 12, &month) || !take_char(t, '-') || read_fixed(t, 2, 1, 31, &day))
        return refuse(t, t->at, want);
    if (day > civil_month_days((int32_t) year, (uint8_t) month))
        return refuse(t, t->at - 2, "the month does not have that day");
    if (!take_char(t, 'T') && !take_char(t, 't') && !take_char(t, ' '))
        return refuse(t, t->at, want);
    if (read_fixed(t, 2, 0, 23, &hour) || !take_char(t, ':') || read_fixed(t, 2, 0, 59, &minute) ||
        !take_char(t, ':') || read_fixed(t, 2, 0, 59, &second))
        return refuse(t, t->at, want);
    if (peek(t) == '.')
        return refuse(t, t->at, "fractional seconds are not supported");
    if (read_offset(t, &offset))
        return refuse(t, t->at, "expected Z or an offset such as +01:00");
    d = (struct civil){.year = (int32_t) year,
                       .month = (uint8_t) month,
                       .day = (uint8_t) day,
                       .hour = (uint8_t) hour,
                       .minute = (uint8_t) minute,
                       .second = (uint8_t) second};
    c->times.at_s = civil_seconds(&d) - offset;
    return 0;
}

static bool word_is(const struct text *t, const char *word, size_t word_len) {
    size_t n = strlen(word);

    if (word_len != n)
        return false;
    for (size_t i = 0; i < n; i++)
        if (lower(t->s[t->at + i]) != word[i])
            return false;
    return true;
}

static int parse_alias(struct text *t, struct cron *c, size_t word_len) {
    static const struct {
        const char *name, *fields;
    } aliases[] = {{"@yearly", "0 0 1 1 *"}, {"@annually", "0 0 1 1 *"}, {"@monthly", "0 0 1 * *"},
                   {"@weekly", "0 0 * * 0"}, {"@daily", "0 0 * * *"},    {"@midnight", "0 0 * * *"},
                   {"@hourly", "0 * * * *"}};

    for (size_t i = 0; i < ARRAY_LEN(aliases); i++) {
        struct text fields = {.s = aliases[i].fields, .id = t->id, .reterr = t->reterr};

        if (!word_is(t, aliases[i].name, word_len))
            continue;
        fields.len = strlen(fields.s);
        t->at += word_len;
        return cron_parse_fields(&fields, c);
    }
    return refuse(t, t->at,
                  "after '@', expected yearly, annually, monthly, weekly, daily, midnight, hourly, "
                  "every INTERVAL[/PHASE], at TIME, manual or reboot");
}

int cron_parse_at_form(struct text *t, struct cron *c) {
    size_t n = 0;
    int rc;

    while (t->at + n < t->len && !is_space(t->s[t->at + n]))
        n++;
    if (word_is(t, "@manual", n) || word_is(t, "@reboot", n)) {
        c->at_boot = word_is(t, "@reboot", n);
        t->at += n;
        c->times.kind = CRON_MANUAL;
        rc = 0;
    } else if (word_is(t, "@every", n) || word_is(t, "@at", n)) {
        bool every = n == strlen("@every");

        t->at += n;
        skip_spaces(t);
        rc = every ? parse_every(t, c) : parse_at(t, c);
    } else {
        rc = parse_alias(t, c, n);
    }
    skip_spaces(t);
    if (rc == 0 && t->at < t->len)
        rc = refuse(t, t->at, "unexpected text after the expression");
    return rc;
}

static bool is_word(const char *text, const char *word) {
    return strncasecmp(text + strspn(text, " \t"), word, strlen(word)) == 0;
}

bool cron_is_reboot(const char *text) {
    return is_word(text, "@reboot");
}

bool cron_is_timeless(const char *text) {
    return is_word(text, "@manual") || cron_is_reboot(text);
}
