#include "cli/notify/notify_test.h"

#include "cli/call/common.h"

#include <time.h>

#include "chronos/v1/notify_service.pb-c.h"

#define TEST_MS 75000 /* longer than the time limit of an HTTP delivery */
#define LOOK_MS 50

/* Checks whether the test notification @number has been delivered. *@lost holds the notifier's
 * count of lost notifications from the last check at which the test was still queued, and is
 * updated here. Returns the exit code, or -1 if there is no result yet. */
static int look(struct client *c, const Chronos__V1__GetNotifierRequest *req, uint64_t number,
                uint64_t *lost) {
    _cleanup_(cli_reply_freep) Chronos__V1__GetNotifierResponse *res = NULL;
    int r = cli_call(c, req->name, &req->base, &res);
    const Chronos__V1__Notifier *n = r == 0 ? res->notifier : NULL;

    if (!n)
        return r != 0 ? r : -1;
    if (n->settled >= number) {
        /* The test has left the queue. It was delivered if no notification was lost since the last
         * check. It was also delivered if it was the last to leave and there is no error, because a
         * successful delivery clears the error. */
        if (n->lost == *lost || (n->settled == number && !n->error[0]))
            return EXIT_CODE_OK;
        fprintf(stderr, "chronos notify test: %s\n",
                n->error[0] ? n->error : "a notification was lost, possibly the test; try again");
        return EXIT_CODE_FAILED;
    }
    *lost = n->lost;
    /* TestNotifier clears the retry time, and the next failed delivery sets it again. Until then,
     * any stored error is from before this test. */
    if (n->next_try_at_ms == 0 || n->tries == 0)
        return -1;
    fprintf(stderr,
            "chronos notify test: %s%s; delivery will be retried, see \"chronos notify get %s\"\n",
            n->settled + 1 < number ? "the test waits for an earlier notification, which failed: "
                                    : "",
            n->error, req->name);
    return EXIT_CODE_FAILED;
}

int notify_test(struct client *c, const char *name) {
    Chronos__V1__TestNotifierRequest req = CHRONOS__V1__TEST_NOTIFIER_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__TestNotifierResponse *res = NULL;
    Chronos__V1__GetNotifierRequest get = CHRONOS__V1__GET_NOTIFIER_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__GetNotifierResponse *before = NULL;
    const struct timespec pause = {.tv_nsec = LOOK_MS * 1000000L};
    uint64_t lost;
    int r;

    /* The cast is safe because serializing a request does not modify the string. */
    req.name = get.name = (char *) (uintptr_t) name;
    r = cli_call(c, name, &get.base, &before);
    if (r == 0)
        r = cli_call(c, name, &req.base, &res);
    if (r != 0)
        return r;
    r = -1;
    lost = before->notifier ? before->notifier->lost : 0;
    for (unsigned i = 0; r < 0 && i < TEST_MS / LOOK_MS; i++) {
        (void) nanosleep(&pause, NULL);
        r = look(c, &get, res->number, &lost);
    }
    if (r >= 0)
        return r;
    fprintf(stderr, "chronos notify test: no result after %d s; see \"chronos notify get %s\"\n",
            TEST_MS / 1000, name);
    return EXIT_CODE_FAILED;
}
