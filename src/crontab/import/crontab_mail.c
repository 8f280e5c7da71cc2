#include "crontab/import/crontab_mail.h"

#include "base/map.h"
#include "crontab/host/local_mail.h"
#include "cli/must.h"
#include "crontab/syntax/crontab.h"
#include "core/fsm/notify/notices.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

#include "chronos/v1/notify_service.pb-c.h"

#define EMAIL CHRONOS__V1__NOTIFIER_FORMAT__NOTIFIER_FORMAT_EMAIL
#define NAMES_TRIED 10
#define CREATED_MAX 1000
#define BETWEEN ", \t"

struct receivers {
    struct import *m;
    struct crontab_mail *io;
    const char *domain; /* of local users; NULL if their mail cannot be delivered */
    Chronos__V1__ListNotifiersResponse *there;
    struct bytesmap names;  /* address -> notifier name, or "" if unavailable */
    struct bytesmap locals; /* local user -> its addresses, separated by commas */
};

/* ---- notifiers ------------------------------------------------------------------------------- */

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
    struct arena *arena = &r->m->arena;
    char *name = NULL;

    for (unsigned i = 1; i <= NAMES_TRIED && (!name || by_name(r, name)); i++) {
        name = must_have(i == 1 ? arena_printf(arena, "%.64s", address)
                                : arena_printf(arena, "%.60s-%u", address, i));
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
    if (!r->io->dry_run && cli_try(r->m->client, &req.base, &res, &e) != 0) {
        fprintf(stderr, "chronos: MAILTO %.256s: could not create a notifier: %s\n", address,
                e.message);
        r->io->failed = true;
        return "";
    }
    if (!r->io->dry_run && r->io->created.count < CREATED_MAX)
        r->io->created.items[r->io->created.count++] = req.name;
    if (r->io->out)
        fprintf(r->io->out, "+ notifier %s  emails %s\n", req.name, address);
    /* A dry run creates no notifier, and a schedule can name only notifiers that exist. */
    return r->io->dry_run ? "" : req.name;
}

static const char *notifier_for(struct receivers *r, const char *address) {
    const char *name = bytesmap_get(&r->names, slice_of_text(address));
    const Chronos__V1__Notifier *n = name ? NULL : by_address(r, address);

    if (name)
        return name;
    name = n ? must_have(arena_strdup(&r->m->arena, n->name)) : create(r, address);
    must_do(bytesmap_put(&r->names, slice_of_text(address), (void *) (uintptr_t) name));
    if (!r->io->notifier && name[0])
        r->io->notifier = name;
    return name;
}

/* ---- recipients ------------------------------------------------------------------------------ */

/* Returns the next word of the list at *p, or NULL at its end. */
static const char *next_word(const char **p, struct arena *arena) {
    const char *start = *p + strspn(*p, BETWEEN);
    const size_t len = strcspn(start, BETWEEN);

    *p = start + len;
    return len > 0 ? must_have(arena_printf(arena, "%.*s", (int) len, start)) : NULL;
}

/* Returns the addresses that receive the mail of the local user @name, separated by commas. */
static const char *addresses_of(struct receivers *r, const char *name) {
    const char *list = bytesmap_get(&r->locals, slice_of_text(name));

    if (list)
        return list;
    list = r->domain ? local_mail_addresses(name, r->domain, r->m->is_local, &r->m->arena) : "";
    if (!r->domain && r->io->out) {
        _cleanup_(freep) char *shown = text_line(name);

        fprintf(stderr,
                "Output for the local user %s is kept with each run but not mailed, because %s. "
                "To mail it, specify --mail-domain.\n",
                shown,
                r->m->is_local ? "this host has no mail server" : "its mail domain is unknown");
    }
    must_do(bytesmap_put(&r->locals, slice_of_text(name), (void *) (uintptr_t) list));
    return list;
}

