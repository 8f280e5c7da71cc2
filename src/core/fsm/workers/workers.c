/* Registered workers: memory, sorted by id, and their records.
 * Thread: the loop. */
#include "base/words.h"
#include "base/chain.h"
#include "base/units.h"
#include "core/fsm/cluster/cluster_shared.h"
#include "core/fsm/queues/queues_shared.h"
#include "core/fsm/store.h"
#include "core/fsm/workers/workers_internal.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#define APART_SIGN '~' /* in no id that a worker may give itself */

uint64_t workers_id_hash(struct slice id) {
    return XXH3_64bits(id.data, id.len);
}

struct fsm_worker *workers_find(const struct fsm *f, struct slice id) {
    ASSERT(f);
    return bytesmap_get(&f->workers, id);
}

bool fsm_worker_is_connected(const struct fsm *f, const struct fsm_worker *w) {
    return !w->lost && !w->apart && w->registered_index >= f->begun_index;
}

bool workers_start_entries(struct slice abilities) {
    for (size_t at = 0, end; at < abilities.len; at = end + 1) {
        for (end = at; end < abilities.len && abilities.data[end] != ' ';)
            end++;
        if (slice_is(slice_of(abilities.data + at, end - at), "cron"))
            return true;
    }
    return false;
}

bool fsm_worker_starts_entries(const struct fsm *f, const struct fsm_worker *w) {
    return f->feature_level >= FSM_HOST_START_LEVEL && w->abilities &&
           workers_start_entries(slice_of_text(w->abilities));
}

struct fsm_worker *workers_new(struct fsm *f, struct slice id) {
    struct fsm_worker *w, **at;

    ASSERT(id.len > 0);
    ASSERT(id.len <= FSM_WORKER_NAME_BYTES_MAX);
    requirements_workers_changed(f);
    w = calloc(1, sizeof(*w));
    if (!w)
        return NULL;
    w->id = malloc(id.len + 1);
    if (!w->id) {
        free(w);
        return NULL;
    }
    memcpy(w->id, id.data, id.len);
    w->id[id.len] = '\0';
    w->apart = workers_is_apart(id);
    w->id_hash = workers_id_hash(id);
    if (bytesmap_put(&f->workers, slice_of(w->id, id.len), w) < 0) {
        free(w->id);
        free(w);
        return NULL;
    }
    for (at = &f->workers_first; *at && strcmp((*at)->id, w->id) < 0;)
        at = &(*at)->next;
    w->next = *at;
    *at = w;
    return w;
}

/* Replaces *@field with a copy of @text, or with NULL if @text is empty. */
static int set_words(char **field, struct slice text) {
    char *copy = NULL;

    if (text.len > 0) {
        copy = strndup((const char *) text.data, text.len);
        if (!copy)
            return -ENOMEM;
    }
    free(*field);
    *field = copy;
    return 0;
}

void workers_refresh_http_slots(const struct fsm *f, struct fsm_worker *w) {
    char text[24];
    uint64_t n = 0;

    /* An invalid word is ignored like any unknown one, so HTTP jobs use the ordinary slots. */
    if (f->feature_level < FSM_HTTP_SLOTS_LEVEL ||
        !words_value(w->abilities, "http_slots:", text, sizeof(text)) ||
        units_parse_uint(text, &n, NULL) != 0 || n > FSM_WORKER_SLOTS_MAX)
        n = 0;
    w->http_slots = (uint32_t) n;
}

int workers_set_abilities(const struct fsm *f, struct fsm_worker *w, struct slice abilities) {
    const int r = set_words(&w->abilities, abilities);

    workers_refresh_http_slots(f, w);
    return r;
}

int workers_set_work(struct fsm_worker *w, struct slice tasks, struct slice queues,
                     uint64_t poll_hash) {
    int r = set_words(&w->tasks, tasks);

    w->poll_hash = poll_hash;
    return r < 0 ? r : set_words(&w->queues, queues);
}

static void worker_free(struct fsm_worker *w) {
    free(w->abilities);
    free(w->labels);
    free(w->tasks);
    free(w->queues);
    free(w->task_options);
    free(w->id);
    free(w);
}

/* One label, as a map's entry has it, to @p. */
static char *put_label(char *p, struct slice entry) {
    struct wire_reader r = wire_reader_of(entry);
    struct slice parts[2] = {{0}};
    struct wire_field field;

    while (wire_next(&r, &field) == 0)
        if (field.type == WIRE_LEN && (field.number == 1 || field.number == 2))
            parts[field.number - 1] = field.bytes;
    if (parts[0].len == 0)
        return p; /* an empty name would end the list */
    for (size_t i = 0; i < 2; i++) {
        if (parts[i].len > 0)
            memcpy(p, parts[i].data, parts[i].len);
        p += parts[i].len;
        *p++ = '\0';
    }
    return p;
}

