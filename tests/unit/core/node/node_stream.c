#include "unit/core/node/node_stream.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

static int stream_take(void *arg, struct bytes *message) {
    struct stream *s = arg;

    assert_true(s->count < ARRAY_LEN(s->got));
    s->got[s->count] = chronos__v1__node_message__unpack(NULL, message->len, message->data);
    assert_non_null(s->got[s->count]);
    s->count++;
    (void) bytes_unref(message);
    return s->full ? 1 : 0;
}

static void stream_ended(void *arg, int code, const char *message) {
    struct stream *s = arg;

    assert_int_equal(s->end_code, 0);
    s->end_code = code;
    (void) snprintf(s->end_text, sizeof(s->end_text), "%s", message);
}

const struct worker_session_ops stream_ops = {.send = stream_take, .end = stream_ended};

void stream_open(struct stream *s, struct replica *r) {
    memset(s, 0, sizeof(*s));
    assert_int_equal(worker_session_new(r, &stream_ops, s, &s->session), 0);
}

void stream_close(struct stream *s) {
    s->session = worker_session_free(s->session);
    for (size_t i = 0; i < s->count; i++)
        chronos__v1__node_message__free_unpacked(s->got[i], NULL);
    s->count = 0;
}

void stream_send(struct stream *s, const Chronos__V1__WorkerMessage *m) {
    struct bytes *b = bytes_new(chronos__v1__worker_message__get_packed_size(m));

    assert_non_null(b);
    (void) chronos__v1__worker_message__pack(m, b->data);
    worker_session_message(s->session, bytes_slice(b));
    (void) bytes_unref(b);
}

void stream_hello(struct stream *s, const char *id, uint64_t incarnation, uint32_t slots) {
    stream_hello_counted(s, id, incarnation, slots, 0);
}

void stream_greet(struct stream *s, const char *id, Chronos__V1__WorkerHello *h) {
    Chronos__V1__WorkerMessage m = CHRONOS__V1__WORKER_MESSAGE__INIT;
    char text[128];

    (void) snprintf(text, sizeof(text), "%s", id);
    h->worker_id = text;
    m.body_case = CHRONOS__V1__WORKER_MESSAGE__BODY_HELLO;
    m.hello = h;
    stream_send(s, &m);
}

void stream_hello_counted(struct stream *s, const char *id, uint64_t incarnation, uint32_t slots,
                          uint64_t hello) {
    Chronos__V1__WorkerHello h = CHRONOS__V1__WORKER_HELLO__INIT;

    h.incarnation = incarnation;
    h.hello = hello;
    h.slots = slots;
    stream_greet(s, id, &h);
}

void stream_hello_from(struct stream *s, const char *id, uint64_t incarnation, uint64_t directory,
                       uint64_t start) {
    Chronos__V1__WorkerHello h = CHRONOS__V1__WORKER_HELLO__INIT;

    h.incarnation = incarnation;
    h.hello = 1;
    h.slots = 2;
    h.directory = directory;
    h.start = start;
    stream_greet(s, id, &h);
}

void stream_beat(struct stream *s, uint64_t sequence) {
    Chronos__V1__WorkerMessage m = CHRONOS__V1__WORKER_MESSAGE__INIT;
    Chronos__V1__WorkerHeartbeat b = CHRONOS__V1__WORKER_HEARTBEAT__INIT;

    b.sequence = sequence;
    m.body_case = CHRONOS__V1__WORKER_MESSAGE__BODY_HEARTBEAT;
    m.heartbeat = &b;
    stream_send(s, &m);
}

const Chronos__V1__NodeMessage *stream_last(const struct stream *s,
                                            Chronos__V1__NodeMessage__BodyCase kind) {
    for (size_t i = s->count; i > 0; i--)
        if (s->got[i - 1]->body_case == kind)
            return s->got[i - 1];
    return NULL;
}
