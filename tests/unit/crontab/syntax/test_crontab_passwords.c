/* Goal: no part of a password, a variable's value or the input appears in a masked entry, in its
 * notification or in its name. Method: generate entries with random quoting, nesting and wrappers.
 * Only the secrets contain the letters Q and Z. */
#include "base/rand.h"
#include "crontab/syntax/crontab.h"
#include "crontab/syntax/crontab_name.h"
#include "lib/job/job_payload.h"
#include "lib/secrets/masked.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#define SECRET_LETTERS "QZ"
#define PICK(g, list) ((list)[rng_range(&(g)->rng, 0, ARRAY_LEN(list) - 1)])

struct generator {
    struct rng rng;
    struct arena arena;
};

/* Returns @text as one shell word, which consists of parts with different quoting. */
static const char *quote(struct generator *g, const char *text, bool in_parts) {
    static const char *const marks[] = {"", "'", "\""};
    char *out = arena_alloc(&g->arena, 6 * strlen(text) + 3), *end = out;
    /* Only Chronos quotes the input of an entry, and always with single quotes. */
    const char *mark = strstr(text, "exec <<'CRON_INPUT") ? "'" : PICK(g, marks);

    end = stpcpy(end, mark);
    for (const char *p = text; *p; p++) {
        if (in_parts && rng_range(&g->rng, 0, 5) == 0) {
            end = stpcpy(end, mark);
            mark = PICK(g, marks);
            end = stpcpy(end, mark);
        }
        if (*mark == '\'' && *p == '\'') {
            end = stpcpy(end, "'\\''");
            continue;
        }
        if (*mark != '\'' && strchr(*mark ? "$`\"\\" : " \t;&|<>(){}#$`'\"\\", *p))
            *end++ = '\\';
        *end++ = *p;
    }
    (void) stpcpy(end, mark);
    return out;
}

static const char *secret(struct generator *g) {
    static const char *const parts[] = {"Q", " ", "'", "\"", "\\", "&", ";",  "|", "$", "$(",
                                        ")", "`", "#", "<<", "=",  "@", "\t", ":", "{", "\351"};
    const char *text = "";

    for (uint64_t n = rng_range(&g->rng, 1, 4); n > 0; n--)
        text = arena_printf(&g->arena, "%s%s%s", text, PICK(g, parts), n % 2 ? "Z" : "");
    return arena_printf(&g->arena, "%s%s", rng_range(&g->rng, 0, 1) || *text == '$' ? "Q" : "",
                        text);
}

static const char *command(struct generator *g) {
    static const char *const forms[][2] = {
        {"PGPASSWORD=", " psql db"},     {"export PGPASSWORD=", "; psql db"},
        {"mysql -u r -p", " db"},        {"mysqldump --password=", " db"},
        {"php artisan --token ", " db"}, {"sshpass -p ", " ssh db"},
        {"redis-cli -a ", " save"},      {"curl -u ann:", " db"},
        {"wget ftp://ann:", "@db/x"}};
    static const char *const tails[] = {
        "", "", "", "$(echo Q 'Z)')Q", "\"$(echo \"Q Z\")\"", "`echo Q Z`"};
    static const char *const shells[] = {"sh -c", "su pg -c", "flock /run/x -c", "eval", "ssh db"};
    const char *const *form = PICK(g, forms);
    const char *word = quote(g, secret(g), true);
    const char *text = arena_printf(&g->arena, "%s%s%s%s", form[0], word, PICK(g, tails), form[1]);

    for (uint64_t n = rng_range(&g->rng, 0, 3); n > 0; n--) {
        word = quote(g, text, rng_range(&g->rng, 0, 3) == 0);
        text = arena_printf(&g->arena, "%s %s", PICK(g, shells), word);
    }
    return text;
}

static const char *crontab(struct generator *g) {
    static const char *const shells[] = {"", "SHELL=/bin/bash\n"};
    static const char *const variables[] = {"", "", "CHRONOS_X=Q'Z; Q\n", "AUTH=\351Q Z\351Q\n"};
    static const char *const ends[] = {"", "", " caf\351", "%it's \"Q%CRON_INPUT%Z", "%\351Q"};
    const char *text = command(g), *shell = PICK(g, shells), *variable = PICK(g, variables);
    char *escaped = arena_zalloc(&g->arena, 2 * strlen(text) + 1), *end = escaped;

    for (const char *p = text; *p; p++) { /* cron reads two backslashes as one */
        if (*p == '\\')
            *end++ = '\\';
        *end++ = *p;
    }
    return arena_printf(&g->arena, "%s%s* * * * * %s%s\n", shell, variable, escaped, PICK(g, ends));
}

static void assert_no_secret(const char *shown, const char *source) {
    if (strpbrk(shown, SECRET_LETTERS))
        fail_msg("%s\nis shown as\n%s", source, shown);
}

static void test_random_entries(void **state) {
    const struct crontab_options o = {
        .name = "tab", .time_zone = "UTC", .prefix = "", .is_lenient = true};

    (void) state;
    for (uint64_t seed = 0; seed < 2000; seed++) {
        struct generator g = {.rng = rng_seed(seed)};
        struct schedule_list l;
        struct errtext why;
        struct buf notes;
        Chronos__V1__JobSpec *job;
        const char *text, *line = "";
        char *const *words;

        arena_init(&g.arena, 1U << 24);
        buf_init(&notes, 1U << 16);
        text = crontab(&g);
        assert_int_equal(crontab_read(text, strlen(text), &o, &g.arena, &l, &notes, &why), 0);
        job = l.items[0]->job;
        assert_no_secret(crontab_program_name(crontab_command_text(job, &g.arena), &g.arena), text);
        /* A notification has a single line, with quoted arguments. */
        for (size_t i = 0, count = job_payload_words(job, &words); i < count; i++)
            line = count == 1 ? words[0]
                              : arena_printf(&g.arena, "%s %s", line, quote(&g, words[i], false));
        assert_no_secret(masked_command_line(line, &g.arena), line);
        assert_int_equal(masked_hide(job, &g.arena), 0);
        assert_true(masked_any(job));
        for (size_t i = job_payload_words(job, &words); i-- > 0;)
            assert_no_secret(words[i], text);
        buf_done(&notes);
        arena_done(&g.arena);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_random_entries)};

    return cmocka_run_group_tests_name("crontab_passwords", tests, NULL, NULL);
}
