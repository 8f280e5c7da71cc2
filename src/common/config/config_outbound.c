/* Checks the settings of outbound connections: notifications, mail, HTTP jobs and OpenID Connect.
 * Thread: any. */
#include "common/config/config_internal.h"

#include "base/url.h"
#include "base/words.h"
#include "net/outbound/sender.h"
#include "net/outbound/sender_guard.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static int check_readable(const struct config *c, const char *setting, const char *path,
                          struct errtext *reterr) {
    struct errtext why;

    if (!path || access(path, R_OK) == 0)
        return 0;
    errtext_set(&why, "%.200s: %s", path, strerror(errno));
    return config_reject(c, setting, reterr, why.s);
}

static int check_mail(struct config *c, struct errtext *reterr) {
    const char *smtp = c->notify.smtp;
    struct errtext why = {""};

    if (!smtp && (c->notify.smtp_user || c->notify.smtp_password_file ||
                  (c->notify.mail_from && !c->notify.sendmail)))
        return config_reject(c, "notify.smtp", reterr, "is missing; specify the mail server");
    if (c->notify.mail_from && url_check_mail(c->notify.mail_from, &why) != 0)
        return config_reject(c, "notify.mail_from", reterr, why.s);
    if (!smtp)
        return 0;
    if (strncmp(smtp, "smtp://", 7) != 0 && strncmp(smtp, "smtps://", 8) != 0)
        return config_reject(
            c, "notify.smtp", reterr,
            "must start with smtp:// or smtps://, for example smtp://mail.example.com:587");
    if (!c->notify.mail_from)
        return config_reject(c, "notify.mail_from", reterr,
                             "is missing; specify the sender address for email");
    if (!c->notify.smtp_user != !c->notify.smtp_password_file)
        return config_reject(c, "notify.smtp_user", reterr,
                             "must be set together with notify.smtp_password_file");
    return check_readable(c, "notify.smtp_password_file", c->notify.smtp_password_file, reterr);
}

static int check_proxy(struct config *c, struct errtext *reterr) {
    struct sender_guard ranges;
    struct errtext why = {""};

    config_drop_empty(&c->notify.proxy);
    config_drop_empty(&c->notify.no_proxy);
    if (!c->notify.proxy && (c->notify.no_proxy || c->notify.proxy_resolves))
        return config_reject(c, "notify.proxy", reterr,
                             "is missing; notify.no_proxy and notify.proxy_resolves require it");
    if (c->notify.proxy && !sender_proxy_is_valid(c->notify.proxy, &why))
        return config_reject(c, "notify.proxy", reterr, why.s);
    if (sender_guard_init(&ranges, c->notify.no_proxy, &why) != 0)
        return config_reject(c, "notify.no_proxy", reterr, why.s);
    return 0;
}

static int check_http_jobs(struct config *c, struct errtext *reterr) {
    struct sender_guard guard;
    struct errtext why = {""};

    config_drop_empty(&c->worker.http_allow);
    config_drop_empty(&c->worker.http_ca);
    if (sender_guard_init(&guard, c->worker.http_allow, &why) != 0)
        return config_reject(c, "worker.http_allow", reterr, why.s);
    return c->worker.enabled ? check_readable(c, "worker.http_ca", c->worker.http_ca, reterr) : 0;
}

static int check_notify(struct config *c, struct errtext *reterr) {
    struct sender_guard guard;
    struct errtext why = {""};
    int r;

    config_drop_empty(&c->notify.public_url);
    config_drop_empty(&c->notify.heartbeat);
    config_drop_empty(&c->notify.allow_addresses);
    config_drop_empty(&c->notify.ca);
    config_drop_empty(&c->notify.smtp);
    config_drop_empty(&c->notify.smtp_user);
    config_drop_empty(&c->notify.smtp_password_file);
    config_drop_empty(&c->notify.mail_from);
    if (c->notify.public_url && url_check(c->notify.public_url, &why) != 0)
        return config_reject(c, "notify.public_url", reterr, why.s);
    if (c->notify.public_url &&
        (strpbrk(c->notify.public_url, "?#<>|\"") || strlen(c->notify.public_url) > 256))
        return config_reject(
            c, "notify.public_url", reterr,
            "must have at most 256 bytes and none of the characters ?#<>|\"; use a URL "
            "such as https://chronos.example.com");
    if (c->notify.heartbeat && url_check(c->notify.heartbeat, &why) != 0)
        return config_reject(c, "notify.heartbeat", reterr, why.s);
    if (sender_guard_init(&guard, c->notify.allow_addresses, &why) != 0)
        return config_reject(c, "notify.allow_addresses", reterr, why.s);
    r = check_readable(c, "notify.ca", c->notify.ca, reterr);
    if (r == 0)
        r = check_proxy(c, reterr);
    return r != 0 ? r : check_mail(c, reterr);
}

