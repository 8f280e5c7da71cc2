/* CalendarService: manages the calendars that schedules skip. Thread: the loop. */
#include "server/api/schedules/schedule_rpc.h"

#include "lib/cron/civil.h"
#include "core/fsm/schedules/schedule_names.h"
#include "server/api/access/access.h"
#include "server/api/omitted.h"
#include "core/fsm/versions/versions.h"

#include "chronos/v1/calendar_service.pb-c.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define LINEARIZABLE CHRONOS__V1__CONSISTENCY__CONSISTENCY_LINEARIZABLE
#define RECORD_ARENA_BYTES (8UL * 1024 * 1024)
#define TRIES_MAX 64
#define NAMED_MAX 20 /* removed days in a message */
#define NAMED_BYTES (NAMED_MAX * (CALENDAR_DATE_BYTES + 1) + 32)
#define WESTMOST_S (12 * 3600) /* a date ends this long after it has ended in UTC */

static_assert(SCHEMA_SET_CALENDAR_REQUEST_NAME_BYTES_MAX == CALENDAR_NAME_BYTES_MAX &&
                  SCHEMA_CALENDAR_DAY_LABEL_BYTES_MAX == CALENDAR_LABEL_BYTES_MAX,
              "the schema and the records have the same limits");

static struct fsm *fsm_of(const struct api_call *call) {
    return replica_fsm(call->api->replica);
}

static const struct calendar *find(const struct api_call *call, const char *name) {
    return calendars_find(fsm_calendars(fsm_of(call)), slice_of_text(name));
}

static void fail_missing(struct api_call *call, const char *name) {
    api_fail_missing(call, "name", "calendar", name);
}

/* Returns false if the call has failed because @c is private to another scope, or if it will be
 * restarted because this node may not have applied the latest change of the calendar's sharing. */
static bool may_use(struct api_call *call, const struct calendar *c) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = RECORD_ARENA_BYTES};
    Chronos__Internal__V1__CalendarRecord *rec;
    int r;

    if (call->served->method->right == API_WORKER || access_sees_queue(access_token(call), c->name))
        return true; /* a host cannot choose the calendars of its entries */
    if (api_look_again(call))
        return false;
    r = fsm_read_calendar(fsm_of(call), c, &arena, &rec);
    if (r != 0)
        api_fail_read(call, "the calendar", r);
    else if (rec->is_private)
        api_fail(call, RPC_PERMISSION_DENIED,
                 "spec.skip_days: the calendar %s is private, and no queue of this token matches "
                 "its name; use a copy of it, or a token with a wider scope",
                 c->name);
    return !call->ended;
}

bool calendar_rpc_check_spec(struct api_call *call, const Chronos__V1__ScheduleSpec *spec) {
    for (size_t i = 0; i < spec->n_skip_days; i++) {
        const struct calendar *c = find(call, spec->skip_days[i]);

        if (c && may_use(call, c))
            continue;
        if (!c && !api_look_again(call))
            api_fail(call, RPC_FAILED_PRECONDITION,
                     "spec.skip_days: the calendar %s does not exist; create it with \"chronos "
                     "calendar set NAME FILE\"",
                     spec->skip_days[i]);
        return false;
    }
    return true;
}

/* ---- reads ----------------------------------------------------------------------------------- */

/* Adds the days of @c to @v. Each of @labels ends with a newline. Returns false if out of memory.
 */
static bool view_days(const struct calendar *c, const char *labels, struct arena *arena,
                      Chronos__V1__Calendar *v) {
    Chronos__V1__CalendarDay *days = arena_alloc(arena, (c->days_count + 1) * sizeof(*days));
    char *dates = arena_alloc(arena, (c->days_count + 1) * CALENDAR_DATE_BYTES);
    char *rest = arena_strdup(arena, labels);

    v->days = arena_alloc(arena, (c->days_count + 1) * sizeof(*v->days));
    if (!days || !dates || !rest || !v->days)
        return false;
    for (size_t i = 0; i < c->days_count; i++) {
        chronos__v1__calendar_day__init(&days[i]);
        days[i].date = calendar_print_date(c->days[i], dates + i * CALENDAR_DATE_BYTES);
        days[i].label = strsep(&rest, "\n");
        v->days[v->n_days++] = &days[i];
    }
    return true;
}

