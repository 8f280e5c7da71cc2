#include "worker/process/process_attempt.h"

#include "base/units.h"
#include "lib/job/job_path.h"
#include "lib/secrets/masked.h"
#include "platform/os/clock.h"
#include "platform/os/files.h"
#include "worker/keeper/envelope.h"
#include "platform/process/spawn.h"
#include "worker/process/launch_guards.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define TAIL_BYTES_MAX 65536
#define LOOK_MS_MIN 10
#define LOOK_MS_MAX 500

struct process_attempt {
    struct attempt base;
    struct process_host *host;      /* borrowed */
    const struct executor_env *env; /* borrowed */
    enum attempt_state state;
    struct launch *launch; /* owned; NULL once the program runs */
    char message[sizeof(struct errtext)];
    bool no_keeper; /* none could be had: the worker's fault */

    struct orphan_keeper keeper; /* adopted; else its pid only */
    bool adopted;                /* its keeper may be of another version */
    int channel;                 /* owned; -1 = not yet connected */
    uv_poll_t poll;
    bool poll_open;
    struct keeper_order
        order;           /* STOP or KILL that the keeper has not been told yet; type 0: none */
    struct mono contact; /* what it has been told */
    struct keeper_state said;
    uint8_t *tail; /* owned */
    size_t tail_bytes;
    char *result;          /* owned; NULL if there is none */
    bool bad_result;       /* `message` describes the problem */
    enum launch_skip skip; /* a guard or a lock kept the command from running; see `message` */

    uv_timer_t timer; /* looks for the socket of an adopted keeper, or for what a dead one left */
    uint64_t look_ms;
    unsigned handles_open;
    bool freed;
};

static struct process_attempt *of(const struct attempt *base) {
    return CONTAINER_OF((uintptr_t) base, struct process_attempt, base);
}

/* --- the table --- */

#define S(state) ((int8_t) ATTEMPT_##state)
#define NO ((int8_t) -1)
/* Columns: TAKEN, NOT_STARTED, TOLD_END, KEEPER_LOST, NOTHING_LEFT. */
static const int8_t table[ATTEMPT_STATES][ATTEMPT_EVENTS] = {
    [ATTEMPT_STARTING] = {S(KEPT), S(ENDED), NO, NO, NO},
    [ATTEMPT_KEPT] = {NO, NO, S(ENDED), S(BEREFT), NO},
    [ATTEMPT_BEREFT] = {NO, NO, NO, NO, S(ENDED)},
    [ATTEMPT_ENDED] = {NO, NO, NO, NO, NO},
};

static const char *const state_names[ATTEMPT_STATES] = {
    [ATTEMPT_STARTING] = "starting",
    [ATTEMPT_KEPT] = "kept",
    [ATTEMPT_BEREFT] = "bereft",
    [ATTEMPT_ENDED] = "ended",
};

int attempt_next(enum attempt_state state, enum attempt_event event) {
    ASSERT((size_t) state < ATTEMPT_STATES);
    ASSERT((size_t) event < ATTEMPT_EVENTS);
    return table[state][event];
}

/* The one place where the state changes. */
static void move(struct process_attempt *a, enum attempt_event event) {
    int to = attempt_next(a->state, event);

    ASSERT(to >= 0);
    log_debug(a->env->log, "attempt", "job=%s attempt=%" PRIu32 " from=%s to=%s",
              a->base.ref.job_id, a->base.ref.attempt, state_names[a->state], state_names[to]);
    a->state = (enum attempt_state) to;
}

/* --- the channel --- */

static void on_closed(uv_handle_t *h) {
    struct process_attempt *a = (struct process_attempt *) h->data;

    ASSERT(a->handles_open > 0);
    a->handles_open--;
    if (a->handles_open == 0 && a->freed)
        free(a);
}

static void close_channel(struct process_attempt *a) {
    if (a->poll_open)
        uv_close((uv_handle_t *) &a->poll, on_closed);
    a->poll_open = false;
    files_close(&a->channel);
}

static bool tell(const struct process_attempt *a, const struct keeper_order *o) {
    return a->channel >= 0 &&
           send(a->channel, o, sizeof(*o), MSG_DONTWAIT | MSG_NOSIGNAL) == (ssize_t) sizeof(*o);
}

