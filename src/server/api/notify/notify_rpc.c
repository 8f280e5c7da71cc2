/* NotifyService: manages notifiers and the cluster's notification rule.
 *
 * URLs and secrets are stored in the replicated state, because any leader must be able to use them.
 * From feature level 4 on, they are sealed. They never appear in log messages or audit records.
 * Responses contain only the origin of a URL, and a secret only when it is set.
 *
 * Thread: the event loop. */
#include "core/controllers/secrets/sealing.h"
#include "lib/codec/pack.h"
#include "server/api/api_impl.h"

#include "base/patterns.h"
#include "server/api/access/access.h"
#include "server/api/notify/notifier_uses.h"
#include "server/api/notify/notify_rule.h"
#include "server/api/omitted.h"
#include "server/api/secrets/secret_key.h"
#include "base/url.h"
#include "net/outbound/sender_guard.h"
#include "platform/crypto/sender_sign.h"
#include "core/fsm/versions/versions.h"

#include "chronos/v1/notify_service.pb-c.h"

#include <stdlib.h>
#include <string.h>

#define FORMAT(x) CHRONOS__V1__NOTIFIER_FORMAT__NOTIFIER_FORMAT_##x
#define SITE_BYTES 128

/* ---- proposing ------------------------------------------------------------------------------- */

static void propose(struct api_call *call, Chronos__Internal__V1__SetNotifier *body,
                    struct api_condition condition, api_proposed_fn *done) {
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(SET_NOTIFIER, set_notifier, body);

    api_propose_if(call, &cmd, condition, done);
}

/* Returns the command's single result if it succeeded. Otherwise fails the call and returns
 * NULL. */
static const struct fsm_result *result_of(struct api_call *call,
                                          const struct replica_proposed *res) {
    const struct fsm_result *result = api_result(call, res);

    if (!result || result->code == FSM_OK)
        return result;
    if (result->code == FSM_NAME_TAKEN)
        api_fail(call, RPC_ALREADY_EXISTS, "name: a notifier with this name already exists");
    else if (result->code == FSM_NOT_FOUND)
        api_fail_missing(call, "name", "notifier", NULL);
    else
        api_fail(call, RPC_FAILED_PRECONDITION, "%s",
                 result->reason ? result->reason : "the request was rejected");
    return NULL;
}

/* ---- secrets --------------------------------------------------------------------------------- */

/* The parts of a response that are known before the proposal. */
struct kept {
    char secret[SENDER_SECRET_TEXT_BYTES];
    const char *rejected; /* static: the kind of the address, if this node may not call it */
};

static void wipe(void *data) {
    explicit_bzero(data, sizeof(struct kept));
    free(data);
}

/* Returns the data that @call keeps for its response, or NULL if the call has failed. */
static struct kept *kept_of(struct api_call *call) {
    if (!call->data)
        call->data = calloc(1, sizeof(struct kept));
    call->data_free = call->data ? wipe : NULL;
    if (!call->data)
        api_fail_memory(call);
    return call->data;
}

/* Returns a copy of @given, or a new secret if @given is empty. @call keeps it for the response.
 * Returns NULL if the call has failed. */
static char *take_secret(struct api_call *call, const char *given) {
    struct kept *kept = kept_of(call);
    char *secret = kept ? kept->secret : NULL;
    struct errtext why;

    if (!secret)
        return NULL;
    if (!given[0] && sender_sign_make(secret) < 0) {
        api_fail_memory(call);
        return NULL;
    }
    if (given[0] && (strchr(given, ' ') || sender_sign_check(given, &why) != 0)) {
        api_fail(call, RPC_INVALID_ARGUMENT,
                 "secret: must be whsec_ followed by 24 to 64 random bytes in base64");
        return NULL;
    }
    if (given[0])
        memcpy(secret, given, strlen(given) + 1);
    return secret;
}

/* ---- CreateNotifier -------------------------------------------------------------------------- */

static void on_created(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__CreateNotifierResponse resp = CHRONOS__V1__CREATE_NOTIFIER_RESPONSE__INIT;
    struct kept *kept = call->data;
    char *warning = NULL;

    if (!result_of(call, res))
        return;
    if (kept->rejected)
        warning = arena_printf(&call->api->scratch,
                               "deliveries will fail, because the receiver has %s; to permit it, "
                               "add it to notify.allow_addresses on every node",
                               kept->rejected);
    resp.warnings = &warning;
    resp.n_warnings = warning != NULL;
    resp.secret = kept->secret;
    resp.index = res->index;
    api_answer(call, &resp.base);
}