/* Returns the API message for @c, or NULL if the call has failed. */
static Chronos__V1__Calendar *view(struct api_call *call, const struct calendar *c,
                                   bool with_days) {
    struct arena *arena = &call->api->scratch;
    Chronos__V1__Calendar *v = arena_alloc(arena, sizeof(*v));
    char **weekdays = arena_alloc(arena, 7 * sizeof(*weekdays));
    char *last = arena_alloc(arena, 2UL * CALENDAR_DATE_BYTES);
    _cleanup_(arena_done) struct arena own = {.max_bytes = RECORD_ARENA_BYTES};
    Chronos__Internal__V1__CalendarRecord *rec;
    int r;

    r = v && weekdays && last ? fsm_read_calendar(fsm_of(call), c, &own, &rec) : -ENOMEM;
    if (r != 0) {
        api_fail_read(call, "the calendar", r);
        return NULL;
    }
    chronos__v1__calendar__init(v);
    v->name = arena_strdup(arena, c->name);
    v->weekdays = weekdays;
    for (unsigned i = 1; i <= 7; i++)
        if (c->weekdays >> i % 7 & 1) /* packing only reads the names */
            weekdays[v->n_weekdays++] = (char *) (uintptr_t) calendar_weekday_names[i % 7];
    v->day_count = (uint32_t) c->days_count;
    if (c->days_count > 0)
        v->last_date = calendar_print_date(c->days[c->days_count - 1], last);
    if (calendar_has_recurring_tail(c))
        v->complete_until = calendar_print_date(c->complete_day, last + CALENDAR_DATE_BYTES);
    v->version = fsm_version(fsm_of(call), FSM_OBJECT_CALENDAR, slice_of_text(c->name));
    v->in_use = c->users != 0;
    v->is_private = rec->is_private;
    v->updated_at_ms = c->updated_at_ms;
    v->updated_by = arena_strdup(arena, rec->updated_by);
    if (v->name && v->updated_by && (!with_days || view_days(c, rec->labels, arena, v)))
        return v;
    api_fail_memory(call);
    return NULL;
}

/* Like view(), for the calendar @name, which may not exist. */
static Chronos__V1__Calendar *view_named(struct api_call *call, const char *name, bool with_days) {
    const struct calendar *c = find(call, name);

    if (!c)
        fail_missing(call, name);
    return c ? view(call, c, with_days) : NULL;
}

void handle_get_calendar(struct api_call *call, void *request) {
    const Chronos__V1__GetCalendarRequest *req = request;
    Chronos__V1__CalendarResponse resp = CHRONOS__V1__CALENDAR_RESPONSE__INIT;

    resp.calendar = view_named(call, req->name, /* with_days= */ true);
    resp.index = call->index;
    if (resp.calendar)
        api_answer(call, &resp.base);
}

void handle_list_calendars(struct api_call *call, _unused_ void *request) {
    Chronos__V1__ListCalendarsResponse resp = CHRONOS__V1__LIST_CALENDARS_RESPONSE__INIT;
    const struct calendars *set = fsm_calendars(fsm_of(call));
    Chronos__V1__Calendar *views[CALENDARS_MAX];

    for (size_t i = 0; i < set->count; i++) {
        views[i] = view(call, set->items[i], /* with_days= */ false);
        if (!views[i])
            return;
    }
    resp.calendars = views;
    resp.n_calendars = set->count;
    resp.index = call->index;
    api_answer(call, &resp.base);
}

/* ---- writes ---------------------------------------------------------------------------------- */

static bool is_limited(const struct fsm_token *t) {
    return access_is_scoped(t) || (t && t->kinds != 0);
}

/* Fails the call and returns false if a schedule outside the caller's scope uses @c or, with
 * @removing, if any schedule does. */