/* What it cannot be told now is told with the next contact, or when it is connected. */
static void order(struct process_attempt *a, enum keeper_order_type type, enum keeper_cause cause,
                  uint64_t grace_ms) {
    struct keeper_order o = {.type = type, .cause = cause, .grace_ms = grace_ms};

    a->base.cause = MAX(a->base.cause, cause);
    if (tell(a, &o))
        return;
    if (a->order.type != KEEPER_KILL || type == KEEPER_KILL)
        a->order = o;
}

static void tell_order(struct process_attempt *a) {
    if (a->order.type != 0 && tell(a, &a->order))
        a->order = (struct keeper_order){0};
}

void process_attempt_contact(struct attempt *base, struct mono at) {
    struct process_attempt *a = of(base);
    struct keeper_order o = {.type = KEEPER_CONTACT, .contact_ns = at.ns};

    if (a->state != ATTEMPT_KEPT)
        return;
    tell_order(a);
    /* A keeper that bears a long silence need not hear of each heartbeat. */
    if (a->said.lost_after_ms != KEEPER_NEVER &&
        mono_diff_ns(at, a->contact) >= a->said.lost_after_ms / 8 * NS_PER_MS && tell(a, &o))
        a->contact = at;
}

/* --- its end --- */

static void end(struct process_attempt *a) {
    ASSERT(a->state == ATTEMPT_ENDED);
    (void) uv_timer_stop(&a->timer);
    a->base.ran = a->said.pid != 0;
    a->base.grace_expired = a->said.flags & KEEPER_FLAG_GRACE_EXPIRED;
    a->base.output_stored = a->said.output_stored;
    /* A keeper that was killed may have left the directory. */
    a->base.directory_left =
        a->said.type != KEEPER_ENDED || a->said.flags & KEEPER_FLAG_DIRECTORY_LEFT;
    a->env->on_ended(a->env->arg, &a->base);
}

static void on_timer(uv_timer_t *t);

static void look_again(struct process_attempt *a) {
    (void) uv_timer_start(&a->timer, on_timer, a->look_ms, 0);
    a->look_ms = MIN(a->look_ms * 2, (uint64_t) LOOK_MS_MAX);
}

static void lose_keeper(struct process_attempt *a) {
    log_warn(a->env->log, "a job's keeper process was killed; killing the job's processes",
             "job=%s attempt=%" PRIu32
             " pid=%d note=\"after a crash, see keeper-crashes in the data directory\"",
             a->base.ref.job_id, a->base.ref.attempt, (int) a->keeper.pid);
    close_channel(a);
    move(a, ATTEMPT_KEEPER_LOST);
    a->look_ms = LOOK_MS_MIN;
    look_again(a);
}

/* A program or directory that the job names is the job's; everything else that a start needs is
 * this worker's: memory, processes, descriptors, its own directories. */
static bool is_workers_fault(const struct keeper_state *s) {
    if (s->flags & KEEPER_FLAG_REASON || s->step == SPAWN_STEP_USER || s->step == SPAWN_STEP_CGROUP)
        return false;
    if (s->step == SPAWN_STEP_CWD)
        return s->flags & KEEPER_FLAG_OWN_DIRECTORY;
    if (s->step != SPAWN_STEP_EXEC)
        return true;
    return s->error == -ENOMEM || s->error == -EAGAIN || s->error == -EMFILE ||
           s->error == -ENFILE || s->error == -EIO;
}

/* Returns true if the program of @l was searched for in the default PATH. */
static bool uses_default_path(const struct launch *l) {
    if (strchr(l->argv[0], '/') || l->container.name || l->env_file[0] || l->secrets.len > 0)
        return false;
    for (char **variable = l->envp; *variable; variable++)
        if (strcmp(*variable, "PATH=" JOB_PATH) == 0)
            return true;
    return false;
}

/* Nothing was started. */
static void explain_start(struct process_attempt *a) {
    const struct keeper_state *s = &a->said;
    const bool is_missing = s->step == SPAWN_STEP_EXEC && s->error == -ENOENT;
    const char *step = s->step == SPAWN_STEP_NONE ? "create its directory"
                       : is_missing               ? "find the program"
                                                  : spawn_step_to_string((enum spawn_step) s->step);
    const char *hint = !a->launch || !is_missing ? ""
                       : strpbrk(a->launch->argv[0], " |;&$")
                           ? "; to run a command line, use --shell"
                       : uses_default_path(a->launch) ? "; its " JOB_PATH_HINT
                                                      : "";
    /* A command line that was given as the program may contain a password. */
    const char *program = a->launch && !a->launch->container.name
                              ? masked_command_line(a->launch->argv[0], &a->launch->arena)
                              : NULL;

    (void) snprintf(a->message, sizeof(a->message), "could not start %.64s in %.120s: %s: %s%s",
                    program ? program : "the program", a->launch ? a->launch->cwd : "its directory",
                    step, err_name(s->error), hint);
    if (is_workers_fault(s)) {
        char why[160];

        a->no_keeper = true;
        (void) snprintf(why, sizeof(why), "%s: %s", step, err_name(s->error));
        a->env->on_trouble(a->env->arg, why);
    }
}

