/* Calls of ScheduleService. */
#include "cli/call/schedule_calls.h"

#include "lib/schedule/covered.h"
#include "cli/call/field_options.h"
#include "cli/call/job_level.h"
#include "lib/cron/cron.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define PAGE_SIZE 500
#define DELETE_TRIES_MAX 16
#define QUARTER_S (91 * 24 * 3600)
#define ALL_HOURS 0xffffffU

void schedule_print_warnings(const char *name, char *const *warnings, size_t count) {
    for (size_t i = 0; i < count; i++)
        text_warn("%s: %s", name, warnings[i]);
}

/* Prints the warnings of a response, and rejects one that has no schedule. */
static int check_response(Chronos__V1__ScheduleResponse **io, struct client_error *reterr) {
    if ((*io)->schedule && (*io)->schedule->spec) {
        schedule_print_warnings((*io)->schedule->spec->name, (*io)->warnings, (*io)->n_warnings);
        return 0;
    }
    chronos__v1__schedule_response__free_unpacked(*io, NULL);
    *io = NULL;
    *reterr =
        (struct client_error){.code = RPC_INTERNAL, .message = "the response contains no schedule"};
    return RPC_INTERNAL;
}

int schedule_try_get(struct client *c, const char *name, Chronos__V1__ScheduleResponse **ret,
                     struct client_error *reterr) {
    Chronos__V1__GetScheduleRequest req = CHRONOS__V1__GET_SCHEDULE_REQUEST__INIT;
    int r;

    req.name = (char *) (uintptr_t) name;
    r = cli_try(c, &req.base, ret, reterr);
    return r != 0 ? r : check_response(ret, reterr);
}

int schedule_try_create(struct client *c, Chronos__V1__ScheduleSpec *spec, bool paused,
                        const char *key, Chronos__V1__ScheduleResponse **ret,
                        struct client_error *reterr) {
    Chronos__V1__CreateScheduleRequest req = CHRONOS__V1__CREATE_SCHEDULE_REQUEST__INIT;
    int r;

    req.spec = spec;
    req.paused = paused;
    req.idempotency_key = (char *) (uintptr_t) key;
    r = job_level_check_schedule(c, spec, reterr);
    if (r == 0)
        r = cli_try(c, &req.base, ret, reterr);
    return r != 0 ? r : check_response(ret, reterr);
}

/* Whether the stored definition is what an update with a lost answer wanted. */
static bool is_updated(struct client *c, const Chronos__V1__ScheduleSpec *spec, uint64_t version,
                       Chronos__V1__ScheduleResponse **ret) {
    struct client_error ignored;
    _cleanup_(arena_done) struct arena arena = {.max_bytes = SCHEDULE_ARENA_BYTES};
    struct buf differences = {.max = 64 * 1024};
    const Chronos__V1__ScheduleSpec *stored;
    bool same;

    if (schedule_try_get(c, spec->name, ret, &ignored) != 0)
        return false;
    stored = (*ret)->schedule->spec;
    same = job_level_comparable(c, &stored, &spec, &arena, &ignored) == 0;
    schedule_spec_differences(stored, spec, &arena, &differences);
    same = same && (*ret)->schedule->version == version + 1 && differences.len == 0;
    buf_done(&differences);
    if (same)
        return true;
    chronos__v1__schedule_response__free_unpacked(*ret, NULL);
    *ret = NULL;
    return false;
}

int schedule_try_update(struct client *c, Chronos__V1__ScheduleSpec *spec, uint64_t version,
                        Chronos__V1__ScheduleResponse **ret, struct client_error *reterr) {
    Chronos__V1__UpdateScheduleRequest req = CHRONOS__V1__UPDATE_SCHEDULE_REQUEST__INIT;
    int r;

    req.spec = spec;
    req.version = version;
    r = job_level_check_schedule(c, spec, reterr);
    if (r == 0)
        r = cli_try(c, &req.base, ret, reterr);
    if (r == RPC_ABORTED && client_maybe_done(c) && version > 0 &&
        is_updated(c, spec, version, ret))
        return 0;
    return r != 0 ? r : check_response(ret, reterr);
}