static bool may_change(struct api_call *call, const struct calendar *c, bool removing) {
    const struct fsm_token *t = access_token(call);
    _cleanup_(arena_done) struct arena arena = {.max_bytes = RECORD_ARENA_BYTES};

    if (!c || c->users == 0 || (!removing && !is_limited(t)))
        return true;
    const uint64_t bits = schedule_name_bits(slice_of_text(c->name));

    for (const struct fsm_schedule *s = fsm_schedule_first(fsm_of(call)); s && !call->ended;
         s = s->next) {
        Chronos__Internal__V1__ScheduleRecord *rec;
        int r;

        if (!s->skips_days || !schedule_may_name(s, bits))
            continue;
        arena_clear(&arena);
        r = fsm_read_schedule(fsm_of(call), s->seq, &arena, &rec);
        if (r == 0 && !fsm_spec_names_calendar(slice_of(rec->spec.data, rec->spec.len), c->name))
            continue;
        r = r == 0 ? access_may_change_schedule(t, rec, &arena) : r < 0 ? r : ERR_CORRUPT;
        if (r < 0)
            api_fail_read(call, "a schedule", r);
        else if (r == 0)
            api_fail(call, RPC_PERMISSION_DENIED,
                     "name: a schedule outside the scope of the token %s uses the calendar %s; ask "
                     "an admin to make the change, or use a calendar with another name",
                     t->name, c->name);
        else if (removing)
            api_fail(call, RPC_FAILED_PRECONDITION,
                     "name: the schedule %s uses the calendar %s; update or delete the schedule "
                     "first",
                     rec->name, c->name);
    }
    return !call->ended;
}

/* Proposes @body. call->data becomes a copy of the calendar that it replaces, or an empty one. */
static void propose(struct api_call *call, Chronos__Internal__V1__SetCalendar *body,
                    struct api_condition condition, api_proposed_fn *then) {
    const Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(SET_CALENDAR, set_calendar, body);
    const struct calendar *old = find(call, body->name);
    const size_t bytes = sizeof(*old) + (old ? old->days_count * sizeof(old->days[0]) : 0);
    struct calendar *copy;

    body->checks_users = is_limited(access_token(call));
    body->users = old && body->checks_users ? old->users : 0;
    free(call->data);
    call->data = copy = calloc(1, bytes);
    call->data_free = free;
    if (!copy) {
        api_fail_memory(call);
        return;
    }
    if (old)
        memcpy(copy, old, bytes);
    (void) snprintf(copy->name, sizeof(copy->name), "%s", body->name);
    api_propose_if(call, &cmd, condition, then);
}

/* Returns true if the command succeeded. Otherwise fails the call, or repeats @again. */
static bool succeeded(struct api_call *call, const struct replica_proposed *res,
                      api_handler *again) {
    const struct fsm_result *result = api_result(call, res);

    if (!result || result->code == FSM_OK)
        return result;
    if (result->code == FSM_NOT_FOUND)
        fail_missing(call, ((const struct calendar *) call->data)->name);
    else if (result->code != FSM_VERSION_MISMATCH)
        api_fail(call, RPC_FAILED_PRECONDITION, "%s", result->reason);
    else if (call->tries++ < TRIES_MAX)
        api_read(call, LINEARIZABLE, NULL, again);
    else
        api_fail(call, RPC_ABORTED, "name: the calendar or its schedules keep changing; retry");
    return false;
}

static int compare_dates(const void *a, const void *b) {
    const Chronos__V1__CalendarDay *const *x = a, *const *y = b;

    return strcmp((*x)->date, (*y)->date);
}

/* Converts the days of @req, which it sorts, into @body. Returns false if the call has failed. */
static bool take_days(struct api_call *call, Chronos__V1__SetCalendarRequest *req,
                      Chronos__Internal__V1__SetCalendar *body) {
    char *end = arena_alloc(&call->api->scratch, req->n_days * (CALENDAR_LABEL_BYTES_MAX + 1) + 1);

    body->labels = end;
    body->days.len = 4 * req->n_days;
    body->days.data = arena_alloc(&call->api->scratch, body->days.len + 1);
    if (!end || !body->days.data)
        return api_fail_memory(call);
    *end = '\0';
    if (req->n_days > 0)
        qsort(req->days, req->n_days, sizeof(*req->days), compare_dates);
    for (size_t i = 0; i < req->n_days; i++) {
        int32_t day;

        if (!calendar_parse_date(req->days[i]->date, &day))
            return api_fail(call, RPC_INVALID_ARGUMENT,
                            "days: \"%s\" is not a date from 1970 to 2199 in the form YYYY-MM-DD",
                            req->days[i]->date);
        if (i > 0 && compare_dates(&req->days[i - 1], &req->days[i]) == 0)
            return api_fail(call, RPC_INVALID_ARGUMENT, "days: %s occurs twice",
                            req->days[i]->date);
        put_le32(body->days.data + 4 * i, (uint32_t) day);
        end = stpcpy(stpcpy(end, req->days[i]->label), "\n");
    }
    return true;
}