/* The job asked for what it cannot have here, and its keeper said so. */
static void explain_reason(struct process_attempt *a) {
    (void) snprintf(a->message, sizeof(a->message), "%.*s", (int) a->tail_bytes,
                    (const char *) a->tail);
    a->tail_bytes = 0; /* it is no output */
}

static void explain_memory(struct process_attempt *a) {
    char limit[UNITS_TEXT_BYTES_MAX];

    (void) snprintf(a->message, sizeof(a->message), "exceeded its memory limit of %s (--memory)",
                    units_print_size(a->said.memory_bytes, limit));
}

/* Reads the result from the memory file @fd. Returns false if that fails. */
static bool take_result_file(struct process_attempt *a, int fd) {
    const off_t bytes = lseek(fd, 0, SEEK_END);
    _cleanup_(freep) char *text =
        bytes > 0 && bytes <= (off_t) KEEPER_RESULT_BYTES_MAX ? malloc((size_t) bytes + 1) : NULL;

    if (!text || pread(fd, text, (size_t) bytes, 0) != bytes)
        return false;
    text[bytes] = '\0';
    a->result = TAKE_PTR(text);
    return true;
}

static void take_result(struct process_attempt *a, const char *text, size_t len, int fd) {
    if (a->said.flags & KEEPER_FLAG_RESULT_FILE && fd >= 0 && take_result_file(a, fd))
        return;
    a->bad_result = a->said.flags & KEEPER_FLAG_BAD_RESULT;
    if (a->bad_result) {
        (void) snprintf(a->message, sizeof(a->message), "%.*s", (int) len, text);
        return;
    }
    a->skip = launch_guards_reason(slice_of(text, len), a->message, sizeof(a->message));
    if (a->skip == LAUNCH_SKIP_NONE && len > 0 && !(a->result = strndup(text, len))) {
        a->bad_result = true;
        (void) snprintf(a->message, sizeof(a->message), "the worker has no memory for the result");
    }
}

/* Handles KEEPER_ENDED. The @bytes at @data contain the result, and then the tail of the output.
 * @fd is the message's descriptor, or -1. */
static void take_end(struct process_attempt *a, const uint8_t *data, size_t bytes, int fd) {
    size_t result_bytes =
        MIN(a->said.result_bytes, MIN(bytes, (size_t) KEEPER_SMALL_RESULT_BYTES_MAX));
    const uint8_t *tail = data + result_bytes;

    bytes -= result_bytes;
    if (a->said.image_digest[0] && a->said.pid != 0)
        log_info(a->env->log, "a container has finished", "job=%s attempt=%" PRIu32 " digest=%.*s",
                 a->base.ref.job_id, a->base.ref.attempt, KEEPER_DIGEST_BYTES - 1,
                 a->said.image_digest);
    if (a->said.flags & KEEPER_FLAG_CONTAINER_LEFT)
        log_warn(a->env->log, "cannot remove the container of a job",
                 "job=%s error=\"podman rm failed; the next start of the worker repeats it\"",
                 a->base.ref.job_id);
    a->tail = bytes > 0 ? malloc(bytes) : NULL; /* without memory the file still has it */
    if (a->tail) {
        memcpy(a->tail, tail, bytes);
        a->tail_bytes = bytes;
    }
    a->base.cause = MAX(a->base.cause == KEEPER_CAUSE_DISCARDED ? a->base.cause : KEEPER_CAUSE_NONE,
                        (enum keeper_cause) a->said.cause);
    if (a->said.flags & KEEPER_FLAG_REASON && a->tail)
        explain_reason(a);
    else if (a->said.pid == 0 && a->said.cause == KEEPER_CAUSE_NONE)
        explain_start(a);
    else if (a->base.cause == KEEPER_CAUSE_TIMEOUT)
        attempt_explain_timeout(a->said.run_timeout_ms, a->message, sizeof(a->message));
    else if (a->said.flags & KEEPER_FLAG_OUT_OF_MEMORY)
        explain_memory(a);
    take_result(a, (const char *) data, result_bytes, fd);
    a->said.mail_problem[KEEPER_PROBLEM_BYTES - 1] = '\0';
    if (a->said.flags & KEEPER_FLAG_MAIL)
        a->env->on_mail(a->env->arg, &a->base, a->said.mail_problem);
    move(a, ATTEMPT_TOLD_END);
    end(a);
}

