/* Searches the job index.
 *
 * A query is an AND of clauses, and each clause is an OR of terms, such as a state or a label. The
 * set of jobs that have a term is stored in "pieces", each of which covers FIND_SET_JOBS
 * consecutive job numbers. Each term has a cursor over its pieces. The cursors advance together,
 * each skipping ahead to the one that is furthest along, so the rarest clause determines how much
 * is read. If every clause has the same piece, the bitmaps are intersected and only the remaining
 * jobs are read. Terms after the last clause exclude their jobs. Jobs that the index does not cover
 * yet are scanned. Thread: the loop. */
#include "core/fsm/store.h"

#include "base/patterns.h"

#define CLAUSES_MAX (9 + FIND_LABELS_MAX)
#define CURSORS_MAX (2 * JOB_STATE_COUNT + 7 + 2 * FIND_LABELS_MAX + PATTERNS_LIST_KEYS_MAX)
#define PIECE_NONE UINT64_MAX
/* A record at most this far from the previous one is reached by stepping an iterator. A step costs
 * about a quarter of a separate read. */
#define STEPS_MAX 4
#define RUN_MIN 8 /* close records in a row that justify a seek */

struct cursor {
    struct kv_iter *it; /* owned */
    uint64_t term;
    uint64_t piece; /* number of the current piece, or PIECE_NONE at the end */
    bool begun;
};

struct search {
    struct fsm *f;
    bool ascending;
    struct cursor cursors[CURSORS_MAX];
    size_t count;
    size_t ends[CLAUSES_MAX]; /* for each clause, the index after its last cursor */
    size_t clauses;
    size_t moves;
    struct kv_iter *records; /* owned, or NULL; for the records of adjacent jobs */
    bool is_positioned;      /* it is at last_seq */
    uint64_t last_seq;       /* the job that was read last */
    unsigned run;            /* how many jobs in a row were close to the previous one */
};

/* ---- building the query ---------------------------------------------------------------------- */

static void add_term(struct search *s, uint64_t term) {
    ASSERT(s->count < CURSORS_MAX);
    s->cursors[s->count++] = (struct cursor){.term = term};
}

static void end_clause(struct search *s) {
    ASSERT(s->clauses < CLAUSES_MAX);
    s->ends[s->clauses++] = s->count;
}

static void add_text(struct search *s, enum index_kind kind, const char *text) {
    if (!text || text[0] == '\0')
        return;
    add_term(s, index_term(kind, text, strlen(text)));
    end_clause(s);
}

static void add_queue_patterns(struct search *s, const char *patterns) {
    const struct pattern_keys keys = patterns_list_keys(patterns ? patterns : "");

    for (size_t i = 0; i < keys.count; i++)
        add_term(s, index_term(INDEX_QUEUE, keys.items[i].data, keys.items[i].len));
    if (keys.count > 0)
        end_clause(s);
}

static void add_query(struct search *s, const struct fsm_query *q) {
    const bool only_held = q->waiting != 0 && !(q->waiting >> WAIT_REASON(QUEUED) & 1);

    static_assert(WAIT_REASON(BLOCKED) < JOB_STATE_COUNT, "the loop covers all reasons");
    ASSERT(q->labels_count <= FIND_LABELS_MAX);
    for (uint8_t n = 1; n < JOB_STATE_COUNT; n++)
        if ((only_held ? q->waiting : q->states) >> n & 1)
            add_term(s, index_term(only_held ? INDEX_WAITING : INDEX_STATE, &n, 1));
    if (s->count > 0)
        end_clause(s);
    if (q->open_failures || q->cause != 0) {
        add_term(s, index_cause(q->cause));
        end_clause(s);
    }
    if (q->host_run != 0) {
        add_term(s, index_host_run(q->host_entry, q->host_run));
        end_clause(s);
    }
    if (q->parent != 0) {
        add_term(s, index_parent(q->parent));
        end_clause(s);
    }
    add_text(s, INDEX_QUEUE, q->queue);
    add_queue_patterns(s, q->queue_patterns);
    add_text(s, INDEX_TASK, q->task);
    add_text(s, INDEX_SCHEDULE, q->schedule);
    add_text(s, INDEX_WORKER, q->worker_id);
    for (size_t i = 0; i < q->labels_count; i++) {
        const struct fsm_label *l = &q->labels[i];

        add_term(
            s, index_label(slice_of(l->key, strlen(l->key)), slice_of(l->value, strlen(l->value))));
        add_term(s, index_term(INDEX_MANY_LABELS, "", 0));
        end_clause(s);
    }
    /* Queued jobs have no term of their own. They are the pending jobs that have no other reason.
     */
    for (uint8_t n = WAIT_REASON(QUEUED) + 1; n <= (uint8_t) WAIT_REASON(BLOCKED); n++)
        if (q->waiting != 0 && !only_held && !(q->waiting >> n & 1))
            add_term(s, index_term(INDEX_WAITING, &n, 1));
}

