#include "crontab/handover/cron_single.h"

#include "cli/host/setup_single.h"
#include "cli/notify/notify_test.h"
#include "crontab/host/host_units.h"

#include "chronos/v1/notify_service.pb-c.h"

#include <stdlib.h>
#include <unistd.h>

#define TIMEOUT_MS 10000

static bool has_sendmail(void) {
    return access("/usr/sbin/sendmail", X_OK) == 0;
}

bool cron_single_is_needed(const char *dir) {
    struct worker_facts facts;

    return host_units_exist() && setup_is_missing() && worker_dir_read_facts(dir, &facts) < 0 &&
           host_units_run("/bin/systemctl", "cat", "chronos-worker.service");
}

void cron_single_describe(bool is_new, FILE *out) {
    if (is_new)
        fputs(
            "\nThis host is not set up, and will become a single server. To add it to a cluster\n"
            "instead, run \"chronos setup node TOKEN\" first.\n"
            "  - The services chronos and chronos-worker start now and at every boot.\n"
            "  - The node listens only on " SETUP_SINGLE_HOST
            ". Users other than root need a token.\n",
            out);
    fputs(has_sendmail()
              ? "\nUnless a notifier exists, failures and alarms will be mailed to root.\n"
              : "\nThis host has no /usr/sbin/sendmail, so NO MAIL reports failures and alarms. "
                "Install a\nmail server and repeat this command, or see \"chronos notify create "
                "--help\".\n",
          out);
}

int cron_single_start(void) {
    struct errtext why;
    const int r = setup_write_single();

    if (r != 0 || (host_units_apply("enable", /* to_all= */ true, &why) == 0 &&
                   host_units_apply("start", /* to_all= */ true, &why) == 0))
        return r;
    return cli_error(
        "cron enable: %s. The host is set up, but cron was not stopped. Fix the problem, run "
        "\"systemctl start chronos chronos-worker\", and repeat the command",
        why.s);
}

bool cron_single_needs_notifier(const struct mirror *x) {
    return x->lacks_notifier && has_sendmail();
}

void cron_single_add_notifier(const struct mirror *x, FILE *out) {
    const Chronos__V1__ListNotifiersRequest list = CHRONOS__V1__LIST_NOTIFIERS_REQUEST__INIT;
    Chronos__V1__CreateNotifierRequest create = CHRONOS__V1__CREATE_NOTIFIER_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__ListNotifiersResponse *found = NULL;
    _cleanup_(cli_reply_freep) ProtobufCMessage *created = NULL;
    _cleanup_(client_freep) struct client *c = NULL;
    char name[] = "root", address[] = "root@localhost";
    struct errtext why;

    if (!has_sendmail())
        return;
    create.name = name;
    create.address = address;
    create.format = CHRONOS__V1__NOTIFIER_FORMAT__NOTIFIER_FORMAT_EMAIL;
    /* Without the worker's token, the node's certificate grants the rights of an admin. */
    (void) unsetenv("CHRONOS_TOKEN");
    if (client_new(x->worker.nodes, TIMEOUT_MS, &c, &why) == 0 &&
        cli_call(c, "notifiers", &list.base, &found) == 0 && found->n_notifiers > 0)
        return;
    if (found && cli_call(c, name, &create.base, &created) == 0 && notify_test(c, name) == 0)
        fputs("Created notifier root, and passed a test message to sendmail.\n", out);
    else
        text_warn("failures and alarms cannot be mailed to root; see \"chronos notify list\"");
}