/* Returns the first day that is not yet over in every time zone. */
static int64_t first_upcoming_day(struct api *api) {
    return (replica_wall(api->replica).ms / 1000 - WESTMOST_S) / CIVIL_SECONDS_PER_DAY;
}

/* Lists the weekdays and the upcoming dates that @a has and @b lacks, in the scratch arena. Returns
 * NULL if memory is exhausted. */
static char **difference(struct api *api, const struct calendar *a, const struct calendar *b,
                         size_t *ret_count) {
    const int64_t today = first_upcoming_day(api);
    char **list = arena_alloc(&api->scratch, (a->days_count + 7) * sizeof(*list));
    char *dates = arena_alloc(&api->scratch, (a->days_count + 1) * CALENDAR_DATE_BYTES);
    size_t n = 0;

    if (!list || !dates)
        return NULL;
    for (unsigned i = 1; i <= 7; i++)
        if ((a->weekdays & ~b->weekdays) >> i % 7 & 1) /* packing only reads the names */
            list[n++] = (char *) (uintptr_t) calendar_weekday_names[i % 7];
    for (size_t i = 0, k = 0; i < a->days_count; i++) {
        while (k < b->days_count && b->days[k] < a->days[i])
            k++;
        if (a->days[i] >= today && (k == b->days_count || b->days[k] != a->days[i]))
            list[n++] = calendar_print_date(a->days[i], dates + i * CALENDAR_DATE_BYTES);
    }
    *ret_count = n;
    return list;
}

/* Formats the first of the @count @days in @out, and returns it. */
static const char *name_days(char *const *days, size_t count, char out[NAMED_BYTES]) {
    char *end = out;

    *end = '\0';
    for (size_t i = 0; i < MIN(count, (size_t) NAMED_MAX); i++)
        end = stpcpy(stpcpy(end, i > 0 ? ", " : ""), days[i]);
    if (count > NAMED_MAX)
        (void) snprintf(end, 32, " and %zu more", count - NAMED_MAX);
    return out;
}

static void reply_change(struct api_call *call, uint64_t index) {
    Chronos__V1__CalendarResponse resp = CHRONOS__V1__CALENDAR_RESPONSE__INIT;
    const struct calendar *old = call->data, *now = find(call, old->name);
    char named[NAMED_BYTES];
    struct errtext warning;

    resp.calendar = view_named(call, old->name, /* with_days= */ false);
    if (!resp.calendar)
        return;
    resp.removed = difference(call->api, old, now, &resp.n_removed);
    resp.added = difference(call->api, now, old, &resp.n_added);
    if (!resp.removed || !resp.added) {
        api_fail_memory(call);
        return;
    }
    errtext_set(&warning,
                "these upcoming days were removed%s: %s; if they still apply, add them again with "
                "\"chronos "
                "calendar add %s FILE\"",
                now->users != 0 ? ", so schedules no longer skip them" : "",
                name_days(resp.removed, resp.n_removed, named), old->name);
    resp.warnings = (char *[]){warning.s};
    resp.n_warnings = resp.n_removed > 0;
    resp.index = index;
    api_answer(call, &resp.base);
}

/* Makes @body fail if the calendar changes before it is applied. Returns false if the call has
 * failed. */
static bool require_unchanged(struct api_call *call, Chronos__Internal__V1__SetCalendar *body) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = RECORD_ARENA_BYTES};
    const struct calendar *c = find(call, body->name);
    Chronos__Internal__V1__CalendarRecord *rec;
    int r;

    if (!c)
        return true;
    r = fsm_read_calendar(fsm_of(call), c, &arena, &rec);
    if (r != 0)
        api_fail_read(call, "the calendar", r);
    else
        body->replaces = fsm_calendar_digest(rec->weekdays, slice_of(rec->days.data, rec->days.len),
                                             slice_of_text(rec->labels));
    return r == 0;
}

static int32_t day_at(const Chronos__Internal__V1__SetCalendar *body, size_t i) {
    return (int32_t) get_le32(body->days.data + 4 * i);
}