/* ---- iterating over pieces ------------------------------------------------------------------- */

static bool is_before(const struct search *s, uint64_t a, uint64_t b) {
    return s->ascending ? a < b : a > b;
}

static void look(struct cursor *c) {
    c->piece = PIECE_NONE;
    if (c->it->ops->valid(c->it) && c->it->ops->key(c->it).len == INDEX_KEY_BYTES)
        c->piece = get_be64(c->it->ops->key(c->it).data + 10);
}

/* Advances @c to @piece or, if it lacks that piece, to the next one in the search direction. */
static void move(struct search *s, struct cursor *c, uint64_t piece) {
    uint8_t key[INDEX_KEY_BYTES];

    if (c->begun && (c->piece == PIECE_NONE || !is_before(s, c->piece, piece)))
        return;
    s->moves++;
    /* Try the adjacent key first. It is often the right one, which avoids a seek. */
    if (c->begun) {
        if (s->ascending)
            c->it->ops->next(c->it);
        else
            c->it->ops->prev(c->it);
        look(c);
        if (c->piece == PIECE_NONE || !is_before(s, c->piece, piece))
            return;
    }
    if (s->ascending)
        c->it->ops->seek(c->it, index_key(c->term, piece, key));
    else
        c->it->ops->seek_for_prev(c->it, index_key(c->term, piece, key));
    c->begun = true;
    look(c);
}

/* Returns the first piece, starting at @piece in the search direction, that any term of clause @n
 * has. Returns PIECE_NONE if there is none. */
static uint64_t clause_piece(struct search *s, size_t n, uint64_t piece) {
    uint64_t first = PIECE_NONE;

    for (size_t i = n > 0 ? s->ends[n - 1] : 0; i < s->ends[n]; i++) {
        struct cursor *c = &s->cursors[i];

        move(s, c, piece);
        if (c->piece != PIECE_NONE && (first == PIECE_NONE || is_before(s, c->piece, first)))
            first = c->piece;
    }
    return first;
}

/* Stores in *ret the first piece, starting at @piece in the search direction, that all clauses
 * have, or PIECE_NONE. Returns false if the work limit for one call was reached; *ret is then the
 * piece at which to resume. */
static bool next_piece(struct search *s, uint64_t piece, uint64_t *ret) {
    size_t agree = 0;

    for (size_t n = 0; agree < s->clauses; n = (n + 1) % s->clauses) {
        uint64_t at = clause_piece(s, n, piece);

        agree = at == piece ? agree + 1 : 1;
        piece = at;
        if (at == PIECE_NONE)
            break;
        if (s->moves >= FIND_MOVES_MAX) {
            *ret = piece;
            return false;
        }
    }
    *ret = piece;
    return true;
}

/* Computes the jobs of @piece that satisfy all clauses. Returns 0 or ERR_CORRUPT. */
static int join(struct search *s, uint64_t piece, struct index_set *ret) {
    memset(ret, 0xff, sizeof(*ret));
    for (size_t n = 0, i = 0; n <= s->clauses; n++) {
        const bool excludes = n == s->clauses;
        struct index_set any = {0};

        for (; i < (excludes ? s->count : s->ends[n]); i++) {
            struct cursor *c = &s->cursors[i];

            move(s, c, piece);
            if (c->piece == piece && !index_set_decode(c->it->ops->value(c->it), &any))
                return ERR_CORRUPT;
        }
        for (size_t w = 0; w < INDEX_SET_WORDS; w++)
            ret->word[w] &= excludes ? ~any.word[w] : any.word[w];
    }
    return 0;
}

/* ---- jobs ------------------------------------------------------------------------------------ */

struct visit {
    struct arena *arena;
    fsm_job_visitor *each;
    void *arg;
};

/* Returns the position of the next member of @set, starting at @place, or FIND_SET_JOBS if there is
 * none. */
static size_t next_member(const struct index_set *set, size_t place, bool ascending) {
    while (place < FIND_SET_JOBS) { /* a descending search ends by wrapping below 0 */
        uint64_t word = set->word[place / 64];

        word = ascending ? word >> (place % 64) : word << (63 - place % 64);
        if (word != 0)
            return ascending ? place + (size_t) __builtin_ctzl(word)
                             : place - (size_t) __builtin_clzl(word);
        place = ascending ? (place / 64 + 1) * 64 : place / 64 * 64 - 1;
    }
    return FIND_SET_JOBS;
}