static void take_news(struct process_attempt *a, const uint8_t *message, size_t bytes, int fd) {
    struct keeper_state s = {0};
    char why[128];

    memcpy(&s, message, MIN(bytes, sizeof(s)));
    if (s.head_bytes < sizeof(s)) /* of an older keeper: what it does not know is 0 */
        memset((uint8_t *) &s + s.head_bytes, 0, sizeof(s) - s.head_bytes);
    a->said = s;
    switch ((enum keeper_news) s.type) {
    case KEEPER_RUNS:
        a->launch = launch_free(a->launch);
        a->env->on_runs(a->env->arg, &a->base, s.pid, s.start_ticks);
        break;
    case KEEPER_TROUBLE:
        if (s.error == -EAGAIN) {
            a->env->on_trouble(
                a->env->arg, "cannot create a thread to supervise a job; raise the limit on tasks");
            break;
        }
        log_warn(a->env->log, "cannot store job output", "job=%s error=\"%s\"", a->base.ref.job_id,
                 err_name(s.error));
        (void) snprintf(why, sizeof(why), "cannot store job output: %s", err_name(s.error));
        a->env->on_trouble(a->env->arg, why);
        break;
    case KEEPER_ENDED:
        take_end(a, message + MIN(bytes, (size_t) s.head_bytes),
                 bytes - MIN(bytes, (size_t) s.head_bytes), fd);
        break;
    case KEEPER_SPARE: /* never while it holds an attempt */
        break;
    }
}

static void on_readable(uv_poll_t *p, int status, int events) {
    struct process_attempt *a = (struct process_attempt *) p->data;
    uint8_t
        message[sizeof(struct keeper_state) + 512 + KEEPER_SMALL_RESULT_BYTES_MAX + TAIL_BYTES_MAX];
    _cleanup_(files_close) int fd = -1;
    ssize_t n;

    (void) status; /* an error shows in recv(2) too */
    (void) events;
    n = envelope_receive(a->channel, message, sizeof(message), &fd);
    if (n == -EAGAIN || n == -EINTR)
        return;
    if (n >= (ssize_t) offsetof(struct keeper_state, cause))
        take_news(a, message, (size_t) n, fd);
    else
        lose_keeper(a);
}

static void open_poll(struct process_attempt *a) {
    int r = uv_poll_init(a->env->loop, &a->poll, a->channel);

    ASSERT(r == 0); /* a fresh socket can be polled */
    a->handles_open++;
    a->poll_open = true;
    a->poll.data = a;
    (void) uv_poll_start(&a->poll, UV_READABLE | UV_DISCONNECT, on_readable);
}

/* --- keepers of an earlier worker, and what dead ones left --- */

static void connect_keeper(struct process_attempt *a) {
    char key[REF_KEY_TEXT_BYTES_MAX];

    ref_key_text(&a->base.ref, key);
    if (keepers_connect(&a->host->keepers, key, &a->channel) == 0) {
        open_poll(a);
        tell_order(a);
    } else if (orphans_keeper_lives(&a->keeper)) {
        look_again(a); /* it has not noticed yet that its worker is gone */
    } else {
        lose_keeper(a);
    }
}

static void kill_remains(struct process_attempt *a) {
    struct orphan_session s = {.pid = a->said.pid, .start_time = a->said.start_ticks};
    char key[REF_KEY_TEXT_BYTES_MAX];
    int r = orphans_kill_attempt(a->host->keepers.instance, &a->base.ref, &s);

    ref_key_text(&a->base.ref, key);
    if (cgroups_clear(&a->host->cgroups, key) && r == 0 &&
        a->host->cleaner.clear(a->host->cleaner.arg, key)) {
        move(a, ATTEMPT_NOTHING_LEFT);
        end(a);
        return;
    }
    if (r < 0)
        log_warn(a->env->log, "cannot list processes", "job=%s error=\"%s\"", a->base.ref.job_id,
                 err_name(r));
    look_again(a);
}

static void on_timer(uv_timer_t *t) {
    struct process_attempt *a = (struct process_attempt *) t->data;

    if (a->state == ATTEMPT_BEREFT)
        kill_remains(a);
    else if (a->channel < 0)
        connect_keeper(a);
}