int workers_set_labels(struct fsm_worker *w, struct slice source) {
    struct wire_reader r = wire_reader_of(source);
    struct slice label;
    size_t bytes = 1;
    char *p;

    free(w->labels);
    w->labels = NULL;
    while (wire_next_bytes(&r, FIELD_WORKER_RECORD_LABELS, &label) == 0)
        bytes += label.len + 2;
    if (bytes == 1)
        return 0;
    w->labels = p = calloc(1, bytes);
    if (!p)
        return -ENOMEM;
    r = wire_reader_of(source);
    while (wire_next_bytes(&r, FIELD_WORKER_RECORD_LABELS, &label) == 0)
        p = put_label(p, label);
    return 0;
}

void workers_remove(struct fsm *f, struct fsm_worker *w) {
    void *was;

    ASSERT(w->running == 0);
    requirements_workers_changed(f);
    CHAIN_SINGLE_REMOVE(f->workers_first, w);
    was = bytesmap_del(&f->workers, slice_of(w->id, strlen(w->id)));
    ASSERT(was == w);
    worker_free(w);
}

void workers_free_all(struct fsm *f) {
    ASSERT(f);
    while (f->workers_first) {
        struct fsm_worker *w = f->workers_first;

        f->workers_first = w->next;
        u64map_done(&w->scheduled.by_schedule);
        worker_free(w);
    }
    bytesmap_done(&f->workers);
}

int workers_open_record(struct fsm *f, struct slice id, struct overlay_entry **ret) {
    uint8_t key[RECORD_KEY_BYTES_MAX];

    ASSERT(id.len > 0);
    return store_open(f, record_name_key('w', id, key), ret);
}

int workers_put(struct fsm *f, struct apply *a, const struct fsm_worker *w, struct slice source) {
    struct record_worker rec = {0};
    struct wire_reader reader = wire_reader_of(source);
    struct overlay_entry *e;
    struct slice label;
    size_t at;
    uint8_t *p;
    int r;

    ASSERT(a);
    /* Only what a registration and a record have in common. The registration was decoded before,
     * the record comes from the store. */
    if (wire_decode(source, record_shape_worker.table, FIELD_WORKER_RECORD_LABELS + 1, &rec, &at) <
        0) {
        errtext_set(a->err, "record of worker %s: malformed at byte %zu", w->id, at);
        return ERR_CORRUPT;
    }
    rec.worker_id = slice_of(w->id, strlen(w->id));
    rec.incarnation = w->incarnation;
    rec.slots = w->slots;
    rec.node_id = w->node_id;
    rec.lost = w->lost;
    rec.stopped = w->stopped;
    rec.registered_index = w->registered_index;
    rec.draining = w->own_draining;
    rec.drain_until_ms = w->own_drain_until_ms;
    rec.resumed_ms = w->resumed_ms;
    rec.home_node_id = w->home_node_id;
    rec.hello = w->hello;
    rec.directory = w->directory;
    rec.start = w->start;
    rec.tells_gone = w->tells_gone;
    rec.silent_since_ms = w->silent_since_ms;
    rec.abilities = w->abilities ? slice_of(w->abilities, strlen(w->abilities)) : slice_of("", 0);
    rec.tasks = slice_of_text(w->tasks ? w->tasks : "");
    rec.queues = slice_of_text(w->queues ? w->queues : "");
    rec.poll_hash = w->poll_hash;
    rec.task_options = fsm_worker_task_options(w);
    rec.concurrency = w->concurrency;
    rec.ephemeral = w->ephemeral;
    rec.max_jobs = w->max_jobs;
    rec.jobs_taken = w->jobs_taken;
    r = record_encode(&record_shape_worker, &rec, &f->encode);
    if (r < 0)
        return r;
    /* Labels come as they are: a decoder takes fields in any order. The room is more than enough,
     * for @source holds them with their tags. */
    r = buf_reserve(&f->encode, source.len);
    if (r < 0)
        return r;
    p = f->encode.data + f->encode.len;
    while (wire_next_bytes(&reader, FIELD_WORKER_RECORD_LABELS, &label) == 0)
        p = wire_put_bytes(p, FIELD_WORKER_RECORD_LABELS, label);
    ASSERT((size_t) (p - f->encode.data) <= f->encode.cap);
    f->encode.len = (size_t) (p - f->encode.data);
    r = workers_open_record(f, rec.worker_id, &e);
    if (r < 0)
        return r;
    return store_put(f, e, slice_of(f->encode.data, f->encode.len));
}

/* The record of @w, with the facts that @like has. */
static int put_like(struct fsm *f, struct apply *a, const struct fsm_worker *w,
                    const struct fsm_worker *like) {
    struct overlay_entry *e;
    /* The new content is made from the old. */
    _cleanup_(buf_done) struct buf old = {.max = FSM_RECORD_BYTES_MAX};
    int r;

    r = workers_open_record(f, slice_of(like->id, strlen(like->id)), &e);
    if (r < 0)
        return r;
    if (!e->exists) {
        errtext_set(a->err, "record of worker %s: missing from the store", like->id);
        return ERR_CORRUPT;
    }
    r = buf_append(&old, overlay_value(e).data, overlay_value(e).len);
    if (r == 0)
        r = workers_put(f, a, w, slice_of(old.data, old.len));
    return r;
}

int workers_put_again(struct fsm *f, struct apply *a, const struct fsm_worker *w) {
    ASSERT(w);
    return put_like(f, a, w, w);
}