/* Moves s->records to the job @seq. Returns true if it is there. */
static bool step_to(struct search *s, uint64_t seq, bool is_near) {
    struct kv_iter *it = s->records;
    uint8_t bytes[RECORD_JOB_KEY_BYTES];

    if (!is_near && s->ascending)
        it->ops->seek(it, record_job_key(seq, bytes));
    else if (!is_near)
        it->ops->seek_for_prev(it, record_job_key(seq, bytes));
    for (; it->ops->valid(it); s->ascending ? it->ops->next(it) : it->ops->prev(it)) {
        const struct slice key = it->ops->key(it);

        if (key.len != RECORD_JOB_KEY_BYTES || key.data[0] != 'j')
            break;
        if (!is_before(s, get_be64(key.data + 1), seq))
            return get_be64(key.data + 1) == seq;
    }
    return false;
}

/* Like fsm_read_job_flat(), but faster if the search reads many adjacent jobs. The record is valid
 * until the next call. A missing, malformed or split record is left to that function. */
static int read_job(struct search *s, uint64_t seq, struct arena *arena, struct record_job *ret) {
    const uint64_t gap = s->ascending ? seq - s->last_seq : s->last_seq - seq;
    const bool is_near = s->is_positioned && gap <= STEPS_MAX;
    int r = 0;

    s->run = gap <= STEPS_MAX ? s->run + 1 : 0;
    s->last_seq = seq;
    if (s->run >= RUN_MIN && !s->records)
        r = store_seen(s->f, s->f->kv->ops->iter_open(s->f->kv, NULL, &s->records));
    if (r < 0)
        return r;
    if (!s->records)
        return fsm_read_job_flat(s->f, seq, arena, ret);
    s->is_positioned = s->run >= RUN_MIN && step_to(s, seq, is_near);
    if ((r = store_seen(s->f, s->records->ops->status(s->records))) < 0)
        return r;
    if (s->is_positioned &&
        record_decode(&record_shape_job, s->records->ops->value(s->records), ret, NULL) == 0 &&
        ret->input_bytes == 0)
        return 0;
    return fsm_read_job_flat(s->f, seq, arena, ret);
}

/* Calls the visitor for each job in @set, which is the bitmap of @piece. Starts at job @seq if it
 * lies within the piece, and otherwise at the piece's first job in the search direction. */
static int visit_set(struct search *s, const struct index_set *set, uint64_t piece, uint64_t seq,
                     const struct visit *v) {
    size_t place = s->ascending ? 0 : FIND_SET_JOBS - 1;

    if (seq / FIND_SET_JOBS == piece)
        place = seq % FIND_SET_JOBS;
    while ((place = next_member(set, place, s->ascending)) < FIND_SET_JOBS) {
        struct record_job rec;
        int r;

        seq = piece * FIND_SET_JOBS + place;
        place = s->ascending ? place + 1 : place - 1;
        if (seq < s->f->index.from_seq)
            continue; /* not fully indexed yet; scan() visits this job */
        arena_clear(v->arena);
        r = read_job(s, seq, v->arena, &rec);
        if (r == FSM_READ_NOT_FOUND)
            /* The index and the records are written atomically, so an indexed job must have a
             * record. */
            return ERR_CORRUPT;
        if (r == 0)
            r = v->each(v->arg, seq, &rec);
        if (r != 0)
            return r < 0 ? r : FSM_FIND_STOPPED;
    }
    return 0;
}

static int cursors_status(const struct search *s) {
    for (size_t i = 0; i < s->count; i++) {
        int r = s->cursors[i].it->ops->status(s->cursors[i].it);

        if (r < 0)
            return r;
    }
    return 0;
}

static uint64_t edge(const struct search *s, uint64_t piece) {
    return s->ascending ? piece * FIND_SET_JOBS : piece * FIND_SET_JOBS + FIND_SET_JOBS - 1;
}

/* Searches the jobs that the index covers. */
static int search(struct search *s, uint64_t *io_seq, const struct visit *v) {
    uint64_t piece = *io_seq / FIND_SET_JOBS;
    struct index_set set;
    int r = 0;

    for (;;) {
        uint64_t found;
        bool whole = next_piece(s, piece, &found);

        r = store_seen(s->f, cursors_status(s));
        if (r < 0 || found == PIECE_NONE)
            return r;
        if (!whole) {
            if (found != *io_seq / FIND_SET_JOBS)
                *io_seq = edge(s, found);
            return FSM_FIND_MORE;
        }
        r = join(s, found, &set);
        if (r == 0)
            r = visit_set(s, &set, found, *io_seq, v);
        if (r != 0)
            return r;
        if (!s->ascending && found == 0)
            return 0;
        piece = s->ascending ? found + 1 : found - 1;
        *io_seq = edge(s, piece);
        if (!s->ascending && *io_seq < s->f->index.from_seq)
            return 0;
    }
}