/* --- life --- */

static struct process_attempt *make(struct process_host *host, const struct ref *ref) {
    struct process_attempt *a = calloc(1, sizeof(*a));

    if (!a)
        return NULL;
    a->base.executor = &process_executor;
    a->host = host;
    a->env = host->env;
    a->base.ref = *ref;
    a->channel = -1;
    a->look_ms = LOOK_MS_MIN;
    a->said.started_ms = clock_wall().ms;
    a->said.lost_after_ms = KEEPER_NEVER; /* until it has told */
    (void) uv_timer_init(a->env->loop, &a->timer);
    a->timer.data = a;
    a->handles_open = 1;
    return a;
}

int process_attempt_new(struct process_host *host, const struct ref *ref, struct launch *l,
                        struct attempt **ret) {
    struct process_attempt *a = make(host, ref);

    if (!a) {
        (void) launch_free(l);
        return -ENOMEM;
    }
    a->launch = l;
    *ret = &a->base;
    return 0;
}

int process_attempt_adopt(struct process_host *host, const struct orphan_keeper *k,
                          struct attempt **ret) {
    struct process_attempt *a = make(host, &k->ref);

    if (!a)
        return -ENOMEM;
    a->keeper = *k;
    a->adopted = true;
    move(a, ATTEMPT_TAKEN);
    (void) uv_timer_start(&a->timer, on_timer, 0, 0);
    *ret = &a->base;
    return 0;
}

static void dismiss(struct process_attempt *a) {
    const struct keeper_order done = {.type = KEEPER_DONE};

    if (!a->adopted && spares_add(&a->host->spares, (struct spare){a->keeper.pid, a->channel}))
        a->channel = -1;
    else
        (void) tell(a, &done);
}

void process_attempt_free(struct attempt *base) {
    struct process_attempt *a = of(base);

    if (a->state == ATTEMPT_ENDED && a->channel >= 0)
        dismiss(a);
    a->freed = true;
    close_channel(a);
    free(a->tail);
    free(a->result);
    a->launch = launch_free(a->launch);
    uv_close((uv_handle_t *) &a->timer, on_closed);
}

int process_attempt_start(struct attempt *base, struct mono contact) {
    struct process_attempt *a = of(base);
    char key[REF_KEY_TEXT_BYTES_MAX], output[REF_NAME_BYTES_MAX];
    const struct worker_options *o = a->env->options;
    struct launch *l = a->launch;
    struct keeper_plan plan = {.key = key,
                               .output = output,
                               .cwd = l->cwd,
                               .own_cwd = l->own_cwd,
                               .exchange = l->exchange,
                               .inputs = l->inputs,
                               .failures = l->failures,
                               .spool = l->spool,
                               .result_limit_bytes = l->result_limit_bytes,
                               .env_file = l->env_file,
                               .cgroup = l->cgroup,
                               .limits = l->limits,
                               .no_new_privileges = o->no_new_privileges,
                               .shares_files = l->as.name && !l->as.lacks_account,
                               .other_user = l->as.changes,
                               .user = l->as.ids,
                               .pam_user = l->pam ? l->as.name : "",
                               .cron_rules = l->cron_rules,
                               .cwd_optional = l->cwd_optional,
                               .leave_running = l->leave_running,
                               .mail_header = l->mail_header,
                               .mail_home = l->mail_home,
                               .mail_sender = l->mail_sender,
                               .is_entry = l->is_entry,
                               .mail_is_optional = l->mail_is_optional,
                               .ok_codes = l->ok_codes,
                               .container = l->container,
                               .argv = (const char *const *) l->argv,
                               .input = l->command.input,
                               .env = (const char *const *) l->envp,
                               .secrets = l->secrets,
                               .run_timeout_ms = l->run_timeout_ms,
                               .kill_grace_ms = l->kill_grace_ms,
                               .release_grace_ms = l->has_cron_grace ? o->cron_grace_ms : 0,
                               /* A daemon that exits with 0 must still start again. */
                               .complete_after_stop = o->complete_after_stop && !l->is_boot_entry,
                               .output_limit_bytes = l->output_limit_bytes,
                               .lost_after_ms = l->lost_after_ms,
                               .contact_ns = contact.ns};
    int r;

    ASSERT(a->state == ATTEMPT_STARTING);
    ref_key_text(&a->base.ref, key);
    ref_name(&a->base.ref, output);
    launch_set_start(l, clock_wall());
    r = keepers_start(&a->host->keepers, &a->host->spares, &plan, &a->keeper.pid, &a->channel);
    if (r < 0) {
        a->no_keeper = true;
        (void) snprintf(a->message, sizeof(a->message), "cannot start a keeper%s: %s",
                        r == -ENOENT ? ", files are missing from the worker's data directory" : "",
                        err_name(r));
        a->env->on_trouble(a->env->arg, a->message);
        move(a, ATTEMPT_NOT_STARTED);
        return EXECUTOR_E_ENDED;
    }
    a->contact = contact;
    a->said.lost_after_ms = l->lost_after_ms;
    move(a, ATTEMPT_TAKEN);
    open_poll(a);
    return 0;
}

