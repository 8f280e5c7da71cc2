/* The parts of a launch that jobs from crontabs need. */
#include "worker/process/launch.h"

#include "base/utf8.h"
#include "base/words.h"
#include "lib/job/cron_rules.h"
#include "lib/job/job_payload.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#define FIELD_BYTES_MAX 700 /* a header line may have 998 */

/* ---- mail ------------------------------------------------------------------------------------ */

static const char *variable(const Chronos__V1__JobSpec *spec, const char *name,
                            const char *fallback) {
    return job_payload_env(spec, name, "")[0] ? job_payload_env(spec, name, "") : fallback;
}

const char *launch_cron_rules(const Chronos__V1__JobSpec *spec) {
    return spec->like_cron ? variable(spec, CRON_RULES, "") : "";
}

bool launch_has_rule(const Chronos__V1__JobSpec *spec, const char *rule) {
    return words_have(launch_cron_rules(spec), ' ', rule, strlen(rule));
}

bool launch_has_guards(const Chronos__V1__JobSpec *spec, const struct launch_base *base) {
    return strcmp(variable(spec, CRON_GUARDS, base->no_cron_guards ? "off" : "on"), "on") == 0;
}

/* Returns the start of @text without control characters, which could begin another header field. */
static const char *one_line(struct launch *l, const char *text) {
    char *line =
        arena_printf(&l->arena, "%.*s", (int) utf8_cut(slice_of_text(text), FIELD_BYTES_MAX), text);

    for (char *p = line; p && *p; p++)
        if ((unsigned char) *p < ' ' || *p == 0x7f)
            *p = ' ';
    return line ? line : "";
}

/* Returns the command of the entry. */
static const char *subject_of(const struct launch *l) {
    char *const *argv = l->argv;

    return argv[1] && strcmp(argv[1], "-c") == 0 && argv[2] && !argv[3] ? argv[2] : argv[0];
}

/* The subject and the sender are those of cron, because mail filters rely on them. */
int launch_set_mail(struct launch *l, const char *home, const struct ref *ref,
                    const Chronos__V1__Assignment *a) {
    const Chronos__V1__JobSpec *spec = a->spec;
    const bool is_cronie = launch_has_rule(spec, CRON_RULE_CRONIE);
    const char *user = l->as.name ? l->as.name : "chronos", *from;
    const char *type = variable(spec, "CONTENT_TYPE", "text/plain; charset=UTF-8");
    /* MIME does not allow the keeper to encode a body that has several parts. */
    const char *encoding = variable(spec, "CONTENT_TRANSFER_ENCODING",
                                    strcasestr(type, "multipart/") ? "8bit" : "auto");
    const bool is_auto = strcmp(encoding, "auto") == 0;
    char host[HOST_NAME_MAX + 1] = "", sender[FIELD_BYTES_MAX];

    from = one_line(l, words_value(launch_cron_rules(spec), CRON_RULE_FROM, sender, sizeof(sender))
                           ? sender
                       : is_cronie ? user
                                   : variable(spec, "MAILFROM", "root"));
    l->mail_sender = is_cronie ? from : "";
    (void) gethostname(host, sizeof(host) - 1);
    l->mail_is_optional = !strchr(spec->mail_to, '@');
    l->mail_home = arena_printf(&l->arena, "HOME=%s", home);
    l->mail_header =
        arena_printf(&l->arena,
                     "From: %s%s%s\nTo: %s\nSubject: Cron <%s@%.*s> %s\nMIME-Version: "
                     "1.0\nContent-Type: %s\n"
                     "%s%s%sAuto-Submitted: auto-generated\n%sX-Chronos-Job: %s\n",
                     is_cronie ? "\"(Cron Daemon)\" <" : "", from,
                     is_cronie ? ">" : " (Cron Daemon)", one_line(l, spec->mail_to), user,
                     (int) strcspn(host, "."), host, one_line(l, subject_of(l)), one_line(l, type),
                     is_auto ? "" : MAIL_ENCODING_FIELD, is_auto ? "" : one_line(l, encoding),
                     is_auto ? "" : "\n", is_cronie ? "Precedence: bulk\n" : "", ref->job_id);
    return l->mail_home && l->mail_header ? 0 : -ENOMEM;
}
