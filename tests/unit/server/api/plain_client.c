#include "unit/server/api/plain_client.h"

#include <arpa/inet.h>
#include <errno.h>
#include <sys/socket.h>

#define RESPONSE_BYTES ((size_t) 1024 * 1024)

size_t plain_count(const char *text, const char *word) {
    size_t n = 0;

    for (; (text = strstr(text, word)); text++)
        n++;
    return n;
}

void plain_dial(struct world *w, struct plain_client *c, const char *request) {
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_port = htons((uint16_t) api_port(w->api))};
    size_t len = strlen(request);

    a.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    *c = (struct plain_client){.fd = socket(AF_INET, SOCK_STREAM, 0),
                               .text = calloc(1, RESPONSE_BYTES)};
    assert_true(c->fd >= 0 && c->text);
    assert_int_equal(connect(c->fd, (struct sockaddr *) &a, sizeof(a)), 0);
    assert_int_equal(send(c->fd, request, len, MSG_NOSIGNAL), len);
}

void plain_start(struct world *w, struct plain_client *c, const char *line, const char *headers,
                 const char *body) {
    char request[4096];

    (void) snprintf(request, sizeof(request),
                    "%s HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n%sContent-Length: "
                    "%zu\r\n\r\n%s",
                    line, headers, strlen(body), body);
    plain_dial(w, c, request);
}

void plain_read(struct plain_client *c) {
    ssize_t n;

    while ((n = recv(c->fd, c->text + c->len, RESPONSE_BYTES - c->len - 1, MSG_DONTWAIT)) > 0)
        c->len += (size_t) n;
    c->closed = c->closed || n == 0 || errno == ECONNRESET;
    assert_true(c->len < RESPONSE_BYTES - 1);
}

static bool has_arrived(void *arg) {
    struct plain_client *c = arg;

    plain_read(c);
    return c->until ? plain_count(c->text, c->until) >= MAX(c->times, (size_t) 1) : c->closed;
}

void plain_wait(struct world *w, struct plain_client *c, const char *until) {
    c->until = until;
    os_test_run_until(&w->loop, has_arrived, c);
}

void plain_close(struct plain_client *c) {
    (void) close(c->fd);
    free(c->text);
}

char *plain_ask(struct world *w, const char *line, const char *headers, const char *body) {
    struct plain_client c;

    plain_start(w, &c, line, headers, body);
    plain_wait(w, &c, NULL);
    (void) close(c.fd);
    return c.text;
}
