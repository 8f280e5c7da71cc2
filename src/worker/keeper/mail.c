/* Mails the output of an attempt with the host's sendmail program, as the job's user. */
#include "worker/keeper/keeper_impl.h"

#include "base/words.h"
#include "lib/codec/mail_body.h"
#include "platform/os/clock.h"
#include "platform/os/files.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define LINE_BYTES_MAX 998 /* RFC 5322 */
#define WAIT_S 30
#define LOOK_MS 5

static const char cut[] =
    "\n[chronos: the output is cut here, because it is too long for a mail]\n";

void mail_collect(struct buf *body, const void *data, size_t len) {
    const size_t fits = MIN(len, MAX(body->max - body->len, sizeof(cut)) - sizeof(cut));

    if (body->len < body->max && buf_append(body, data, fits) == 0 && fits < len &&
        buf_append_str(body, cut) == 0)
        body->max = body->len;
}

/* Reads the output into @body, followed by its end if it is cut. Returns 0 or -errno. */
static int read_body(const struct keeper *k, struct buf *body) {
    const struct output *o = &k->output;
    const uint64_t missing = o->total - MIN(o->kept, (uint64_t) MAIL_BODY_BYTES_MAX);
    _cleanup_(files_close) int fd = openat(k->output_dir_fd, k->plan.output, O_RDONLY | O_CLOEXEC);
    /* On a full disk there may be no file, so that only the tail is mailed. */
    int r = fd < 0 && o->kept > 0 ? -errno : 0;
    uint8_t part[OUTPUT_TAIL_BYTES];
    ssize_t n = 0;

    buf_init(body, MAIL_BODY_BYTES_MAX + sizeof(cut));
    while (fd >= 0 && body->len < body->max && (n = files_read_all(fd, part, sizeof(part))) > 0)
        mail_collect(body, part, (size_t) n);
    if (r < 0 || n < 0 || missing == 0)
        return n < 0 ? (int) n : r;
    body->max += 2 * sizeof(part);
    r = buf_append_str(body, "[chronos: the end of the output follows]\n");
    return r == 0 ? buf_append(body, part, output_tail(o, part, MIN(missing, sizeof(part)))) : r;
}

/* Writes the message to @fd. A mail server may bounce a long line, so such a body is encoded,
 * unless the header names an encoding. Returns 0 or -errno. */
static int compose(const char *header, struct slice body, int fd) {
    const bool may_choose = !strstr(header, "\n" MAIL_ENCODING_FIELD);
    _cleanup_(buf_done) struct buf out = {.max = 4 * (size_t) MAIL_BODY_BYTES_MAX};
    size_t column = 0;
    bool quoted;
    int r;

    for (size_t i = 0; i < body.len && column <= LINE_BYTES_MAX; i++)
        column = body.data[i] == '\n' ? 0 : column + 1;
    quoted = may_choose && column > LINE_BYTES_MAX;
    r = buf_printf(&out, "%s%s\n", header,
                   quoted       ? MAIL_ENCODING_FIELD "quoted-printable\n"
                   : may_choose ? MAIL_ENCODING_FIELD "8bit\n"
                                : "");
    if (r == 0)
        r = quoted ? mail_body_write(&out, body, quoted, "\n")
                   : buf_append(&out, body.data, body.len);
    /* The encoding can triple the size. Its lines are short, so remove some before the tail. */
    if (r == 0 && quoted && out.len > MAIL_BODY_BYTES_MAX + 2 * OUTPUT_TAIL_BYTES) {
        uint8_t *to = (uint8_t *) rawmemchr(out.data + MAIL_BODY_BYTES_MAX, '\n') + 1;
        const uint8_t *tail = rawmemchr(out.data + out.len - OUTPUT_TAIL_BYTES, '\n');

        to = mempcpy(to, cut, strlen(cut) - 1);
        memmove(to, tail, (size_t) (out.data + out.len - tail));
        out.len -= (size_t) (tail - to);
    }
    if (r == 0)
        r = files_write_all(fd, out.data, out.len);
    return r == 0 && lseek(fd, 0, SEEK_SET) < 0 ? -errno : r;
}

/* Waits up to WAIT_S, which allows for a program that delivers the message itself. Then kills its
 * process group. */
static void await_exit(struct keeper *k, const struct spawn_result *sendmail) {
    char said[100] = "", plain[sizeof(said)];
    const struct mono end = mono_add_ms(clock_mono(), WAIT_S * 1000UL);
    int status = 0;
    bool runs;

    while ((runs = waitpid(sendmail->pid, &status, WNOHANG) == 0) &&
           !mono_reached(clock_mono(), end))
        (void) usleep(LOOK_MS * 1000);
    if (runs)
        (void) kill(-sendmail->pid, SIGKILL);
    (void) !read(sendmail->output_fd, said, sizeof(said) - 1);
    (void) close(sendmail->output_fd);
    said[strcspn(said, "\n")] = '\0';
    if (runs)
        (void) snprintf(k->mail_problem, sizeof(k->mail_problem),
                        "sendmail did not exit within %d seconds, and was killed", WAIT_S);
    else if (status != 0)
        (void) snprintf(k->mail_problem, sizeof(k->mail_problem),
                        "sendmail failed with status %d%s%s",
                        WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status),
                        said[0] ? ": " : "", words_plain(said, plain, sizeof(plain)));
}

void mail_send(struct keeper *k, const struct buf *late) {
    const char *const debian[] = {SENDMAIL, "-FCronDaemon", "-i", "-B8BITMIME", "-oem", "-t", NULL};
    const char *const cronie[] = {SENDMAIL, "-FCronDaemon",      "-i", "-odi", "-oem", "-oi", "-t",
                                  "-f",     k->plan.mail_sender, NULL};
    const char *const env[] = {"PATH=/usr/bin:/bin", k->plan.mail_home, NULL};
    struct spawn_request req = {.argv = k->plan.mail_sender[0] ? cronie : debian,
                                .env = env,
                                .cwd = "/",
                                .shares_files = true,
                                .outlives_parent = true,
                                .user = k->plan.other_user ? &k->plan.user : NULL};
    _cleanup_(buf_done) struct buf own = {0};
    const struct buf *body = late ? late : &own;
    struct spawn_result res;
    enum spawn_step step;
    int r = access(SENDMAIL, X_OK) < 0 ? -errno : 0;

    if (r == -ENOENT && k->plan.mail_is_optional)
        return;
    k->has_mail = true;
    k->spent =
        true; /* the mail server may leave processes, which must not belong to the next job */
    if (r == 0 && !late)
        r = read_body(k, &own);
    req.stdin_fd = r < 0 ? -1 : plan_memory_file();
    if (r == 0)
        r = req.stdin_fd < 0
                ? -errno
                : compose(k->plan.mail_header, slice_of(body->data, body->len), req.stdin_fd);
    if (r == 0)
        r = spawn_start(&req, &res, &step);
    files_close(&req.stdin_fd);
    if (r == 0)
        await_exit(k, &res);
    else
        (void) snprintf(k->mail_problem, sizeof(k->mail_problem), "cannot run " SENDMAIL ": %s",
                        err_name(r));
}
