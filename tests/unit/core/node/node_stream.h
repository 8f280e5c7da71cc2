/* A worker's end of its stream to a real replica, for the tests of controllers/. */
#pragma once

#include "core/controllers/workers/worker_session.h"

#include "chronos/v1/worker_service.pb-c.h"

/* A worker's stream: what the node sent, decoded. */
struct stream {
    struct worker_session *session;
    Chronos__V1__NodeMessage *got[256];
    size_t count;
    int end_code; /* 0 = open */
    bool full;    /* what the session is told with each message */
    char end_text[128];
};
extern const struct worker_session_ops stream_ops;
void stream_open(struct stream *s, struct replica *r);
void stream_close(struct stream *s);
void stream_send(struct stream *s, const Chronos__V1__WorkerMessage *m);
void stream_hello(struct stream *s, const char *id, uint64_t incarnation, uint32_t slots);
/* With the process's count of its hellos. */
void stream_hello_counted(struct stream *s, const char *id, uint64_t incarnation, uint32_t slots,
                          uint64_t hello);
/* The first one of a process at its @start in @directory. */
void stream_hello_from(struct stream *s, const char *id, uint64_t incarnation, uint64_t directory,
                       uint64_t start);
/* @h as it is, under @id. */
void stream_greet(struct stream *s, const char *id, Chronos__V1__WorkerHello *h);
void stream_beat(struct stream *s, uint64_t sequence);
/* The newest message of a kind, or NULL. */
const Chronos__V1__NodeMessage *stream_last(const struct stream *s,
                                            Chronos__V1__NodeMessage__BodyCase kind);