/* ---- apart -------------------- */

bool workers_is_apart(struct slice id) {
    return id.len > 0 && memchr(id.data, APART_SIGN, id.len);
}

const struct fsm_worker *fsm_worker_apart(const struct fsm *f, const char *id, uint64_t directory) {
    size_t len = strlen(id);

    ASSERT(f);
    for (const struct fsm_worker *w = f->workers_first; w && directory != 0; w = w->next)
        if (w->apart && w->directory == directory && strncmp(w->id, id, len) == 0 &&
            w->id[len] == APART_SIGN)
            return w;
    return NULL;
}

int workers_set_apart(struct fsm *f, struct apply *a, const struct fsm_worker *w,
                      struct fsm_worker **ret) {
    char id[FSM_WORKER_NAME_BYTES_MAX + 1];
    struct overlay_entry *e;
    struct fsm_worker *p;
    int r;

    ASSERT(!w->apart);
    (void) snprintf(id, sizeof(id), "%s%c%" PRIu64, w->id, APART_SIGN, w->registered_index);
    p = workers_find(f, slice_of(id, strlen(id)));
    if (!p)
        p = workers_new(f, slice_of(id, strlen(id)));
    if (!p)
        return -ENOMEM;
    p->incarnation = w->incarnation;
    p->node_id = w->node_id;
    p->slots = w->slots;
    p->lost = true;
    p->registered_index = w->registered_index;
    p->hello = w->hello;
    p->directory = w->directory;
    p->start = w->start;
    p->tells_gone = w->tells_gone;
    p->ephemeral = w->ephemeral;
    p->silent_since_ms = w->lost ? w->silent_since_ms : MAX(a->now_ms, 1);
    workers_refresh_drain(f, p);
    *ret = p;
    r = workers_set_work(p, slice_of_text(w->tasks ? w->tasks : ""),
                         slice_of_text(w->queues ? w->queues : ""), 0);
    if (r == 0)
        r = put_like(f, a, p, w);
    if (r == 0)
        r = workers_open_record(f, slice_of_text(id), &e);
    return r < 0 ? r : workers_set_labels(p, overlay_value(e));
}

bool workers_is_disposable(const struct fsm_worker *w) {
    return w->running == 0 && (w->apart || (w->lost && (w->tasks || w->ephemeral)));
}

int workers_sweep(struct fsm *f) {
    struct fsm_worker *next;

    ASSERT(f->apart_idle);
    for (struct fsm_worker *w = f->workers_first; w; w = next) {
        struct overlay_entry *e;
        int r;

        next = w->next;
        if (!workers_is_disposable(w))
            continue;
        r = workers_open_record(f, slice_of(w->id, strlen(w->id)), &e);
        if (r < 0)
            return r;
        store_delete(f, e);
        workers_remove(f, w);
        f->output.workers_changed = true;
    }
    f->apart_idle = false;
    return 0;
}

const struct fsm_node *workers_home_node(const struct fsm *f, const struct fsm_worker *w) {
    const bool is_remote = f->feature_level >= FSM_REMOTE_LEVEL && w->abilities &&
                           words_have(w->abilities, ' ', FSM_REMOTE_WORD, strlen(FSM_REMOTE_WORD));

    return nodes_find(f, is_remote ? w->home_node_id : w->node_id);
}

uint64_t fsm_worker_home_node_id(const struct fsm *f, const struct fsm_worker *w) {
    const struct fsm_node *n = workers_home_node(f, w);

    return n ? n->id : 0;
}

void workers_refresh_drain(const struct fsm *f, struct fsm_worker *w) {
    const struct fsm_node *n = workers_home_node(f, w);

    ASSERT(w->own_draining || w->own_drain_until_ms == 0);
    w->draining = w->own_draining;
    w->drain_until_ms = w->own_drain_until_ms;
    if (!n || !n->draining)
        return;
    w->drain_until_ms = w->draining ? MIN(w->drain_until_ms, n->drain_until_ms) : n->drain_until_ms;
    w->draining = true;
}

int workers_note_resume(struct fsm *f, struct apply *a, struct fsm_worker *w) {
    if (f->feature_level < FSM_STOPS_LEVEL || w->apart || !fsm_worker_starts_entries(f, w))
        return 0;
    w->resumed_ms = a->now_ms;
    return workers_put_again(f, a, w);
}

int workers_review_drain(struct fsm *f, struct apply *a, struct fsm_worker *w) {
    const bool was_draining = w->draining;

    workers_refresh_drain(f, w);
    f->output.workers_changed = true;
    return was_draining && !w->draining ? workers_note_resume(f, a, w) : 0;
}

int workers_review_node(struct fsm *f, struct apply *a, const struct fsm_node *n) {
    int r = 0;

    for (struct fsm_worker *w = f->workers_first; w && r == 0; w = w->next) {
        const bool has_left = w->home_node_id == n->id;

        if (has_left && n->removed) {
            w->home_node_id = 0;
            r = workers_put_again(f, a, w);
        }
        if (r == 0 && (has_left || w->node_id == n->id))
            r = workers_review_drain(f, a, w);
    }
    return r;
}
