#include "cli/schedule/crontab_mail.h"

#include "base/map.h"
#include "cli/schedule/cli_schedule.h"
#include "cli/specfile/crontab.h"
#include "cli/must.h"
#include "core/fsm/notify/notices.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

#include "chronos/v1/notify_service.pb-c.h"

#define EMAIL CHRONOS__V1__NOTIFIER_FORMAT__NOTIFIER_FORMAT_EMAIL
#define NAMES_TRIED 10
#define BETWEEN ", \t"

struct receivers {
    struct client *client;
    struct arena *arena;
    FILE *out;
    bool dry_run;
    const Chronos__V1__ListNotifiersResponse *there;
    struct bytesmap names; /* address -> notifier name, or "" if unavailable */
};

static const Chronos__V1__Notifier *by_name(const struct receivers *r, const char *name) {
    for (size_t i = 0; i < r->there->n_notifiers; i++)
        if (strcmp(r->there->notifiers[i]->name, name) == 0)
            return r->there->notifiers[i];
    return NULL;
}

static const Chronos__V1__Notifier *by_address(const struct receivers *r, const char *address) {
    for (size_t i = 0; i < r->there->n_notifiers; i++)
        if (r->there->notifiers[i]->format == EMAIL &&
            strcasecmp(r->there->notifiers[i]->address, address) == 0)
            return r->there->notifiers[i];
    return NULL;
}

/* Derives a notifier name, such as "ops-example.com" for ops@example.com. Appends a number if the
 * name is taken. */
static char *free_name(const struct receivers *r, const char *address) {
    char *name = NULL;

    for (unsigned i = 1; i <= NAMES_TRIED && (!name || by_name(r, name)); i++) {
        name = must_have(i == 1 ? arena_strdup(r->arena, address)
                                : arena_printf(r->arena, "%s-%u", address, i));
        for (char *p = name; *p; p++)
            if (!isalnum((unsigned char) *p) && !strchr("._-", *p))
                *p = '-';
    }
    return name;
}

/* Creates an email notifier. Returns its name, or "" after a failure or in a dry run. */
static const char *create(const struct receivers *r, const char *address) {
    Chronos__V1__CreateNotifierRequest req = CHRONOS__V1__CREATE_NOTIFIER_REQUEST__INIT;
    _cleanup_(cli_reply_freep) ProtobufCMessage *res = NULL;
    struct client_error e;

    req.name = free_name(r, address);
    req.format = EMAIL;
    /* The cast is safe because serializing the request does not modify the string. */
    req.address = (char *) (uintptr_t) address;
    req.only_named = true;
    if (!r->dry_run && cli_try(r->client, &req.base, &res, &e) != 0) {
        fprintf(stderr, "chronos: MAILTO %.256s: could not create a notifier: %s\n", address,
                e.message);
        return "";
    }
    fprintf(r->out, "+ notifier %s  emails %s when an entry fails\n", req.name, address);
    /* A dry run creates no notifier, and a schedule can name only notifiers that exist. */
    return r->dry_run ? "" : req.name;
}

static const char *receiver(struct receivers *r, const char *address) {
    struct slice key = slice_of(address, strlen(address));
    const char *name = bytesmap_get(&r->names, key);
    const Chronos__V1__Notifier *n = name ? NULL : by_address(r, address);

    if (name)
        return name;
    if (strchr(address, '@')) {
        name = n ? n->name : create(r, address);
    } else {
        fprintf(stderr, "chronos: MAILTO %.256s: not an email address; ignored\n", address);
        name = "";
    }
    must_do(bytesmap_put(&r->names, key, (void *) (uintptr_t) name));
    return name;
}

static void take(struct receivers *r, Chronos__V1__ScheduleSpec *spec, const char *mailto) {
    const struct schedule_field *to = schedule_field_of("notify_to", /* job= */ false);
    const char *p = mailto + strspn(mailto, BETWEEN);
    Chronos__V1__NotifyRule *stored = spec->notify;

    if (stored) {
        spec->notify = must_have(arena_memdup(r->arena, stored, sizeof(*stored)));
        schedule_field_clear(to, &spec->base);
    }
    while (*p) {
        size_t len = strcspn(p, BETWEEN);
        char *address = must_have(arena_printf(r->arena, "%.*s", (int) len, p));
        const char *name = receiver(r, address);
        struct errtext why;

        if (name[0] && schedule_field_count(to, &spec->base) < FSM_NOTIFY_TO_MAX)
            must_do(schedule_field_set(to, &spec->base, name, r->arena, &why));
        else if (name[0])
            fprintf(stderr,
                    "chronos: MAILTO %.256s: ignored for %s: a schedule can have at most %d "
                    "notifiers\n",
                    address, spec->name, (int) FSM_NOTIFY_TO_MAX);
        p += len;
        p += strspn(p, BETWEEN);
    }
    if (!r->dry_run && schedule_field_count(to, &spec->base) == 0)
        spec->notify = stored; /* keep the previous notifiers if none could be set up */
}

/* Fetches the existing notifiers. Returns false after printing the error. */
static bool ask(struct client *c, Chronos__V1__ListNotifiersResponse **ret) {
    Chronos__V1__ListNotifiersRequest req = CHRONOS__V1__LIST_NOTIFIERS_REQUEST__INIT;
    struct client_error e = {.message = "some nodes are too old to support notifications"};
    uint32_t level = 0;
    int r = client_feature_level(c, &level, &e);

    if (r == 0 && level >= FSM_NOTICES_LEVEL)
        r = cli_try(c, &req.base, ret, &e);
    if (!*ret)
        fprintf(
            stderr,
            "chronos: MAILTO: could not set up email, so notification settings are unchanged: %s\n",
            e.message);
    return *ret;
}

void crontab_mail_take(struct client *c, const struct schedule_list *l, bool dry_run,
                       struct arena *arena, FILE *out) {
    struct receivers r = {.client = c, .arena = arena, .out = out, .dry_run = dry_run};
    _cleanup_(cli_reply_freep) Chronos__V1__ListNotifiersResponse *there = NULL;

    bytesmap_init(&r.names);
    for (size_t i = 0; i < l->count; i++) {
        const char *mailto = schedule_spec_label(l->items[i], CRONTAB_MAILTO_LABEL);

        if (!strchr(mailto, '@'))
            continue;
        if (!there && !ask(c, &there))
            break;
        r.there = there;
        take(&r, l->items[i], mailto);
    }
    bytesmap_done(&r.names);
}