/* Validates a new notifier. Returns 0, or 1 if the call has failed. */
static int check_new(struct api_call *call, const Chronos__V1__CreateNotifierRequest *req) {
    struct errtext why = {""};

    if (strcmp(req->name, "none") == 0)
        api_fail(call, RPC_INVALID_ARGUMENT, "name: \"none\" is reserved; choose another name");
    else if ((req->format == FORMAT(EMAIL) ? url_check_mail(req->address, &why)
                                           : url_check(req->address, &why)) != 0)
        api_fail(call, RPC_INVALID_ARGUMENT, "address: %s", why.s);
    else if (req->format != FORMAT(WEBHOOK) && req->secret[0])
        api_fail(call, RPC_INVALID_ARGUMENT, "secret: only webhooks are signed");
    else
        return 0;
    return 1;
}

/* Seals and encodes @rec into the scratch arena. Returns false if the call has failed. */
static bool pack(struct api_call *call, const char *name,
                 Chronos__Internal__V1__NotifierRecord *rec, ProtobufCBinaryData *ret) {
    struct errtext why;
    int r = rec->format != (uint32_t) FORMAT(EMAIL)
                ? sealing_seal_notifier(call->api->replica, name, rec, &call->api->scratch, &why)
                : 0;

    if (r != 0) {
        secret_key_fail(call, r, &why);
        return false;
    }
    *ret = pack_binary(pack_slice(&rec->base, &call->api->scratch));
    if (!ret->data)
        api_fail_memory(call);
    return ret->data;
}

/* Returns the first property in which the opened record @rec differs from @req, or NULL. */
static const char *difference(const Chronos__Internal__V1__NotifierRecord *rec,
                              const Chronos__V1__CreateNotifierRequest *req) {
    if (rec->format != (uint32_t) req->format)
        return "format";
    if (strcmp(rec->address, req->address) != 0)
        return "address";
    if (req->secret[0] && strcmp(rec->secret, req->secret) != 0)
        return "secret";
    return rec->only_named != req->only_named ? "value of only_named" : NULL;
}

/* Responds to the idempotent request @req, whose name is that of @n. */
static void compare(struct api_call *call, const struct fsm_notifier *n,
                    const Chronos__V1__CreateNotifierRequest *req) {
    Chronos__V1__CreateNotifierResponse resp = CHRONOS__V1__CREATE_NOTIFIER_RESPONSE__INIT;
    struct api *a = call->api;
    Chronos__Internal__V1__NotifierRecord *rec;
    struct errtext why;
    int r = fsm_read_notifier(replica_fsm(a->replica), n->number, &a->scratch, &rec);

    resp.existed = true;
    resp.index = fsm_applied_index(replica_fsm(a->replica));
    if (r != 0)
        api_fail_read(call, "a notifier", r < 0 ? r : ERR_CORRUPT);
    else if ((r = sealing_open_notifier(a->replica, rec, &a->scratch, &why)) != 0)
        secret_key_fail(call, r, &why);
    else if (difference(rec, req))
        api_fail(call, RPC_ALREADY_EXISTS,
                 "name: a notifier with this name has another %s; delete it first",
                 difference(rec, req));
    else
        api_answer(call, &resp.base);
}

static void create(struct api_call *call, void *request) {
    const Chronos__V1__CreateNotifierRequest *req = request;
    const struct fsm_notifier *n = fsm_notifier_find(replica_fsm(call->api->replica), req->name);
    Chronos__Internal__V1__SetNotifier body = CHRONOS__INTERNAL__V1__SET_NOTIFIER__INIT;
    Chronos__Internal__V1__NotifierRecord rec = CHRONOS__INTERNAL__V1__NOTIFIER_RECORD__INIT;
    struct kept *kept = kept_of(call);

    if (!kept)
        return;
    if (n && req->idempotent) {
        compare(call, n, req);
        return;
    }
    if (req->format != FORMAT(EMAIL) && call->api->o.notify_allow)
        kept->rejected = sender_guard_predict(call->api->o.notify_allow, req->address);
    rec.format = (uint32_t) req->format;
    rec.address = req->address;
    rec.only_named = req->only_named;
    if (req->format == FORMAT(WEBHOOK)) {
        rec.secret = take_secret(call, req->secret);
        if (!rec.secret)
            return;
    }
    body.name = req->name;
    body.action = FSM_NOTIFIER_CREATE;
    if (pack(call, req->name, &rec, &body.notifier))
        propose(call, &body, (struct api_condition){}, on_created);
}

void handle_create_notifier(struct api_call *call, void *request) {
    const Chronos__V1__CreateNotifierRequest *req = request;

    if (check_new(call, req) != 0 || (req->idempotent && api_look_again(call)))
        return;
    if (req->format == FORMAT(EMAIL))
        create(call, request);
    else
        secret_key_await(call, request, create);
}

/* ---- other changes --------------------------------------------------------------------------- */

