/* The tokens that a node creates for itself: an admin token, which turns on authentication in a new
 * cluster, and a token for the co-located worker. That worker is started by the node or by a
 * separate service (chronos worker --beside).
 *
 * Each token is stored in the data directory, in a file that only its owner can read. It is first
 * written to a ".pending" file, then committed to the log, and then the file is renamed. A node
 * that is killed in between continues with the same token, and a file with the final name always
 * holds a token that the cluster knows.
 *
 * An operator can instead provide the first tokens in files. Each node that bootstraps copies them
 * to ".pending" files, and deletes the copies once the tokens are committed. Later starts do not
 * read the operator's files, so a revoked token stays revoked. Thread: the event loop. */
#include "server/server_internal.h"

#include "core/fsm/command.h"
#include "platform/crypto/join_token.h"
#include "platform/crypto/token.h"

#include "chronos/v1/access_service.pb-c.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define LOOK_MS 200
#define LOOKS_MISSED_MAX 15
/* The longest pause between failed attempts, in units of LOOK_MS (one minute). */
#define PAUSE_LOOKS_MAX 300

static const char *path_of(struct server *s, const char *name, const char *end) {
    return arena_printf(&s->arena, "%s/%s%s", s->config.node.data_dir, name, end);
}

static int init_token(struct server *s, struct server_token *t, const char *what) {
    char text[TOKEN_TEXT_BYTES];

    t->server = s;
    t->path = path_of(s, what, "-token");
    t->pending = path_of(s, what, "-token.pending");
    t->name = arena_printf(&s->arena, "%s-node%" PRIu64, what, s->config.node.id);
    if (!t->path || !t->pending || !t->name)
        return -ENOMEM;
    t->is_pending = token_file_read(t->pending, text) == 0;
    t->is_known = t->is_pending || token_file_read(t->path, text) == 0;
    if (t->is_known)
        t->is_known = token_parse(text, &t->token) == 0;
    explicit_bzero(text, sizeof(text));
    return 0;
}

static int write_pending(struct server_token *t) {
    char text[TOKEN_TEXT_BYTES];
    int r;

    token_print(&t->token, text);
    r = token_file_write(t->pending, text);
    explicit_bzero(text, sizeof(text));
    t->is_known = t->is_pending = r == 0;
    return r;
}

/* Generates a new token and writes it to the pending file. Returns 0 or a negative error. */
static int make(struct server_token *t) {
    int r = token_make(&t->token);

    return r < 0 ? r : write_pending(t);
}

static const struct fsm_token *find(const struct server_token *t) {
    return fsm_token_find(replica_fsm(t->server->replica),
                          slice_of(t->token.id, strlen(t->token.id)));
}

/* ---- committing a token ---------------------------------------------------------------------- */

static void on_proposed(void *arg, const struct replica_proposed *res) {
    struct server_token *t = arg;

    (void) res; /* the next check reads the outcome from the state */
    t->is_proposed = false;
}

/* Doubles the pause before the next attempt, in case this one fails. */
static void hold(struct server_token *t) {
    t->last_pause = MIN(MAX(2 * t->last_pause, 1U), (unsigned) PAUSE_LOOKS_MAX);
    t->pause = t->last_pause;
}

static bool is_due(struct server_token *t) {
    if (t->pause > 0)
        t->pause--;
    return !t->is_proposed && t->pause == 0;
}

static void propose(struct server_token *t, Chronos__Internal__V1__SetAccess *body) {
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(SET_ACCESS, set_access, body);
    struct bytes *command = NULL;

    hold(t);
    if (command_encode(&cmd, &command) == 0)
        t->is_proposed =
            replica_propose(t->server->replica, command, 0, MONO_NEVER, on_proposed, t) == 0;
}

/* Returns an unrevoked token in the replicated state that has the same name as @t, or NULL. Such a
 * token remains if this node has lost the file that held its secret. */
static const struct fsm_token *find_lost(const struct server_token *t) {
    const struct fsm *f = replica_fsm(t->server->replica);

    for (const struct fsm_token *x = fsm_token_first(f); x; x = x->next)
        if (x->revoked_ms == 0 && strcmp(x->name, t->name) == 0)
            return x;
    return NULL;
}

static void agree(struct server_token *t, const char *name, enum fsm_role role,
                  enum fsm_access access) {
    Chronos__Internal__V1__SetAccess body = CHRONOS__INTERNAL__V1__SET_ACCESS__INIT;
    Chronos__Internal__V1__TokenRecord rec = CHRONOS__INTERNAL__V1__TOKEN_RECORD__INIT;
    struct token_hasher *h = token_hasher_new();
    uint8_t hash[TOKEN_HASH_BYTES];

    if (h && token_hash(h, &t->token, hash) == 0) {
        rec.id = t->token.id;
        rec.name = (char *) (uintptr_t) name; /* packing does not modify it */
        rec.role = role;
        /* A developer uses one token for the dashboard, the clients and the application workers. */
        if (role == FSM_ROLE_ADMIN && t->server->config.security.development)
            rec.rights = 1U << CHRONOS__V1__EXTRA_RIGHT__EXTRA_RIGHT_WORK;
        rec.secret = (ProtobufCBinaryData){.data = hash, .len = sizeof(hash)};
        body.access = access;
        body.token = &rec;
        propose(t, &body);
    }
    (void) token_hasher_free(h);
}