static int delete_version(struct client *c, const char *name, uint64_t version,
                          bool cancel_open_runs, struct client_error *reterr) {
    Chronos__V1__DeleteScheduleRequest req = CHRONOS__V1__DELETE_SCHEDULE_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__DeleteScheduleResponse *reply = NULL;
    int r;

    req.name = (char *) (uintptr_t) name;
    req.version = version;
    req.cancel_open_runs = cancel_open_runs;
    r = cli_try(c, &req.base, &reply, reterr);
    if (r == 0)
        schedule_print_warnings(name, reply->warnings, reply->n_warnings);
    /* The second try did not find it because the first had worked. */
    return r == RPC_NOT_FOUND && client_maybe_done(c) ? 0 : r;
}

/* Always by its version: sent twice, it must not delete another schedule of the same name. */
int schedule_try_delete(struct client *c, const char *name, uint64_t version, bool cancel_open_runs,
                        struct client_error *reterr) {
    if (version > 0)
        return delete_version(c, name, version, cancel_open_runs, reterr);
    for (int tries = 1;; tries++) {
        _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *res = NULL;
        uint64_t present;
        int r = schedule_try_get(c, name, &res, reterr);

        if (r != 0)
            return r;
        present = res->schedule->version;
        r = delete_version(c, name, present, cancel_open_runs, reterr);
        /* Somebody changed it in between; whatever it is now is to go. */
        if (r != RPC_ABORTED || reterr->is_unclear || tries == DELETE_TRIES_MAX)
            return r;
    }
}

int schedule_try_pause(struct client *c, const char *name, bool paused, const char *reason,
                       struct client_error *reterr) {
    Chronos__V1__PauseScheduleRequest pause = CHRONOS__V1__PAUSE_SCHEDULE_REQUEST__INIT;
    Chronos__V1__ResumeScheduleRequest resume = CHRONOS__V1__RESUME_SCHEDULE_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__PauseScheduleResponse *reply = NULL;
    int r;

    ASSERT(name[0]); /* no name would mean all schedules */
    pause.name = resume.name = (char *) (uintptr_t) name;
    pause.reason = (char *) (uintptr_t) reason;
    r = cli_try(c, paused ? &pause.base : &resume.base, &reply, reterr);
    if (r == 0)
        schedule_print_warnings(name, reply->warnings, reply->n_warnings);
    return r;
}

bool schedule_has_own_pause(const Chronos__V1__Schedule *s) {
    if (s->own_pause)
        return s->own_pause->paused;
    return s->paused && s->pause_scope != CHRONOS__V1__PAUSE_SCOPE__PAUSE_SCOPE_ALL_SCHEDULES;
}

bool schedule_hides_own_pause(const Chronos__V1__Schedule *s) {
    return s->pause_scope == CHRONOS__V1__PAUSE_SCOPE__PAUSE_SCOPE_ALL_WORK;
}

/* ---- lists ------------------------------------------------------------------------------------
 */

static const struct schedule_field filter_labels =
    FIELD_OPTIONS_MAP(Chronos__V1__ListSchedulesRequest, labels,
                      chronos__v1__list_schedules_request__labels_entry__descriptor);

int schedule_each(struct client *c, const struct schedule_filter *f,
                  int (*each)(void *arg, const Chronos__V1__Schedule *s), void *arg) {
    Chronos__V1__ListSchedulesRequest req = CHRONOS__V1__LIST_SCHEDULES_REQUEST__INIT;
    _cleanup_(cli_pages_done) struct cli_pages pages = {
        .client = c, .what = "list", .request = &req.base};
    const Chronos__V1__ListSchedulesResponse *res;
    _cleanup_(arena_done) struct arena arena = {.max_bytes = SCHEDULE_ARENA_BYTES};
    int r = 0;

    for (size_t i = 0; r == 0 && f->labels && i < f->labels->count; i++)
        r = field_options_pair("label", &filter_labels, &req.base, f->labels->items[i], &arena);
    req.page_size = PAGE_SIZE;
    req.name_prefix = (char *) (uintptr_t) (f->prefix ? f->prefix : "");
    req.search = (char *) (uintptr_t) (f->search ? f->search : "");
    req.only_paused = f->only_paused;
    req.only_alarmed = f->only_alarmed;
    req.only_unwell = f->only_unwell;
    req.only_by_host = f->only_by_host;
    req.next_before_ms = f->next_before_ms;
    req.consistency = f->stale ? CHRONOS__V1__CONSISTENCY__CONSISTENCY_STALE
                               : CHRONOS__V1__CONSISTENCY__CONSISTENCY_LINEARIZABLE;
    while (r == 0 && (res = cli_next_page(&pages)))
        for (size_t i = 0; r == 0 && i < res->n_schedules; i++)
            r = res->schedules[i]->spec ? each(arg, res->schedules[i]) : 0;
    return r != 0 ? r : pages.exit_code;
}

