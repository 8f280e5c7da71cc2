/* The reader of crontabs on any bytes, with and without a user column: it refuses with a sentence
 * or accepts, and what it accepts is written as a crontab that is accepted again, with as many
 * schedules as were not left out. The same bytes are also searched for passwords. */
#include "fuzz.h"

#include "crontab/syntax/crontab.h"
#include "lib/secrets/passwords.h"

#include <string.h>

#define ARENA_BYTES ((size_t) 1024 * 1024 * 1024)

static int read_tab(const char *text, size_t len, bool user_column, struct arena *arena,
                    struct schedule_list *ret) {
    const struct crontab_options o = {
        .name = "fuzz", .time_zone = "UTC", .prefix = "p-", .user_column = user_column};
    struct errtext why = {""};
    struct buf notes;
    int r;

    buf_init(&notes, ARENA_BYTES);
    r = crontab_read(text, len, &o, arena, ret, &notes, &why);
    ASSERT(r == 0 || why.s[0] != '\0');
    buf_done(&notes);
    return r;
}

/* Checks that the passwords are in order and not empty. @arg points to the end of the last one. */
static void check_password(void *arg, size_t start, size_t end) {
    size_t *last = arg;

    ASSERT(*last <= start && start < end);
    *last = end;
}

/* The bits of @mode select the scope, and whether @text is a shell line or an argument. */
static void find_passwords(struct slice text, unsigned mode) {
    const struct passwords_word w = {text, slice_of_text(mode & 1 ? "mysql" : ""),
                                     slice_of_text(mode & 2 ? "-c" : "--password")};
    size_t last = 0;

    (void) passwords_find(&w, (enum passwords_scope)(mode / 4 % 3), check_password, &last);
    ASSERT(last <= text.len);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct schedule_list l = {0}, again = {0};
    struct arena arena;
    struct buf b;
    bool user_column;

    if (size < 1 || size > 16384)
        return 0;
    find_passwords(slice_of(data + 1, size - 1), data[0] / 2U);
    user_column = data[0] & 1;
    arena_init(&arena, ARENA_BYTES);
    buf_init(&b, ARENA_BYTES);
    if (read_tab((const char *) data + 1, size - 1, user_column, &arena, &l) == 0) {
        size_t left_out = crontab_write(&l, user_column, /* default_user= */ NULL, &arena, &b);

        ASSERT(read_tab((const char *) b.data, b.len, user_column, &arena, &again) == 0);
        ASSERT(again.count + left_out == l.count);
    }
    buf_done(&b);
    arena_done(&arena);
    return 0;
}