/* Renames the file of a committed token. If that fails, the next start finds the pending file. */
static void settle(struct server_token *t) {
    t->is_pending = false;
    t->last_pause = 0;
    if (rename(t->pending, t->path) < 0)
        log_warn(&t->server->log, "cannot rename a token file", "file=%s error=\"%s\"", t->pending,
                 strerror(errno));
}

/* ---- the first admin token ------------------------------------------------------------------- */

/* Logs the path of the admin token. The token itself is printed only to a terminal, never to a
 * log. */
static void show(struct server_token *t) {
    char text[TOKEN_TEXT_BYTES];

    log_info(&t->server->log, "authentication is enabled; the admin token was written to a file",
             "file=%s note=\"chronos login --token-file FILE\"", t->path);
    if (!isatty(STDERR_FILENO))
        return;
    token_print(&t->token, text);
    (void) fprintf(stderr, "\nAdmin token (shown only once):\n    %s\n\n", text);
    explicit_bzero(text, sizeof(text));
}

static void look_at_admin(struct server *s) {
    struct server_token *t = &s->admin_token;
    char name[FSM_TOKEN_NAME_BYTES_MAX + 1];

    if (!t->is_pending)
        return;
    if (!find(t)) {
        /* An earlier token with this name may still be in use. Keep it, and give the new one a
         * different name. */
        (void) snprintf(name, sizeof(name), "%s%s%s", t->name, find_lost(t) ? "-" : "",
                        find_lost(t) ? t->token.id : "");
        agree(t, name, FSM_ROLE_ADMIN, FSM_ACCESS_TOKENS);
        return;
    }
    settle(t);
    api_set_closing(s->api, false);
    show(t);
}

/* ---- tokens that the operator provides ------------------------------------------------------- */

/* Commits a provided token unless another node has done so. Returns false until then. */
static bool commit_provided(struct server_token *t, const char *name, enum fsm_role role,
                            enum fsm_access access) {
    if (!t->is_pending)
        return true;
    if (!find(t) && fsm_access(replica_fsm(t->server->replica)) != FSM_ACCESS_TOKENS) {
        if (is_due(t))
            agree(t, name, role, access);
        return false;
    }
    if (find(t))
        log_info(&t->server->log, "a provided token is registered", "name=%s id=%s", name,
                 t->token.id);
    else
        log_warn(&t->server->log,
                 "ignoring a provided token, because another node has already enabled "
                 "authentication without it",
                 "name=%s id=%s", name, t->token.id);
    t->is_pending = false;
    (void) unlink(t->pending); /* if this fails, the next start repeats it */
    return true;
}

/* The admin token opens the cluster to clients, so the worker token is committed first. Otherwise
 * waiting workers would be throttled for presenting an unknown token. */
static void look_at_provided(struct server *s) {
    if (!s->provided_admin.is_pending ||
        !commit_provided(&s->provided_worker, "workers", FSM_ROLE_WORKER, FSM_ACCESS_UNSAID) ||
        !commit_provided(&s->provided_admin, "admin", FSM_ROLE_ADMIN, FSM_ACCESS_TOKENS))
        return;
    api_set_closing(s->api, s->admin_token.is_pending);
}

/* Reads the token in @path, which the setting @setting names. Returns 0 or ERR_CONFIG. */
static int read_provided(struct server_token *t, const char *setting, const char *path,
                         struct errtext *why) {
    char text[TOKEN_TEXT_BYTES];
    int r = token_file_read(path, text);

    if (r == 0)
        r = token_parse(text, &t->token);
    explicit_bzero(text, sizeof(text));
    if (r == 0)
        return 0;
    errtext_set(why, "%s: %.200s: %s; \"chronos credentials DIR\" creates token files", setting,
                path, r == ERR_PROTO ? "the first line is not a valid token" : strerror(-r));
    return ERR_CONFIG;
}

static int take_provided(struct server *s, struct errtext *why) {
    const char *worker_file = s->config.security.worker_token_file;
    struct server_token *admin = &s->provided_admin, *worker = &s->provided_worker;
    int r =
        read_provided(admin, "security.admin_token_file", s->config.security.admin_token_file, why);

    if (r == 0 && worker_file)
        r = read_provided(worker, "security.worker_token_file", worker_file, why);
    if (r == 0 && worker_file && strcmp(admin->token.id, worker->token.id) == 0) {
        errtext_set(why,
                    "security.worker_token_file contains the admin token; use a separate token");
        return ERR_CONFIG;
    }
    if (r == 0 && worker_file)
        r = write_pending(worker);
    return r == 0 ? write_pending(admin) : r;
}

/* ---- the token of the co-located worker ------------------------------------------------------ */