static int check_issuer(const struct config *c, const char *setting, const char *url, size_t len,
                        struct errtext *reterr) {
    struct errtext why = {"a URL must have at most 256 bytes, and no query"};
    char text[257];

    (void) snprintf(text, sizeof(text), "%.*s", (int) len, url);
    if (len >= sizeof(text) || strpbrk(text, "?#") || url_check_secure(text, &why) != 0)
        return config_reject(c, setting, reterr, why.s);
    return 0;
}

/* Checks a list of ISSUER=VALUE. The values are CA files if @is_ca, and otherwise proxies. */
static int check_per_issuer(const struct config *c, const char *setting, const char *list,
                            bool is_ca, struct errtext *reterr) {
    for (const char *p = list; p && *p != '\0'; p += strcspn(p, ","), p += *p == ',') {
        const size_t len = strcspn(p, "=,");
        char entry[1024];
        struct errtext why;

        if (p[len] != '=' || strcspn(p, ",") >= sizeof(entry) ||
            !((c->oidc.issuer && words_have(c->oidc.issuer, ',', p, len)) ||
              (c->oidc.ci_issuers && words_have(c->oidc.ci_issuers, ',', p, len))))
            return config_reject(
                c, setting, reterr,
                "each entry must be ISSUER=VALUE, with a URL from oidc.issuer or oidc.ci_issuers");
        (void) snprintf(entry, sizeof(entry), "%.*s", (int) strcspn(p + len + 1, ","), p + len + 1);
        if (strcmp(entry, is_ca ? "system" : "none") == 0)
            continue;
        if (is_ca && entry[0] != '/')
            return config_reject(c, setting, reterr,
                                 "a value must be an absolute path, or the word system");
        if (is_ca && check_readable(c, setting, entry, reterr) != 0)
            return 1;
        if (!is_ca && !sender_proxy_is_valid(entry, &why))
            return config_reject(c, setting, reterr, why.s);
    }
    return 0;
}

static int check_oidc(struct config *c, struct errtext *reterr) {
    const char **texts[] = {&c->oidc.issuer, &c->oidc.client_id,  &c->oidc.client_secret_file,
                            &c->oidc.scopes, &c->oidc.ci_issuers, &c->oidc.ca,
                            &c->oidc.proxy};
    struct errtext why;
    size_t count = 0;

    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        config_drop_empty(texts[i]);
    if (!c->oidc.issuer != !c->oidc.client_id)
        return config_reject(c, "oidc.issuer", reterr, "must be set together with oidc.client_id");
    if (c->oidc.issuer &&
        check_issuer(c, "oidc.issuer", c->oidc.issuer, strlen(c->oidc.issuer), reterr) != 0)
        return 1;
    for (const char *p = c->oidc.ci_issuers; p && *p != '\0'; p += *p == ',') {
        if (++count > 8)
            return config_reject(c, "oidc.ci_issuers", reterr, "must have at most 8 URLs");
        if (check_issuer(c, "oidc.ci_issuers", p, strcspn(p, ","), reterr) != 0)
            return 1;
        p += strcspn(p, ",");
    }
    if (c->oidc.proxy && !sender_proxy_is_valid(c->oidc.proxy, &why))
        return config_reject(c, "oidc.proxy", reterr, why.s);
    return check_readable(c, "oidc.client_secret_file", c->oidc.client_secret_file, reterr) ||
           check_readable(c, "oidc.ca", c->oidc.ca, reterr) ||
           check_per_issuer(c, "oidc.issuer_ca", c->oidc.issuer_ca, true, reterr) ||
           check_per_issuer(c, "oidc.issuer_proxy", c->oidc.issuer_proxy, false, reterr);
}

int config_check_outbound(struct config *c, struct errtext *reterr) {
    int r = check_notify(c, reterr);

    if (r == 0)
        r = check_http_jobs(c, reterr);
    return r != 0 ? r : check_oidc(c, reterr);
}