/* Fails the call and returns false if @body would remove weekdays or upcoming dates of @old, which
 * is in use. A correction cannot be distinguished from a request that lacks one of several files.
 */
static bool keeps_upcoming(struct api_call *call, const struct calendar *old,
                           const Chronos__Internal__V1__SetCalendar *body) {
    const size_t n = body->days.len / 4;
    struct calendar *now = arena_zalloc(&call->api->scratch, sizeof(*now) + n * sizeof(int32_t));
    char **lost, named[NAMED_BYTES];
    size_t count;

    if (!now)
        return api_fail_memory(call);
    now->weekdays = body->weekdays;
    for (; now->days_count < n; now->days_count++)
        now->days[now->days_count] = day_at(body, now->days_count);
    lost = difference(call->api, old, now, &count);
    if (!lost)
        return api_fail_memory(call);
    return count == 0 ||
           api_fail(call, RPC_FAILED_PRECONDITION,
                    "remove_upcoming: is required, because schedules use the calendar %s, and it "
                    "would lose these upcoming days: %s; to keep them, pass all files, or use "
                    "\"chronos calendar add %s FILE\"",
                    old->name, name_days(lost, count, named), old->name);
}

/* Returns the last date of @body that @old lacks, or 0. */
static int32_t last_new_day(const struct calendar *old,
                            const Chronos__Internal__V1__SetCalendar *body) {
    size_t k = old->days_count;

    for (size_t i = body->days.len / 4; i-- > 0;) {
        while (k > 0 && old->days[k - 1] > day_at(body, i))
            k--;
        if (k == 0 || old->days[k - 1] != day_at(body, i))
            return day_at(body, i);
    }
    return 0;
}

/* Returns the day up to which the dates of @c are listed, or 0 if none is. */
static int32_t listed_day(const struct calendar *c) {
    return c->complete_day == CALENDAR_ONLY_RECURRING ? 0 : calendar_complete_day(c);
}

/* Sets body->complete_day from the date @text, or if that is empty from @old, which may be NULL.
 * It is at least @least. Returns false if the call has failed. */
static bool take_complete_day(struct api_call *call, const char *text, int32_t least,
                              const struct calendar *old,
                              Chronos__Internal__V1__SetCalendar *body) {
    const size_t n = body->days.len / 4;
    int32_t day = CALENDAR_DAY_MAX;

    if (text[0] && !calendar_parse_date(text, &day))
        return api_fail(call, RPC_INVALID_ARGUMENT,
                        "complete_until: must be a date from 1970 to 2199 in the form YYYY-MM-DD");
    if (!text[0] && old && old->complete_day != 0)
        day = MAX(listed_day(old), last_new_day(old, body));
    day = MAX(day, least);
    if (n > 0 && day < day_at(body, n - 1) &&
        fsm_feature_level(fsm_of(call)) >= FSM_LISTED_DAYS_LEVEL)
        body->complete_day = (uint32_t) (day != 0 ? day : CALENDAR_ONLY_RECURRING);
    return true;
}

/* Proposes the days of @req, together with the weekdays of the stored calendar if @adds. */
static void store(struct api_call *call, Chronos__V1__SetCalendarRequest *req, bool adds,
                  api_proposed_fn *then) {
    const struct calendar *old = find(call, req->name);
    Chronos__Internal__V1__SetCalendar body = CHRONOS__INTERNAL__V1__SET_CALENDAR__INIT;

    /* cppcheck-suppress nullPointerRedundantCheck; only an existing calendar is added to */
    body.weekdays = adds ? old->weekdays : 0;
    for (size_t i = 0; i < req->n_weekdays; i++) {
        unsigned day = 0;

        while (day < 7 && strcmp(req->weekdays[i], calendar_weekday_names[day]) != 0)
            day++;
        if (day == 7) {
            api_fail(call, RPC_INVALID_ARGUMENT,
                     "weekdays[%zu]: must be mon, tue, wed, thu, fri, sat or sun", i);
            return;
        }
        body.weekdays |= 1U << day;
    }
    body.name = req->name;
    body.sharing = (uint32_t) req->sharing;
    if (body.weekdays == CALENDAR_ALL_WEEKDAYS)
        api_fail(call, RPC_INVALID_ARGUMENT, "weekdays: a calendar cannot contain all seven");
    else if (take_days(call, req, &body) &&
             take_complete_day(call, req->complete_until, adds ? listed_day(old) : 0, old, &body) &&
             may_change(call, old, /* removing= */ false) &&
             (!old || old->users == 0 || req->remove_upcoming ||
              keeps_upcoming(call, old, &body)) &&
             require_unchanged(call, &body))
        propose(call, &body, (struct api_condition){req->version, req->create_only}, then);
}