static void agree_worker(struct server_token *t) {
    Chronos__Internal__V1__SetAccess body = CHRONOS__INTERNAL__V1__SET_ACCESS__INIT;
    const struct fsm_token *lost = find_lost(t);

    if (!lost) {
        agree(t, t->name, FSM_ROLE_WORKER, FSM_ACCESS_UNSAID);
        return;
    }
    body.revoke = (char *) (uintptr_t) lost->id; /* packing does not modify it */
    propose(t, &body);
}

static void look_at_worker(struct server *s) {
    const struct fsm *f = replica_fsm(s->replica);
    struct server_token *t = &s->worker_token;
    const struct fsm_token *x = t->is_known ? find(t) : NULL;

    if (fsm_access(f) != FSM_ACCESS_TOKENS)
        return;
    if (x && fsm_token_good(f, x, replica_wall(s->replica).ms)) {
        if (t->is_pending)
            settle(t);
        t->missed = 0;
        return;
    }
    /* A node that is catching up may not have applied its token yet. */
    if (t->is_known && !t->is_pending && !x && ++t->missed < LOOKS_MISSED_MAX)
        return;
    t->missed = 0;
    if (!t->is_pending || x) {
        int r = make(t);

        if (r < 0) {
            log_warn(&s->log, "cannot create a token for this node's worker",
                     "file=%s error=\"%s\"", t->pending, err_name(r));
            hold(t);
            return;
        }
    }
    agree_worker(t);
}

/* ---- the tokens of a replaced node ----------------------------------------------------------- */

/* Returns an unrevoked token that the node @id created for itself, or NULL. */
static const struct fsm_token *find_of_node(const struct fsm *f, uint64_t id) {
    for (const struct fsm_token *x = fsm_token_first(f); x; x = x->next) {
        char plain[32], longer[32 + TOKEN_ID_BYTES + 1];

        (void) snprintf(plain, sizeof(plain), "%s-node%" PRIu64,
                        x->role == FSM_ROLE_ADMIN ? "admin" : "worker", id);
        (void) snprintf(longer, sizeof(longer), "%s-%s", plain, x->id);
        if (x->revoked_ms == 0 && (strcmp(x->name, plain) == 0 || strcmp(x->name, longer) == 0))
            return x;
    }
    return NULL;
}

/* Revokes the tokens that were stored in the data directory of the node that this one has replaced.
 * If that node had an admin token, this node first creates one, because the cluster must keep one.
 */
static void look_at_replaced(struct server *s) {
    Chronos__Internal__V1__SetAccess body = CHRONOS__INTERNAL__V1__SET_ACCESS__INIT;
    const struct fsm *f = replica_fsm(s->replica);
    const struct fsm_node *old = fsm_node_find(f, s->config.join_token->replaces);
    const struct fsm_token *x = old && old->removed ? find_of_node(f, old->id) : NULL;
    struct server_token *t = &s->admin_token;
    const struct fsm_token *own = t->is_known ? find(t) : NULL;
    int r;

    if (!x || t->is_pending)
        return;
    if (x->role == FSM_ROLE_ADMIN && fsm_access(f) == FSM_ACCESS_TOKENS &&
        (!own || own->revoked_ms > 0)) {
        r = make(t);
        if (r < 0) {
            log_warn(&s->log, "cannot create the admin token", "file=%s error=\"%s\"", t->pending,
                     err_name(r));
            hold(t);
        }
        return;
    }
    log_info(&s->log, "revoking a token of the replaced node", "name=%s", x->name);
    body.revoke = (char *) (uintptr_t) x->id; /* packing does not modify it */
    propose(t, &body);
}

/* Returns true if @t is counting checks, which must then keep their interval. */
static bool is_unsettled(const struct server_token *t) {
    return t->is_pending || t->pause > 0 || t->missed > 0;
}

static bool check(struct server *s) {
    if (s->state != SERVER_SERVING || replica_leader(s->replica) == 0 ||
        !replica_is_working(s->replica))
        return false;
    look_at_provided(s);
    if (is_due(&s->admin_token)) {
        if (s->config.join_token && s->config.join_token->replaces > 0)
            look_at_replaced(s);
        look_at_admin(s);
    }
    if (is_due(&s->worker_token))
        look_at_worker(s);
    return is_unsettled(&s->admin_token) || is_unsettled(&s->worker_token) ||
           s->provided_admin.is_pending;
}

int server_access_init(struct server *s) {
    struct errtext why = {""};
    bool provided = s->config.security.admin_token_file;
    int r = init_token(s, &s->admin_token, "admin");

    if (r == 0)
        r = init_token(s, &s->worker_token, "worker");
    if (r == 0)
        r = init_token(s, &s->provided_admin, "provided-admin");
    if (r == 0)
        r = init_token(s, &s->provided_worker, "provided-worker");
    if (r == 0 && s->forming && provided)
        r = take_provided(s, &why);
    if (r == 0 && !s->admin_token.is_pending &&
        (s->config.new_admin_token || (s->forming && s->config.security.tokens && !provided)))
        r = make(&s->admin_token);
    if (r < 0)
        server_fail(s, "cannot create the admin token", r, &why);
    return r;
}

void server_access_start(struct server *s) {
    server_add_check(s, check, LOOK_MS);
}