static int open_cursors(struct search *s, uint64_t seq, uint64_t end_seq) {
    /* The range must include the first seek, and a scan may have moved @seq beyond @end_seq. */
    const uint64_t end_piece = end_seq == 0 ? PIECE_NONE : MAX(seq, end_seq) / FIND_SET_JOBS + 1;

    for (size_t i = 0; i < s->count; i++) {
        struct cursor *c = &s->cursors[i];
        uint8_t first[INDEX_KEY_BYTES], end[INDEX_KEY_BYTES];
        const struct kv_range set = {index_key(c->term, 0, first),
                                     index_key(c->term, end_piece, end)};
        int r = store_seen(s->f, s->f->kv->ops->iter_open(s->f->kv, &set, &c->it));

        if (r < 0)
            return r;
    }
    return 0;
}

static void close_cursors(struct search *s) {
    if (s->records)
        s->records->ops->close(s->records);
    for (size_t i = 0; i < s->count; i++)
        if (s->cursors[i].it)
            s->cursors[i].it->ops->close(s->cursors[i].it);
}

/* ---- combining the index with a scan --------------------------------------------------------- */

struct until {
    const struct visit *v;
    uint64_t end; /* in an ascending scan, the first job that the index covers */
    bool stopped;
};

static int each_scanned(void *arg, uint64_t seq, const struct record_job *rec) {
    struct until *u = arg;
    int r;

    if (seq >= u->end)
        return 1;
    r = u->v->each(u->v->arg, seq, rec);
    u->stopped = r != 0;
    return r;
}

/* Scans the jobs that the index does not cover. */
static int scan(struct fsm *f, uint64_t from_seq, bool ascending, uint64_t end,
                const struct visit *v) {
    struct until u = {.v = v, .end = end};
    int r = fsm_scan_jobs(f, from_seq, ascending, v->arena, each_scanned, &u);

    if (r < 0)
        return r;
    return u.stopped ? FSM_FIND_STOPPED : FSM_FIND_END;
}

int fsm_find_jobs(struct fsm *f, const struct fsm_query *q, uint64_t *io_seq, bool ascending,
                  struct arena *arena, fsm_job_visitor *each, void *arg) {
    const struct visit v = {.arena = arena, .each = each, .arg = arg};
    struct search s = {.f = f, .ascending = ascending};
    uint64_t covered = f->index.from_seq;
    int r;

    ASSERT(*io_seq > 0);
    ASSERT(ascending || q->end_seq == 0);
    add_query(&s, q);
    if (s.clauses == 0) { /* a scan of the records would pass over every removed job */
        s.count = 0;
        add_query(&s, &(struct fsm_query){.states = ~0U});
    }
    r = fsm_write_back(f);
    if (r < 0)
        return r;
    if (ascending && *io_seq < covered) {
        r = scan(f, *io_seq, ascending, covered, &v);
        if (r != FSM_FIND_END || covered == INDEX_NONE)
            return r;
        *io_seq = covered;
    }
    if (*io_seq >= covered) {
        r = open_cursors(&s, *io_seq, q->end_seq);
        if (r == 0)
            r = search(&s, io_seq, &v);
        close_cursors(&s);
        if (r != FSM_FIND_END || ascending || covered <= 1)
            return r;
        *io_seq = covered - 1;
    }
    return scan(f, *io_seq, ascending, UINT64_MAX, &v);
}

/* ---- searching by number and by creation time ------------------------------------------------ */

static int take_first(void *arg, uint64_t seq, const struct record_job *rec) {
    *(struct fsm_creation *) arg = (struct fsm_creation){seq, rec->created_at_ms};
    return 1;
}

static int next_job(struct fsm *f, const struct fsm_query *q, uint64_t seq,
                    struct fsm_creation *ret) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = SIZE_MAX / 2}; /* for one record */
    int r = FSM_FIND_MORE;

    *ret = (struct fsm_creation){.seq = f->next_seq, .ms = INT64_MAX};
    while (r == FSM_FIND_MORE)
        r = fsm_find_jobs(f, q, &seq, /* ascending= */ true, &arena, take_first, ret);
    return MIN(r, 0);
}

int fsm_next_job(struct fsm *f, uint64_t seq, struct fsm_creation *ret) {
    return next_job(f, &(struct fsm_query){0}, seq, ret);
}

int fsm_first_created(struct fsm *f, int64_t ms, uint64_t *ret) {
    uint64_t first = 1, last = f->next_seq;

    if (f->clock_steps_ms != 0)
        return FSM_TIMES_UNSURE;
    /* Job numbers have gaps, so each probe of the binary search reads the next job. A probe
     * stops near `last`, or each would pass over the same deleted pieces of the index again. */
    while (first < last) {
        const uint64_t middle = first + (last - first) / 2;
        struct fsm_creation next;
        int r = next_job(f, &(struct fsm_query){.end_seq = last}, middle, &next);

        if (r < 0)
            return r;
        if (next.ms < ms)
            first = next.seq + 1;
        else
            last = middle;
    }
    *ret = first;
    return 0;
}