static api_handler set;

static void on_set(struct api_call *call, const struct replica_proposed *res) {
    if (succeeded(call, res, set))
        reply_change(call, res->index);
}

static void set(struct api_call *call, void *request) {
    const Chronos__V1__SetCalendarRequest *req = request;
    const struct calendar *old = find(call, req->name);
    const char *erased = NULL;

    if (old && old->weekdays != 0 && omitted_field(call, &req->base, "weekdays"))
        erased = "weekdays";
    else if (old && old->days_count > 0 && omitted_field(call, &req->base, "days"))
        erased = "days";
    if (erased)
        api_fail(call, RPC_FAILED_PRECONDITION,
                 "%s: is omitted, but the calendar has some; repeat them, or send an empty list to "
                 "remove them",
                 erased);
    else
        store(call, request, /* adds= */ false, on_set);
}

static void on_added(struct api_call *call, const struct replica_proposed *res) {
    if (succeeded(call, res, handle_add_calendar_days))
        reply_change(call, res->index);
}

void handle_add_calendar_days(struct api_call *call, void *request) {
    const Chronos__V1__AddCalendarDaysRequest *req = request;
    Chronos__V1__SetCalendarRequest all = CHRONOS__V1__SET_CALENDAR_REQUEST__INIT;
    const Chronos__V1__Calendar *old = view_named(call, req->name, /* with_days= */ true);

    if (!old)
        return;
    all.days =
        arena_alloc(&call->api->scratch, (req->n_days + old->n_days + 1) * sizeof(*all.days));
    if (!all.days) {
        api_fail_memory(call);
        return;
    }
    for (; all.n_days < req->n_days; all.n_days++)
        all.days[all.n_days] = req->days[all.n_days];
    qsort(all.days, all.n_days, sizeof(*all.days), compare_dates);
    all.complete_until = req->complete_until[0] || all.n_days == 0 ? req->complete_until
                                                                   : all.days[all.n_days - 1]->date;
    for (size_t i = 0; i < old->n_days; i++) {
        Chronos__V1__CalendarDay **same =
            bsearch(&old->days[i], all.days, req->n_days, sizeof(*all.days), compare_dates);

        if (!same)
            all.days[all.n_days++] = old->days[i];
        else if (!(*same)->label[0])
            *same = old->days[i];
    }
    all.name = req->name;
    all.weekdays = req->weekdays;
    all.n_weekdays = req->n_weekdays;
    if (all.n_days > CALENDAR_DAYS_MAX)
        api_fail(call, RPC_FAILED_PRECONDITION,
                 "days: the calendar would have more than 10,000 dates; replace it without its "
                 "past dates");
    else
        store(call, &all, /* adds= */ true, on_added);
}

void handle_set_calendar(struct api_call *call, void *request) {
    const Chronos__V1__SetCalendarRequest *req = request;

    if (schedule_rpc_is_dot_name(req->name))
        api_fail(call, RPC_INVALID_ARGUMENT, "name: " DOT_NAME_ERROR);
    else
        api_read(call, LINEARIZABLE, request, set);
}

static void on_deleted(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__DeleteCalendarResponse resp = CHRONOS__V1__DELETE_CALENDAR_RESPONSE__INIT;

    resp.index = res->index;
    if (succeeded(call, res, handle_delete_calendar))
        api_answer(call, &resp.base);
}

void handle_delete_calendar(struct api_call *call, void *request) {
    const Chronos__V1__DeleteCalendarRequest *req = request;
    Chronos__Internal__V1__SetCalendar body = CHRONOS__INTERNAL__V1__SET_CALENDAR__INIT;

    body.name = req->name;
    body.remove = true;
    if (may_change(call, find(call, req->name), /* removing= */ true))
        propose(call, &body, (struct api_condition){.version = req->version}, on_deleted);
}