/* Appends the notifier for @address to the field @key of @spec. */
static void add(struct receivers *r, Chronos__V1__ScheduleSpec *spec, const char *key,
                const char *address) {
    const struct schedule_field *field = schedule_field_of(key, /* job= */ false);
    const char *name = notifier_for(r, address);
    struct errtext why;

    if (name[0] && schedule_field_count(field, &spec->base) < FSM_NOTIFY_TO_MAX)
        must_do(schedule_field_set(field, &spec->base, name, &r->m->arena, &why));
    else if (name[0] && strcmp(key, "notify_to") == 0)
        fprintf(stderr,
                "chronos: MAILTO %.256s: ignored for %s: a schedule can have at most %d "
                "notifiers\n",
                address, spec->name, (int) FSM_NOTIFY_TO_MAX);
}

/* Returns the rule that the recipients of @spec call for. */
static Chronos__V1__NotifyRule rule_of(struct receivers *r, const Chronos__V1__ScheduleSpec *spec) {
    Chronos__V1__ScheduleSpec fresh = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    const char *rest = crontab_recipients(spec), *word;

    fresh.name = spec->name;
    while ((word = next_word(&rest, &r->m->arena))) {
        const bool is_address = strchr(word, '@');
        const char *addresses = is_address ? word : addresses_of(r, word);

        /* Without a mail server, a notifier that the crontab did not ask for would only fail. */
        if (addresses[0] && !r->there->has_mail_server) {
            r->io->lacks_server = true;
            addresses = is_address ? addresses : "";
        }
        if (is_address)
            add(r, &fresh, "notify_to", word);
        while ((word = next_word(&addresses, &r->m->arena)))
            add(r, &fresh, "notify_output_to", word);
    }
    return fresh.notify ? *fresh.notify : (Chronos__V1__NotifyRule) CHRONOS__V1__NOTIFY_RULE__INIT;
}

/* Sets the recipients of @e. If MAILTO has not changed, those that are set already are kept,
 * because the user may have chosen them. */
static void take(struct receivers *r, const struct import_entry *e) {
    const char *now = crontab_recipients(e->spec),
               *before = e->stored ? crontab_recipients(e->stored) : "";
    const bool changed = strcmp(now, before) != 0;
    Chronos__V1__NotifyRule rule = CHRONOS__V1__NOTIFY_RULE__INIT, wanted;

    if (e->stored && e->stored->notify)
        rule = *e->stored->notify;
    if (!changed && rule.n_output_to > 0)
        return;
    wanted = rule_of(r, e->spec);
    if (strchr(now, '@') && wanted.n_to == 0)
        return;
    if (rule.n_to == 0 || (changed && (wanted.n_to > 0 || strchr(before, '@')))) {
        rule.to = wanted.to;
        rule.n_to = wanted.n_to;
    }
    rule.output_to = wanted.output_to;
    rule.n_output_to = wanted.n_output_to;
    e->spec->notify = chronos__v1__notify_rule__get_packed_size(&rule) > 0
                          ? must_have(arena_memdup(&r->m->arena, &rule, sizeof(rule)))
                          : NULL;
}

/* Fetches the existing notifiers. Returns false after printing the error. */
static bool fetch(struct receivers *r) {
    Chronos__V1__ListNotifiersRequest req = CHRONOS__V1__LIST_NOTIFIERS_REQUEST__INIT;
    struct client_error e;

    if (cli_try(r->m->client, &req.base, &r->there, &e) == 0)
        return true;
    fprintf(stderr,
            "chronos: MAILTO: could not set up email, so notification settings are unchanged: %s\n",
            e.message);
    r->io->failed = true;
    return false;
}

/* Lets the host mail the output of @e. Notifiers that an earlier import chose for this are dropped.
 */
static void use_sendmail(const struct import_entry *e) {
    const char *now = crontab_recipients(e->spec);
    const bool changed = !e->stored || strcmp(now, crontab_recipients(e->stored)) != 0;
    Chronos__V1__NotifyRule *rule = e->spec->notify;

    if (!changed && e->spec->job->mail_to[0])
        return;
    if (rule && !e->spec->job->mail_to[0]) {
        /* The previous addresses in MAILTO also received the failures. */
        if (changed && rule->n_output_to > 0 && e->stored &&
            strchr(crontab_recipients(e->stored), '@'))
            rule->n_to = 0;
        rule->n_output_to = 0;
    }
    if (rule && chronos__v1__notify_rule__get_packed_size(rule) == 0)
        e->spec->notify = NULL;
    e->spec->job->mail_to = (char *) (uintptr_t) now;
}