static void on_secret(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__ChangeNotifierSecretResponse resp =
        CHRONOS__V1__CHANGE_NOTIFIER_SECRET_RESPONSE__INIT;

    if (!result_of(call, res))
        return;
    resp.secret = ((struct kept *) call->data)->secret;
    resp.index = res->index;
    api_answer(call, &resp.base);
}

static void change_secret(struct api_call *call, void *request) {
    const Chronos__V1__ChangeNotifierSecretRequest *req = request;
    Chronos__Internal__V1__SetNotifier body = CHRONOS__INTERNAL__V1__SET_NOTIFIER__INIT;
    Chronos__Internal__V1__NotifierRecord rec = CHRONOS__INTERNAL__V1__NOTIFIER_RECORD__INIT;

    rec.secret = take_secret(call, req->secret);
    if (!rec.secret)
        return;
    body.name = req->name;
    body.action = FSM_NOTIFIER_SECRET;
    if (pack(call, req->name, &rec, &body.notifier))
        propose(call, &body, (struct api_condition){.version = req->version}, on_secret);
}

void handle_change_notifier_secret(struct api_call *call, void *request) {
    secret_key_await(call, request, change_secret);
}

static void on_deleted(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__DeleteNotifierResponse resp = CHRONOS__V1__DELETE_NOTIFIER_RESPONSE__INIT;

    if (!result_of(call, res))
        return;
    resp.index = res->index;
    api_answer(call, &resp.base);
}

static void delete_notifier(struct api_call *call, void *request) {
    const Chronos__V1__DeleteNotifierRequest *req = request;
    Chronos__Internal__V1__SetNotifier body = CHRONOS__INTERNAL__V1__SET_NOTIFIER__INIT;
    struct fsm *f = replica_fsm(call->api->replica);
    const struct fsm_notifier *n = fsm_notifier_find(f, req->name);
    struct errtext rule;
    /* To repair a notifier that cannot deliver, it must be deleted and created again. */
    const int r = n && !n->off && !n->failing ? notifier_uses_find(f, n, &rule) : 0;

    body.name = req->name;
    body.action = FSM_NOTIFIER_DELETE;
    if (r < 0)
        api_fail_read(call, "a notification rule", r);
    else if (r > 0)
        api_fail(call, RPC_FAILED_PRECONDITION,
                 "name: other notifiers would receive the notifications of this one; first change "
                 "the recipients of %s",
                 rule.s);
    else
        propose(call, &body, (struct api_condition){.version = req->version}, on_deleted);
}

void handle_delete_notifier(struct api_call *call, void *request) {
    api_read(call, CHRONOS__V1__CONSISTENCY__CONSISTENCY_LINEARIZABLE, request, delete_notifier);
}

static void on_tested(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__TestNotifierResponse resp = CHRONOS__V1__TEST_NOTIFIER_RESPONSE__INIT;
    const struct fsm_result *result = result_of(call, res);

    if (!result)
        return;
    resp.number = result->version;
    resp.index = res->index;
    api_answer(call, &resp.base);
}

void handle_test_notifier(struct api_call *call, void *request) {
    const Chronos__V1__TestNotifierRequest *req = request;
    Chronos__Internal__V1__SetNotifier body = CHRONOS__INTERNAL__V1__SET_NOTIFIER__INIT;

    body.name = req->name;
    body.action = FSM_NOTIFIER_TEST;
    propose(call, &body, (struct api_condition){}, on_tested);
}

static void on_ruled(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__SetNotifyRuleResponse resp = CHRONOS__V1__SET_NOTIFY_RULE_RESPONSE__INIT;

    if (!result_of(call, res))
        return;
    resp.index = res->index;
    api_answer(call, &resp.base);
}

void handle_set_notify_rule(struct api_call *call, void *request) {
    const Chronos__V1__SetNotifyRuleRequest *req = request;
    Chronos__Internal__V1__SetNotifier body = CHRONOS__INTERNAL__V1__SET_NOTIFIER__INIT;

    if (!omitted_check_target(call, "queue", req->queue, req->all) ||
        notify_rule_take(call, req->rule, req->queue[0] ? "queue rule" : "rule", &body.rule) != 0)
        return;
    body.queue = req->queue;
    body.action = FSM_NOTIFIER_RULE;
    propose(call, &body, (struct api_condition){req->version, req->create_only}, on_ruled);
}

/* ---- reads ----------------------------------------------------------------------------------- */