/* ---- small things -----------------------------------------------------------------------------
 */

/* Returns true if this host's time differs from UTC in any season. */
static bool has_local_offset(void) {
    const time_t now = time(NULL);
    struct tm local;

    tzset();
    for (time_t quarter = 0; quarter < 4; quarter++)
        if (localtime_r(&(time_t){now + quarter * QUARTER_S}, &local) && local.tm_gmtoff != 0)
            return true;
    return false;
}

/* Returns true if the expression @text selects only some hours or days. */
static bool depends_on_zone(const char *text) {
    struct errtext ignored;
    struct cron c;

    return cron_parse(text, "", /* and_days= */ false, &c, &ignored) == 0 &&
           c.times.kind == CRON_CALENDAR &&
           (c.times.hours != ALL_HOURS || !c.times.day_star || !c.times.weekday_star);
}

bool schedule_lacks_zone(const Chronos__V1__ScheduleSpec *spec) {
    for (size_t i = 0; !spec->time_zone[0] && i < spec->n_cron; i++)
        if (depends_on_zone(spec->cron[i]))
            return has_local_offset();
    return false;
}

bool schedule_changed_since(struct client *c, const char *name, uint64_t revision, int64_t ms) {
    _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *res = NULL;
    struct client_error ignored;

    return schedule_try_get(c, name, &res, &ignored) == 0 &&
           (revision > 0 ? res->schedule->revision > revision : res->schedule->updated_at_ms > ms);
}

int64_t schedule_last_completed_ms(struct client *c, const char *name) {
    _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *res = NULL;
    struct client_error ignored;

    return schedule_try_get(c, name, &res, &ignored) == 0 ? res->schedule->last_completed_tick_ms
                                                          : 0;
}

bool schedule_warn_of_repeat(const char *name, int64_t last_ms, int64_t from_ms) {
    struct errtext text;

    if (last_ms <= from_ms)
        return false;
    (void) fflush(stdout);
    text_warn("%s: %s", name, covered_repeat_text(last_ms / 1000, &text));
    return true;
}

int schedule_read_file(const char *path, size_t bytes_max, char **ret, size_t *ret_len) {
    bool is_input = strcmp(path, "-") == 0;
    FILE *f = is_input ? stdin : fopen(path, "re");
    struct buf b;
    char chunk[65536];
    size_t n;
    int r = 0;

    if (!f)
        return cli_usage("%s: %s", path, strerror(errno));
    buf_init(&b, bytes_max + 2);
    while (r == 0 && (n = fread(chunk, 1, sizeof(chunk), f)) > 0)
        r = buf_append(&b, chunk, n);
    if (r == 0 && ferror(f))
        r = -errno;
    if (!is_input)
        (void) fclose(f);
    if (r == 0)
        r = buf_append(&b, "", 1);
    if (r < 0) {
        buf_done(&b);
        path = is_input ? "standard input" : path;
        if (r == ERR_LIMIT)
            return cli_usage("%s: the file is too large; the limit is %zuMiB", path,
                             bytes_max >> 20);
        return cli_usage("%s: %s", path, err_name(r));
    }
    *ret_len = b.len - 1;
    *ret = (char *) TAKE_PTR(b.data);
    return 0;
}