void process_attempt_stop(struct attempt *base, enum keeper_cause cause, uint64_t grace_ms_max) {
    order(of(base), KEEPER_STOP, cause, grace_ms_max);
}

void process_attempt_kill(struct attempt *base, enum keeper_cause cause) {
    ASSERT(cause == KEEPER_CAUSE_CANCELLED || cause == KEEPER_CAUSE_DISCARDED);
    order(of(base), KEEPER_KILL, cause, 0);
}

/* --- the report --- */

static void report_exit(const struct process_attempt *a, Chronos__V1__AttemptReport *ret) {
    const struct keeper_state *s = &a->said;
    bool well = s->term_signal == 0 && (s->exit_code == 0 || s->flags & KEEPER_FLAG_ACCEPTED) &&
                !a->bad_result;

    if (a->result)
        ret->result = a->result;
    if (a->skip != LAUNCH_SKIP_NONE)
        ret->message = (char *) (uintptr_t) a->message; /* only read */
    ret->outcome = well ? CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_COMPLETED
                        : CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_FAILED;
    if (a->bad_result) {
        /* Below feature level 4, a report with the reason ERROR would be ignored. From that level,
         * the node changes this reason to ERROR; see report_convert(). */
        ret->reason = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_EXIT_CODE;
        ret->final = true;
        ret->message = (char *) (uintptr_t) a->message; /* only read */
    } else if (!well && s->flags & KEEPER_FLAG_OUT_OF_MEMORY) {
        ret->reason = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_OUT_OF_MEMORY;
        ret->message = (char *) (uintptr_t) a->message; /* only read */
    } else if (s->term_signal != 0)
        ret->reason = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_SIGNAL;
    else if (!well)
        ret->reason = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_EXIT_CODE;
    ret->skipped = a->skip == LAUNCH_SKIP_INTENDED &&
                   ret->reason == CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_EXIT_CODE;
}

static void report_released(Chronos__V1__AttemptReport *ret, const char *why) {
    ret->outcome = CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_RELEASED;
    ret->message = (char *) (uintptr_t) why; /* only read */
}

void process_attempt_report(const struct attempt *base, Chronos__V1__AttemptReport *ret) {
    const struct process_attempt *a = of(base);
    const struct keeper_state *s = &a->said;
    bool told = s->type == KEEPER_ENDED;

    ASSERT(a->state == ATTEMPT_ENDED);
    ASSERT(a->base.cause != KEEPER_CAUSE_DISCARDED);
    ret->started = told ? s->pid != 0 : a->keeper.pid != 0;
    if (a->no_keeper) { /* nothing of the job has run: another worker has it */
        report_released(ret, a->message);
    } else if (told && s->pid == 0 && s->cause == KEEPER_CAUSE_NONE) {
        ret->outcome = CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_FAILED;
        ret->reason = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_START;
        ret->message = (char *) (uintptr_t) a->message; /* only read */
    } else if (!told && ret->started && a->base.cause != KEEPER_CAUSE_CANCELLED) {
        report_released(ret, "its keeper, the process that supervises the job, was killed");
    } else {
        if (base->cause == KEEPER_CAUSE_NONE)
            report_exit(a, ret);
        else
            attempt_report_cause(base->cause, a->message, ret);
        ret->exit_code = told ? MAX(s->exit_code, 0) : 0;
        ret->term_signal = s->term_signal;
    }
    ret->output_bytes = s->output_total;
    ret->output_truncated = s->flags & KEEPER_FLAG_TRUNCATED;
    ret->output_tail = (ProtobufCBinaryData){.len = a->tail_bytes, .data = a->tail};
    ret->started_at_ms = s->started_ms;
    ret->finished_at_ms = told ? s->finished_ms : clock_wall().ms;
}
