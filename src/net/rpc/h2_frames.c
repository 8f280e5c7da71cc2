/* nghttp2 frame callbacks: they record events for the hub and limit floods. See h2.h.
 *
 * nghttp2 itself closes a connection that resets streams too fast (a burst of 1,000, then 33 per
 * second), sends too many CONTINUATION frames or settings, or does not read our acknowledgements.
 * This file adds a rate limit for other frames that are cheap to send: pings, settings, priorities,
 * empty DATA frames, and frames that make us reset a stream. All of it runs inside nghttp2. */
#include "net/rpc/h2.h"

#include <string.h>

#define ODD_BURST 1000
#define ODD_PER_S 50

const uint8_t h2_drain_ping[8] = "drain";

/* --- flood protection --- */

/* Counts one frame against the rate limit, and terminates the session if the limit is reached. */
static void conn_count_odd(struct h2_conn *c) {
    uint64_t now = uv_now(c->hub->loop);
    uint64_t forgiven = (now - c->odd_ms) * ODD_PER_S / 1000;

    if (forgiven > 0) {
        c->odd -= (unsigned) MIN(forgiven, (uint64_t) c->odd);
        c->odd_ms = now;
    }
    if (++c->odd == ODD_BURST)
        (void) nghttp2_session_terminate_session(c->session, NGHTTP2_ENHANCE_YOUR_CALM);
}

/* Handles a ping or its acknowledgement. Clients that estimate bandwidth send a ping for each batch
 * of data received, so a ping counts as a flood only if nothing was sent since the last one. */
static void conn_on_ping(struct h2_conn *c, const nghttp2_frame *f) {
    if (!(f->hd.flags & NGHTTP2_FLAG_ACK)) {
        if (!c->spoke)
            conn_count_odd(c);
        c->spoke = false;
    } else if (memcmp(f->ping.opaque_data, h2_drain_ping, sizeof(h2_drain_ping)) == 0) {
        /* The client has acknowledged the ping from h2_conn_drain(), so all requests that it sent
         * before it saw the shutdown notice have arrived. Send the final GOAWAY. */
        (void) nghttp2_submit_goaway(c->session, NGHTTP2_FLAG_NONE,
                                     nghttp2_session_get_last_proc_stream_id(c->session),
                                     NGHTTP2_NO_ERROR, NULL, 0);
    }
}

/* --- nghttp2 callbacks --- */

/* Counts and validates PRIORITY frames. They are deprecated, and nghttp2 skips even invalid
 * ones. */
static int on_begin_frame(nghttp2_session *session, const nghttp2_frame_hd *hd, void *user) {
    if (hd->type != NGHTTP2_PRIORITY)
        return 0;
    conn_count_odd(user);
    if (hd->stream_id == 0)
        (void) nghttp2_session_terminate_session(session, NGHTTP2_PROTOCOL_ERROR);
    return 0;
}

static int on_begin_headers(nghttp2_session *session, const nghttp2_frame *f, void *user) {
    struct h2_conn *c = user;
    struct h2_stream *s = NULL;

    c->headers_ms = MAX(uv_now(c->hub->loop), 1U);
    if (f->headers.cat != NGHTTP2_HCAT_REQUEST || !c->hub->role->is_server)
        return 0;
    s = c->hub->role->on_begin(c);
    if (!s)
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    (void) nghttp2_session_set_stream_user_data(session, f->hd.stream_id, s);
    h2_stream_enter(s, c, f->hd.stream_id);
    return 0;
}

static int on_header(nghttp2_session *session, const nghttp2_frame *f, const uint8_t *name,
                     size_t name_len, const uint8_t *value, size_t value_len, uint8_t flags,
                     void *user) {
    struct h2_conn *c = user;
    struct h2_stream *s = nghttp2_session_get_stream_user_data(session, f->hd.stream_id);

    (void) flags;
    if (s)
        c->hub->role->on_header(s, slice_of(name, name_len), slice_of(value, value_len));
    return 0;
}

static int on_frame_recv(nghttp2_session *session, const nghttp2_frame *f, void *user) {
    struct h2_conn *c = user;
    struct h2_stream *s = NULL;
    bool end = (f->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;

    if (f->hd.type == NGHTTP2_PING) {
        conn_on_ping(c, f);
    } else if (f->hd.type == NGHTTP2_SETTINGS && !(f->hd.flags & NGHTTP2_FLAG_ACK)) {
        c->greeted = true;
        conn_count_odd(c);
    } else if (f->hd.type == NGHTTP2_GOAWAY && !c->tls && !c->hub->role->is_server) {
        c->refused = f->goaway.error_code == NGHTTP2_INADEQUATE_SECURITY;
    }
    if (f->hd.type != NGHTTP2_DATA && f->hd.type != NGHTTP2_HEADERS)
        return 0;
    if (f->hd.type == NGHTTP2_HEADERS)
        c->headers_ms = 0;
    else if (f->hd.length == 0 && !end)
        conn_count_odd(c);
    s = nghttp2_session_get_stream_user_data(session, f->hd.stream_id);
    if (!s)
        return 0;
    s->headers = s->headers || f->hd.type == NGHTTP2_HEADERS;
    s->in_end = s->in_end || end;
    if (end || f->hd.type == NGHTTP2_HEADERS)
        h2_stream_post(s, c->hub);
    return 0;
}

/* Stops the header timeout. nghttp2 skips the rest of an invalid header block and does not call
 * on_frame_recv for it. */
static int on_invalid_frame(nghttp2_session *session, const nghttp2_frame *f, int error,
                            void *user) {
    struct h2_conn *c = user;

    (void) session;
    (void) f;
    (void) error;
    c->headers_ms = 0;
    return 0;
}

/* Tells the client to stop sending a request whose response is complete (RFC 9113, 8.1). */
static void conn_end_early(struct h2_conn *c, int32_t id) {
    if (nghttp2_session_get_stream_remote_close(c->session, id) == 0)
        (void) nghttp2_submit_rst_stream(c->session, NGHTTP2_FLAG_NONE, id, NGHTTP2_NO_ERROR);
}

static int on_frame_send(nghttp2_session *session, const nghttp2_frame *f, void *user) {
    struct h2_conn *c = user;
    struct h2_stream *s = NULL;

    if ((f->hd.type == NGHTTP2_HEADERS || f->hd.type == NGHTTP2_DATA) && c->hub->role->is_server) {
        c->spoke = true;
        if (f->hd.flags & NGHTTP2_FLAG_END_STREAM)
            conn_end_early(c, f->hd.stream_id);
    } else if (f->hd.type == NGHTTP2_HEADERS) {
        s = nghttp2_session_get_stream_user_data(session, f->hd.stream_id);
        if (s)
            s->sent = true;
    } else if (f->hd.type == NGHTTP2_RST_STREAM && c->hub->role->is_server &&
               f->rst_stream.error_code != NGHTTP2_NO_ERROR) {
        conn_count_odd(c);
    }
    return 0;
}

void h2_frames_set_callbacks(nghttp2_session_callbacks *cb) {
    nghttp2_session_callbacks_set_on_begin_frame_callback(cb, on_begin_frame);
    nghttp2_session_callbacks_set_on_begin_headers_callback(cb, on_begin_headers);
    nghttp2_session_callbacks_set_on_header_callback(cb, on_header);
    nghttp2_session_callbacks_set_on_frame_recv_callback(cb, on_frame_recv);
    nghttp2_session_callbacks_set_on_invalid_frame_recv_callback(cb, on_invalid_frame);
    nghttp2_session_callbacks_set_on_frame_send_callback(cb, on_frame_send);
}