/* Converts @n to its API message. Returns 0 or a negative error. */
static int view_of(struct api *a, const struct fsm_notifier *n, Chronos__V1__Notifier *ret) {
    const int64_t due_ms = n->ahead != 0 ? MIN(n->try_ms, n->ahead_try_ms) : n->try_ms;
    struct fsm *f = replica_fsm(a->replica);
    Chronos__Internal__V1__NotifierRecord *rec;
    char *site = arena_alloc(&a->scratch, SITE_BYTES);
    int r = site ? fsm_read_notifier(f, n->number, &a->scratch, &rec) : -ENOMEM;

    chronos__v1__notifier__init(ret);
    if (r != 0)
        return r < 0 ? r : ERR_CORRUPT;
    ret->name = rec->name;
    ret->format = (Chronos__V1__NotifierFormat) rec->format;
    ret->address = rec->format == (uint32_t) FORMAT(EMAIL) || rec->sealed_url.len > 0
                       ? rec->address
                       : (char *) (uintptr_t) url_site(rec->address, site, SITE_BYTES);
    ret->version = fsm_version(f, FSM_OBJECT_NOTIFIER, slice_of_text(n->name));
    ret->created_at_ms = rec->created_at_ms;
    ret->created_by = rec->created_by;
    ret->waiting = n->waiting;
    for (size_t i = 0; i < FSM_NOTICE_CAUSES_MAX; i++)
        ret->waiting += n->causes[i].held > 0;
    ret->tries = rec->tries;
    if (n->waiting > 0 && due_ms > 0)
        ret->next_try_at_ms = due_ms + fsm_clock_steps_ms(f);
    ret->error = rec->error;
    ret->switched_off = rec->off;
    ret->delivered = rec->delivered;
    ret->lost = rec->lost;
    ret->delivered_at_ms = rec->delivered_at_ms;
    ret->settled = MAX(rec->first - 1, rec->tested);
    ret->only_named = rec->only_named;
    return 0;
}

void handle_get_notifier(struct api_call *call, void *request) {
    const Chronos__V1__GetNotifierRequest *req = request;
    Chronos__V1__GetNotifierResponse resp = CHRONOS__V1__GET_NOTIFIER_RESPONSE__INIT;
    const struct fsm_notifier *n = fsm_notifier_find(replica_fsm(call->api->replica), req->name);
    Chronos__V1__Notifier view;
    int r = n ? view_of(call->api, n, &view) : 0;

    if (!n) {
        api_fail_missing(call, "name", "notifier", NULL);
        return;
    }
    if (r < 0) {
        api_fail_read(call, "a notifier", r);
        return;
    }
    resp.notifier = &view;
    resp.index = call->index;
    api_answer(call, &resp.base);
}

/* Returns false if out of memory. */
static bool add_queue_rules(struct api_call *call, Chronos__V1__ListNotifiersResponse *resp) {
    const struct fsm *f = replica_fsm(call->api->replica);
    const struct slice rules = fsm_notify_queue_rules(f);
    const struct fsm_token *t = access_token(call);
    const Chronos__V1__ListNotifiersResponse *all = chronos__v1__list_notifiers_response__unpack(
        arena_pb(&call->api->scratch), rules.len, rules.data);

    resp->queue_rules = all ? all->queue_rules : NULL;
    for (size_t i = 0; all && i < all->n_queue_rules; i++) {
        const struct slice pattern = slice_of_text(all->queue_rules[i]->queue);

        all->queue_rules[i]->version = fsm_version(f, FSM_OBJECT_NOTIFY_RULE, pattern);
        if (!access_is_scoped(t) || patterns_overlap(slice_of_text(t->queues), pattern))
            resp->queue_rules[resp->n_queue_rules++] = all->queue_rules[i];
    }
    return all;
}

void handle_list_notifiers(struct api_call *call, _unused_ void *request) {
    Chronos__V1__ListNotifiersResponse resp = CHRONOS__V1__LIST_NOTIFIERS_RESPONSE__INIT;
    Chronos__V1__Notifier *all[FSM_NOTIFIERS_MAX];
    struct api *a = call->api;
    const struct fsm *f = replica_fsm(a->replica);
    struct slice rule = fsm_notify_rule(f);
    int r = 0;

    resp.notifiers = all;
    resp.rule_version = fsm_version(f, FSM_OBJECT_NOTIFY_RULE, slice_of_text(""));
    resp.has_mail_server = replica_env(a->replica)->sender.has_mail_server;
    for (const struct fsm_notifier *n = fsm_notifier_first(f); r == 0 && n; n = n->following) {
        Chronos__V1__Notifier *view = arena_alloc(&a->scratch, sizeof(*view));

        all[resp.n_notifiers++] = view;
        r = view ? view_of(a, n, view) : -ENOMEM;
    }
    resp.rule = chronos__v1__notify_rule__unpack(arena_pb(&a->scratch), rule.len, rule.data);
    if (r == 0 && (!resp.rule || !add_queue_rules(call, &resp)))
        r = -ENOMEM;
    resp.index = call->index;
    if (r < 0)
        api_fail_read(call, "a notifier", r);
    else
        api_answer(call, &resp.base);
}
