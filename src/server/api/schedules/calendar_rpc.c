/* CalendarService: manages the calendars that schedules skip. Thread: the loop. */
#include "server/api/schedules/schedule_rpc.h"

#include "server/api/access/access.h"

#include "chronos/v1/calendar_service.pb-c.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define LINEARIZABLE CHRONOS__V1__CONSISTENCY__CONSISTENCY_LINEARIZABLE
#define RECORD_ARENA_BYTES (8UL * 1024 * 1024)
#define TRIES_MAX 16

STATIC_ASSERT(SCHEMA_SET_CALENDAR_REQUEST_NAME_BYTES_MAX == CALENDAR_NAME_BYTES_MAX &&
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
                     "calendar set\"",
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
    char *last = arena_alloc(arena, CALENDAR_DATE_BYTES);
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
    v->in_use = c->users != 0;
    v->is_private = rec->is_private;
    v->updated_at_ms = c->updated_at_ms;
    v->updated_by = arena_strdup(arena, rec->updated_by);
    if (v->name && v->updated_by && (!with_days || view_days(c, rec->labels, arena, v)))
        return v;
    api_fail_memory(call);
    return NULL;
}

static void reply(struct api_call *call, const char *name, bool with_days, uint64_t index) {
    Chronos__V1__CalendarResponse resp = CHRONOS__V1__CALENDAR_RESPONSE__INIT;
    const struct calendar *c = find(call, name);

    if (!c) {
        fail_missing(call, name);
        return;
    }
    resp.calendar = view(call, c, with_days);
    resp.index = index;
    if (resp.calendar)
        api_answer(call, &resp.base);
}

void handle_get_calendar(struct api_call *call, void *request) {
    const Chronos__V1__GetCalendarRequest *req = request;

    reply(call, req->name, /* with_days= */ true, call->index);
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
    for (const struct fsm_schedule *s = fsm_schedule_first(fsm_of(call)); s && !call->ended;
         s = s->next) {
        Chronos__Internal__V1__ScheduleRecord *rec;
        int r;

        if (!s->skips_days)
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

/* Proposes @body, and keeps its name in call->data. */
static void propose(struct api_call *call, Chronos__Internal__V1__SetCalendar *body,
                    api_proposed_fn *then) {
    const Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(SET_CALENDAR, set_calendar, body);
    const struct calendar *old = find(call, body->name);

    if (!may_change(call, old, body->remove))
        return;
    body->checks_users = is_limited(access_token(call));
    body->users = old && body->checks_users ? old->users : 0;
    free(call->data);
    call->data = strdup(body->name);
    call->data_free = free;
    if (call->data)
        api_propose(call, &cmd, 0, then);
    else
        api_fail_memory(call);
}

/* Returns true if the command succeeded. Otherwise fails the call, or repeats @again. */
static bool succeeded(struct api_call *call, const struct replica_proposed *res,
                      api_handler *again) {
    const struct fsm_result *result = api_result(call, res);

    if (!result || result->code == FSM_OK)
        return result;
    if (result->code == FSM_NOT_FOUND)
        fail_missing(call, call->data);
    else if (result->code != FSM_VERSION_MISMATCH)
        api_fail(call, RPC_FAILED_PRECONDITION, "%s", result->reason);
    else if (call->tries++ < TRIES_MAX)
        api_read(call, LINEARIZABLE, NULL, again);
    else
        api_fail(call, RPC_ABORTED, "name: the schedules of the calendar keep changing; retry");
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

static api_handler set;

static void on_set(struct api_call *call, const struct replica_proposed *res) {
    if (succeeded(call, res, set))
        reply(call, call->data, /* with_days= */ false, res->index);
}

static void set(struct api_call *call, void *request) {
    Chronos__V1__SetCalendarRequest *req = request;
    Chronos__Internal__V1__SetCalendar body = CHRONOS__INTERNAL__V1__SET_CALENDAR__INIT;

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
    if (take_days(call, req, &body))
        propose(call, &body, on_set);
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
    propose(call, &body, on_deleted);
}