/* Returns true if the host of @e would have to mail an address from MAILTO, but has no sendmail.
 * Recipients that the user has set since the import are not replaced. */
static bool needs_cluster(const struct import *m, const struct import_entry *e) {
    const char *now = crontab_recipients(e->spec), *set = e->spec->job->mail_to;
    const bool changed = !e->stored || strcmp(now, crontab_recipients(e->stored)) != 0;

    return import_worker(m)->lacks_sendmail && strchr(now, '@') &&
           (changed || !set[0] || strcmp(set, now) == 0);
}

/* Chooses between the host's sendmail and the cluster's mail server for each entry. */
static void take_preferring_host(struct receivers *r) {
    Chronos__V1__ListNotifiersRequest req = CHRONOS__V1__LIST_NOTIFIERS_REQUEST__INIT;
    struct client_error e = {0};
    struct import *m = r->m;
    bool has_asked = false, is_unsent = false;

    for (const struct import_entry *x = m->entries; x < m->entries + m->count; x++) {
        const bool is_needed = needs_cluster(m, x);

        if (is_needed && !has_asked) {
            has_asked = true;
            is_unsent =
                cli_try(m->client, &req.base, &r->there, &e) != 0 || !r->there->has_mail_server;
        }
        if (is_needed && !is_unsent)
            take(r, x);
        /* If there is no notifier, the entry keeps mail_to, so that its runs raise an alarm. */
        if (is_needed && !is_unsent && x->spec->notify && x->spec->notify->n_output_to > 0)
            x->spec->job->mail_to = (char *) (uintptr_t) "";
        else if (!is_needed || !x->spec->notify || x->spec->notify->n_output_to == 0)
            use_sendmail(x);
    }
    if (is_unsent && r->io->out)
        fprintf(stderr,
                "chronos: MAILTO: the host has no sendmail, and the cluster cannot send the mail "
                "instead: %s. Fix either, and repeat this command.\n",
                r->there ? "it has no mail server (notify.smtp)" : e.message);
}

void crontab_mail_revert(struct import *m, const struct crontab_mail *mail) {
    for (size_t i = 0; i < mail->created.count; i++) {
        Chronos__V1__DeleteNotifierRequest req = CHRONOS__V1__DELETE_NOTIFIER_REQUEST__INIT;
        _cleanup_(cli_reply_freep) ProtobufCMessage *res = NULL;

        req.name = (char *) (uintptr_t) mail->created.items[i];
        (void) !cli_call(m->client, req.name, &req.base, &res); /* it prints the error */
    }
}

/* Lets the cluster mail the output of all entries. */
static void take_all(struct receivers *r) {
    struct import *m = r->m;

    if (!r->domain && m->is_local)
        r->domain = local_mail_domain(&m->arena);
    for (const struct import_entry *e = m->entries; e < m->entries + m->count; e++) {
        if (!crontab_recipients(e->spec)[0] && !(e->stored && crontab_recipients(e->stored)[0]))
            continue;
        if (!r->there && !fetch(r))
            break;
        e->spec->job->mail_to = (char *) (uintptr_t) "";
        take(r, e);
    }
}

void crontab_mail_take(struct import *m, struct crontab_mail *io) {
    struct receivers r = {.m = m, .io = io, .domain = m->o->mail_domain};

    io->created.items = must_have(arena_alloc(&m->arena, CREATED_MAX * sizeof(char *)));
    if (m->has_sendmail && !r.domain)
        take_preferring_host(&r);
    else
        take_all(&r);
    if (io->lacks_server && io->out)
        fputs(
            "Cron mails the output of entries, but the cluster has no mail server. Set this in "
            "/etc/chronos/chronos.yaml on every node, run \"systemctl restart chronos\", and "
            "repeat this command:\n\n  notify:\n    smtp: smtp://localhost:25\n    mail_from: "
            "chronos@example.com\n\n",
            stderr);
    cli_reply_freep((void *) &r.there);
    bytesmap_done(&r.names);
    bytesmap_done(&r.locals);
}
