/* Pairs crontab entries with the schedules that an earlier import created for them, and names the
 * new ones. An entry is recognized by its content, so its schedule keeps its name and history if it
 * was renamed, if an older release named it, or if its line was moved or edited. */
#include "crontab/import/crontab_import.h"

#include "base/array.h"
#include "base/map.h"
#include "cli/must.h"
#include "crontab/syntax/crontab.h"
#include "crontab/syntax/crontab_name.h"
#include "lib/schedule/schedule_owner.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <xxhash.h>

/* The criteria by which an entry is paired with a schedule of the same file, strictest first. A job
 * consists of the user, the command, its input and the variables. A line also has the times. */
enum likeness { SAME_LINE, SAME_JOB, SAME_USER_AND_COMMAND, SAME_COMMAND, SAME_PROGRAM };

/* A stored schedule that has no entry yet, in a list of those with the same key. */
struct candidate {
    Chronos__V1__ScheduleSpec *spec;
    struct candidate *next;
};

struct matching {
    struct import *m;
    struct bytesmap claimed;  /* the names of stored and new schedules that entries have */
    struct bytesmap numbers;  /* a generated name -> the next number to append to it */
    struct bytesmap comments; /* the name in a comment -> the stored schedule of a mirrored host */
};

const char *match_user(const Chronos__V1__ScheduleSpec *spec) {
    return spec->job->user[0] ? spec->job->user : schedule_spec_label(spec, CRONTAB_USER_LABEL);
}

const char *match_file(struct import *m, const Chronos__V1__ScheduleSpec *spec) {
    return crontab_files_identity(schedule_spec_label(spec, CRONTAB_FILE_LABEL), &m->arena);
}

Chronos__V1__ScheduleSpec *match_add_stored(struct import *m, const Chronos__V1__Schedule *s) {
    Chronos__V1__ScheduleSpec *spec = schedule_spec_copy(s->spec, &m->arena);

    schedule_spec_strip(spec);
    schedule_list_add(&m->ours, spec, "", SCHEDULE_PAUSE_UNSAID, &m->arena);
    must_do(bytesmap_put(&m->stored, slice_of_text(spec->name), spec));
    if (schedule_has_own_pause(s) && !schedule_hides_own_pause(s))
        must_do(bytesmap_put(&m->paused, slice_of_text(spec->name),
                             must_have(arena_strdup(&m->arena, s->pause_reason))));
    m->hides_pauses = m->hides_pauses || schedule_hides_own_pause(s);
    m->is_cluster_paused =
        m->is_cluster_paused || m->hides_pauses || (s->paused && !schedule_has_own_pause(s));
    return spec;
}

/* Returns true if @stored has the labels of a crontab, but belongs to a file, a pipe or an app. It
 * may be a copy, so it is the last choice for an entry. */
static bool has_other_owner(const Chronos__V1__ScheduleSpec *stored) {
    const Chronos__V1__OwnerKind kind = schedule_owner_derive(stored).kind;

    return kind == OWNER_KIND(FILE) || kind == OWNER_KIND(PIPE) || kind == OWNER_KIND(APP);
}

const char *match_pause_reason(const struct import *m, const char *name) {
    return bytesmap_get(&m->paused, slice_of_text(name));
}

bool match_is_paused(const struct import *m, const Chronos__V1__ScheduleSpec *stored) {
    return match_pause_reason(m, stored->name);
}

bool match_is_held(const struct import *m, const Chronos__V1__ScheduleSpec *stored) {
    const char *reason = match_pause_reason(m, stored->name);

    return reason && strcmp(reason, IMPORT_PAUSE_REASON) != 0;
}

static int take_stored(void *arg, const Chronos__V1__Schedule *s) {
    struct import *m = arg;
    const Chronos__V1__ScheduleSpec *spec = s->spec;
    bool is_ours = crontab_files_have(&m->files, match_file(m, spec));

    /* An import would either replace the steps or run the entry's command a second time. */
    if (is_ours && spec->n_steps > 0)
        return cli_usage(
            "schedule %.128s was imported from %.200s, but is now a workflow; remove its entry "
            "from that file, and remove the labels " CRONTAB_LABEL_PREFIX "* from the workflow",
            spec->name, match_file(m, spec));
    if (is_ours && cron_entry_is_mirrored(spec) && !cron_entry_is_retired(spec))
        return cli_usage(
            "%s: schedule %.128s mirrors %.200s; run \"chronos cron disable\" on that host first",
            m->command, spec->name, match_file(m, spec));
    if (is_ours)
        (void) match_add_stored(m, s);
    else if (!cron_entry_is_retired(spec))
        schedule_list_add(&m->others, schedule_spec_copy(spec, &m->arena), "",
                          schedule_has_own_pause(s) ? SCHEDULE_PAUSE_ON : SCHEDULE_PAUSE_OFF,
                          &m->arena);
    return 0;
}

int match_fetch(struct import *m) {
    const char *label = must_have(arena_printf(&m->arena, CRONTAB_HOST_LABEL "=%s", m->host));
    const struct arg_list labels = {.items = &label, .count = 1};
    const struct schedule_filter f = {.labels = &labels};

    return schedule_each(m->client, &f, take_stored, m);
}

static bool is_claimed(const struct matching *x, const char *name) {
    return bytesmap_get(&x->claimed, slice_of_text(name));
}

static void claim(struct matching *x, char *name) {
    must_do(bytesmap_put(&x->claimed, slice_of_text(name), name));
}

static void pair(struct matching *x, struct import_entry *e, Chronos__V1__ScheduleSpec *stored) {
    e->stored = stored;
    claim(x, stored->name);
    if (!e->named)
        e->spec->name = stored->name;
}

/* Reads the schedule @name. Sets *ret to NULL if there is none. */
static int get(struct import *m, const char *name, Chronos__V1__ScheduleSpec **ret) {
    _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *res = NULL;
    struct client_error e;
    int r;

    *ret = bytesmap_get(&m->stored, slice_of_text(name));
    r = m->client && !*ret ? schedule_try_get(m->client, name, &res, &e) : RPC_NOT_FOUND;
    if (r != 0)
        return r == RPC_NOT_FOUND ? 0 : cli_fail(name, &e);
    *ret = schedule_spec_copy(res->schedule->spec, &m->arena);
    schedule_spec_strip(*ret);
    return 0;
}

/* Pairs @e with the schedule that has its current name. That is the name in its comment, or else
 * the one that releases before 0.3.0 generated, which set no labels. */
static int pair_by_name(struct matching *x, struct import_entry *e) {
    struct import *m = x->m;
    Chronos__V1__ScheduleSpec *stored;
    const char *host;
    int r = get(m, e->spec->name, &stored);

    if (r != 0 || !stored || (!e->named && is_claimed(x, stored->name)))
        return r;
    if (stored->n_steps > 0)
        return !e->named ? 0
                         : cli_usage(
                               "%s: schedule %.128s is a workflow; give this entry a "
                               "different name",
                               e->place, stored->name);
    host = schedule_spec_label(stored, CRONTAB_HOST_LABEL);
    if (!host[0] ||
        (strcmp(host, m->host) == 0 && crontab_files_have(&m->files, match_file(m, stored))))
        pair(x, e, stored);
    else if (e->named)
        return cli_usage(
            "%s: schedule %.128s was imported from another host or file; give this "
            "entry a different name",
            e->place, stored->name);
    return 0;
}

bool match_is_foreign(const struct import *m, const Chronos__V1__ScheduleSpec *stored) {
    const char *label = schedule_spec_label(stored, CRONTAB_ENTRY_LABEL);

    return label[0] &&
           (!m->installation || strncmp(label, m->installation, strlen(m->installation)) != 0);
}

/* Fills x->comments. A retired schedule does not displace another. */
static void index_comments(struct matching *x) {
    for (size_t i = 0; i < x->m->ours.count; i++) {
        Chronos__V1__ScheduleSpec *s = x->m->ours.items[i];
        const char *label = schedule_spec_label(s, IMPORT_NAME_LABEL);
        const struct slice name = slice_of_text(label[0] ? label : s->name);

        if (!cron_entry_is_retired(s) || !bytesmap_get(&x->comments, name))
            must_do(bytesmap_put(&x->comments, name, s));
    }
}

/* Lets the mirrored entry @e keep the name that its schedule has because its own was taken. */
static void keep_substitute(struct import *m, struct import_entry *e) {
    if (strcmp(schedule_spec_label(e->stored, IMPORT_NAME_LABEL), e->spec->name) != 0)
        return;
    import_set_label(m, e->spec, IMPORT_NAME_LABEL, e->spec->name);
    e->spec->name = e->stored->name;
}

/* Like pair_by_name(), for a mirrored entry with a comment. Any user can write such a comment, so
 * one that names another user's schedule has no effect. */
static void pair_mirrored(struct matching *x, struct import_entry *e) {
    Chronos__V1__ScheduleSpec *stored = bytesmap_get(&x->comments, slice_of_text(e->spec->name));

    if (is_claimed(x, e->spec->name) ||
        (stored &&
         (strcmp(stored->job->user, e->spec->job->user) != 0 || match_is_foreign(x->m, stored))))
        e->named = false;
    else if (stored)
        pair(x, e, stored);
}

/* Returns true if pairing @stored by @by cannot overwrite the only copy of another entry, or give
 * its settings to another user. */
static bool may_pair(const struct import *m, const Chronos__V1__ScheduleSpec *stored,
                     enum likeness by) {
    if (m->installation && (by == SAME_COMMAND || !stored->job->user[0]))
        return false;
    if (match_is_foreign(m, stored))
        return by == SAME_LINE || by == SAME_USER_AND_COMMAND; /* see similarity() */
    return !cron_entry_is_retired(stored) || by <= SAME_USER_AND_COMMAND ||
           cli_now_ms() - stored->end_ms < MATCH_EDIT_MS;
}

/* A schedule that is kept without an entry is not replaced by a new line for the same program. */
static bool may_replace(const struct import *m, const struct import_entry *e,
                        const Chronos__V1__ScheduleSpec *stored) {
    if (has_other_owner(stored))
        return false;
    return e->migrated || (m->installation ? cron_entry_is_mirrored(stored) : !m->o->keeps_removed);
}

static uint64_t hash_text(const char *text, uint64_t seed) {
    return XXH3_64bits_withSeed(text, strlen(text), seed);
}

static uint64_t hash_variable(const Chronos__V1__JobSpec *job, size_t i) {
    return crontab_is_daemons_variable(job, i)
               ? 0
               : hash_text(job->env[i]->value, hash_text(job->env[i]->key, 0));
}

static uint64_t hash_times(const Chronos__V1__ScheduleSpec *s) {
    return hash_text(s->n_cron > 0 ? s->cron[0] : "", 0);
}

static struct slice key_in(struct import *m, const char *file, const Chronos__V1__ScheduleSpec *s,
                           enum likeness by) {
    const char *command = crontab_command_text(s->job, &m->arena);
    uint64_t rest =
        by == SAME_LINE ? hash_text(s->time_zone[0] ? s->time_zone : "UTC", hash_times(s)) : 0;

    if (by <= SAME_JOB)
        rest = hash_text(crontab_input_text(s->job, &m->arena), rest);
    for (size_t i = 0; by <= SAME_JOB && i < s->job->n_env; i++)
        rest += hash_variable(s->job, i); /* their order has no meaning */
    return slice_of_text(must_have(arena_printf(
        &m->arena, "%s\n%s\n%" PRIx64 "\n%s", file, by == SAME_COMMAND ? "" : match_user(s), rest,
        by == SAME_PROGRAM ? crontab_program_name(command, &m->arena) : command)));
}

static struct slice key_of(struct import *m, const Chronos__V1__ScheduleSpec *s, enum likeness by) {
    return key_in(m, match_file(m, s), s, by);
}

/* Returns true if another owner has copied @stored from a schedule that the import still owns. */
static bool is_copy(struct import *m, const Chronos__V1__ScheduleSpec *stored) {
    const struct slice key =
        has_other_owner(stored) ? key_of(m, stored, SAME_USER_AND_COMMAND) : (struct slice){0};

    for (size_t i = 0; key.len > 0 && i < m->ours.count; i++)
        if (!has_other_owner(m->ours.items[i]) &&
            slice_equal(key_of(m, m->ours.items[i], SAME_USER_AND_COMMAND), key))
            return true;
    return false;
}

bool match_is_kept(struct import *m, const Chronos__V1__ScheduleSpec *stored) {
    return schedule_owner_derive(stored).kind == OWNER_KIND(PIPE) ? is_copy(m, stored)
                                                                  : has_other_owner(stored);
}

/* Returns true if @stored takes part in a round of pairing. Retired schedules have later rounds, so
 * that they cannot displace a schedule that has just had the entry. */
static bool is_available(const struct matching *x, const Chronos__V1__ScheduleSpec *stored,
                         enum likeness by, bool retired) {
    return cron_entry_is_retired(stored) == retired && !is_claimed(x, stored->name) &&
           may_pair(x->m, stored, by) && (by == SAME_LINE || !is_copy(x->m, stored));
}

/* A line that is inserted below a comment must not take the schedule of the entry that the comment
 * was written for. Gives such a schedule back to its unchanged entry. */
static void return_displaced(struct matching *x) {
    _cleanup_(bytesmap_done) struct bytesmap takers = {0};
    struct import *m = x->m;

    for (struct import_entry *e = m->entries; e < m->entries + m->count; e++)
        if (e->named && e->stored && !cron_entry_is_retired(e->stored) &&
            !slice_equal(key_of(m, e->stored, SAME_JOB), key_of(m, e->spec, SAME_JOB)))
            must_do(bytesmap_put(&takers, key_of(m, e->stored, SAME_LINE), e));
    for (struct import_entry *e = m->entries; e < m->entries + m->count && takers.count > 0; e++) {
        struct import_entry *taker =
            e->stored || e->named ? NULL : bytesmap_get(&takers, key_of(m, e->spec, SAME_LINE));

        if (!taker || taker->is_displaced)
            continue;
        pair(x, e, taker->stored);
        taker->stored = NULL;
        taker->named = false;
        taker->is_displaced = true;
    }
}

/* With @moved, pairs mirrored schedules with the entries of any file. */
static void pair_by_content(struct matching *x, enum likeness by, bool retired, bool moved) {
    _cleanup_(bytesmap_done) struct bytesmap heads = {0};
    struct import *m = x->m;

    for (size_t i = m->ours.count; i-- > 0;) {
        struct candidate c = {.spec = m->ours.items[i]};
        struct slice key;

        if (!is_available(x, c.spec, by, retired) || (moved && !cron_entry_is_mirrored(c.spec)))
            continue;
        key = key_in(m, moved ? "" : match_file(m, c.spec), c.spec, by);
        c.next = bytesmap_get(&heads, key);
        must_do(bytesmap_put(&heads, key, must_have(arena_memdup(&m->arena, &c, sizeof(c)))));
    }
    for (struct import_entry *e = m->entries; e < m->entries + m->count && heads.count > 0; e++) {
        struct candidate *c =
            e->stored
                ? NULL
                : bytesmap_get(&heads, key_in(m, moved ? "" : match_file(m, e->spec), e->spec, by));

        if (!c || !c->spec)
            continue;
        pair(x, e, c->spec);
        *c = c->next ? *c->next : (struct candidate){0};
    }
}

/* An unpaired entry or schedule, in a list of those with the same key. */
struct command {
    Chronos__V1__ScheduleSpec *spec; /* NULL once it is paired */
    struct import_entry *entry;      /* NULL for a schedule */
    const char *text;
    uint64_t *words; /* the sorted hashes of the variables, and of the words of command and input */
    uint64_t times;
    bool may_be_new; /* an entry that only shares the program; see may_replace() */
    bool is_foreign; /* a schedule of an earlier installation */
    size_t count;
    struct command *next;
};

struct group {
    struct command *entries, *schedules;
};

/* Stores the hashes of the words of @text in @out, unless that is NULL. Returns their number. */
static size_t hash_words(const char *text, uint64_t *out) {
    size_t count = 0;

    for (size_t len; *text; text += MAX(len, (size_t) 1), count += len > 0) {
        for (len = 0; isalnum((unsigned char) text[len]) || (unsigned char) text[len] > 0x7f;)
            len++;
        if (out && len > 0)
            out[count] = XXH3_64bits(text, len);
    }
    return count;
}

static void add_command(struct import *m, struct command c, struct command **io_list) {
    const Chronos__V1__JobSpec *job = c.spec->job;
    const char *input = crontab_input_text(job, &m->arena);

    c.text = crontab_command_text(job, &m->arena);
    c.times = hash_times(c.spec);
    c.words = must_have(arena_alloc(
        &m->arena,
        (hash_words(c.text, NULL) + hash_words(input, NULL) + job->n_env + 1) * sizeof(*c.words)));
    c.count = hash_words(c.text, c.words);
    c.count += hash_words(input, c.words + c.count);
    for (size_t i = 0; i < job->n_env; i++)
        c.words[c.count++] = hash_variable(job, i);
    qsort(c.words, c.count, sizeof(*c.words), array_compare_u64);
    c.next = *io_list;
    *io_list = must_have(arena_memdup(&m->arena, &c, sizeof(c)));
}

/* Returns a score that grows with the share of common words, or 0 if @e may not replace @s. The
 * same time, and then the length of the common start of the commands, only break ties. */
static size_t similarity(const struct import *m, const struct command *e, const struct command *s) {
    const bool same_time = e->times == s->times;
    size_t common = 0, start = 0;

    if (!same_time && (s->is_foreign || (e->may_be_new && !may_replace(m, e->entry, s->spec))))
        return 0;
    while (start < 255 && e->text[start] && e->text[start] == s->text[start])
        start++;
    for (size_t i = 0, k = 0; i < e->count && k < s->count;) {
        const int order = array_compare_u64(&e->words[i], &s->words[k]);

        common += order == 0;
        i += order <= 0;
        k += order >= 0;
    }
    return 1 + start + 256 * (same_time + 2 * (100000 * common / (e->count + s->count + 1)));
}

/* Returns the first unpaired member of @list that is most similar to @to, or NULL. */
static struct command *most_similar(const struct import *m, const struct command *to,
                                    struct command *list) {
    struct command *best = NULL;
    size_t highest = 0;

    for (struct command *c = list; c; c = c->next) {
        const size_t score = !c->spec ? 0 : to->entry ? similarity(m, to, c) : similarity(m, c, to);

        best = score > highest ? c : best;
        highest = MAX(highest, score);
    }
    return best;
}

/* Pairs an entry and a schedule if each is the other's best match. Every step of the search leads
 * to a higher score or to an earlier member of a list, so the search ends. */
static void pair_group(struct matching *x, const struct group *g) {
    for (struct command *first = g->entries, *e = first; first;) {
        struct command *s = e->spec ? most_similar(x->m, e, g->schedules) : NULL;
        struct command *best = s ? most_similar(x->m, s, g->entries) : NULL;

        if (best == e) {
            pair(x, e->entry, s->spec);
            e->spec = s->spec = NULL;
        }
        if (!best)
            first = first->next;
        e = best && best != e ? best : first;
    }
}

/* Pairs the edited entries with the remaining schedules that are alike by @by. */
static void pair_by_similarity(struct matching *x, enum likeness by, bool retired) {
    _cleanup_(bytesmap_done) struct bytesmap by_key = {0};
    struct import *m = x->m;
    struct group *groups = must_have(arena_zalloc(&m->arena, (m->count + 1) * sizeof(*groups)));
    size_t count = 0;

    for (size_t i = m->count; m->ours.count > 0 && i-- > 0;) {
        struct import_entry *e = &m->entries[i];
        struct slice key;
        struct group *g;

        if (e->stored)
            continue;
        key = key_of(m, e->spec, by);
        g = bytesmap_get(&by_key, key);
        g = g ? g : &groups[count++];
        must_do(bytesmap_put(&by_key, key, g));
        add_command(m,
                    (struct command){.spec = e->spec, .entry = e, .may_be_new = by == SAME_PROGRAM},
                    &g->entries);
    }
    for (size_t i = m->ours.count; count > 0 && i-- > 0;) {
        Chronos__V1__ScheduleSpec *s = m->ours.items[i];
        struct group *g =
            is_available(x, s, by, retired) ? bytesmap_get(&by_key, key_of(m, s, by)) : NULL;

        if (g)
            add_command(m, (struct command){.spec = s, .is_foreign = match_is_foreign(m, s)},
                        &g->schedules);
    }
    for (size_t i = 0; i < count; i++)
        pair_group(x, &groups[i]);
}

const char *match_prefix(struct import *m) {
    char *prefix;

    if (m->o->prefix)
        return m->o->prefix;
    prefix = must_have(arena_printf(&m->arena, "%.*s-", (int) strcspn(m->host, "."), m->host));
    for (char *p = prefix; *p; p++)
        if (!isalnum((unsigned char) *p) && *p != '_')
            *p = '-';
    return prefix;
}

/* Names @e "web1-pg-backup", or "web1-pg-backup-2" if that is taken. */
static int generate_name(struct matching *x, struct import_entry *e) {
    struct import *m = x->m;
    const char *program =
        crontab_program_name(crontab_command_text(e->spec->job, &m->arena), &m->arena);
    char *name = must_have(arena_printf(&m->arena, "%s%s", match_prefix(m), program));
    unsigned *number = bytesmap_get(&x->numbers, slice_of_text(name));
    Chronos__V1__ScheduleSpec *holder = NULL;
    int r = 0;

    if (!number) {
        number = must_have(arena_zalloc(&m->arena, sizeof(*number)));
        must_do(bytesmap_put(&x->numbers, slice_of_text(name), number));
    }
    do {
        e->spec->name =
            ++*number == 1 ? name : must_have(arena_printf(&m->arena, "%s-%u", name, *number));
        if (!is_claimed(x, e->spec->name))
            r = get(m, e->spec->name, &holder);
    } while (r == 0 && (holder || is_claimed(x, e->spec->name)));
    claim(x, e->spec->name);
    return r;
}

/* Moves the schedules of other owners to the end, because the first of two equal ones is paired. */
static void put_other_owners_last(struct import *m) {
    struct schedule_list sorted = {0};

    for (int other = 0; other <= 1; other++)
        for (size_t i = 0; i < m->ours.count; i++)
            if (has_other_owner(m->ours.items[i]) == other)
                schedule_list_add(&sorted, m->ours.items[i], "", SCHEDULE_PAUSE_UNSAID, &m->arena);
    m->ours = sorted;
}

static void warn_of_other_owners(const struct matching *x) {
    for (size_t i = 0; !x->m->installation && i < x->m->ours.count; i++) {
        const Chronos__V1__ScheduleSpec *s = x->m->ours.items[i];

        if (match_is_kept(x->m, s) && !is_claimed(x, s->name))
            text_warn("%s has no entry, but keeps running because it belongs to %s", s->name,
                      schedule_owner_derive(s).name);
    }
}

int match_entries(struct import *m) {
    struct import_entry *const end = m->entries + m->count;
    struct matching x = {.m = m};
    int r = 0;

    put_other_owners_last(m);
    index_comments(&x);
    for (struct import_entry *e = m->entries; r == 0 && e < end; e++) {
        if (!e->named)
            continue;
        if (m->installation)
            pair_mirrored(&x, e);
        else
            r = pair_by_name(&x, e);
        if (e->named)
            claim(&x, e->spec->name);
    }
    for (int retired = 0; r == 0 && retired <= 1; retired++) {
        pair_by_content(&x, SAME_LINE, retired, /* moved= */ false);
        if (m->installation && !retired)
            return_displaced(&x);
        pair_by_content(&x, SAME_JOB, retired, /* moved= */ false);
        for (int by = SAME_LINE; m->installation && by <= SAME_JOB; by++)
            pair_by_content(&x, (enum likeness) by, retired, /* moved= */ true);
    }
    for (int by = SAME_USER_AND_COMMAND; r == 0 && by <= SAME_PROGRAM; by++) {
        pair_by_similarity(&x, (enum likeness) by, /* retired= */ false);
        pair_by_similarity(&x, (enum likeness) by, /* retired= */ true);
    }
    for (struct import_entry *e = m->entries; r == 0 && e < end; e++)
        if (!e->stored && !e->named && !m->installation)
            r = pair_by_name(&x, e);
    for (struct import_entry *e = m->entries; r == 0 && e < end; e++) {
        if (!e->stored && !e->named)
            r = generate_name(&x, e);
        else if (e->stored && e->named && m->installation)
            keep_substitute(m, e);
    }
    if (r == 0)
        warn_of_other_owners(&x);
    bytesmap_done(&x.claimed);
    bytesmap_done(&x.numbers);
    bytesmap_done(&x.comments);
    return r;
}

void match_offline(struct import *m) {
    ASSERT(!m->client);
    must_do(match_entries(m)); /* only calls can fail */
}

/* ---- lines that were commented out ----------------------------------------------------------- */

struct comments {
    struct import *m;
    struct bytesmap keys;
};

static void take_comment(void *arg, const struct crontab_entry *e) {
    struct comments *c = arg;

    must_do(bytesmap_put(&c->keys, key_of(c->m, e->spec, SAME_USER_AND_COMMAND), c));
}

/* Reads the comments of @f as if they were entries. */
static void read_comments(struct comments *c, const struct crontab_file *f) {
    _cleanup_(buf_done) struct buf text = {.max = 2 * CRONTAB_BYTES_MAX};
    _cleanup_(buf_done) struct buf notes = {.max = 64 * CRONTAB_BYTES_MAX};
    struct crontab_options o = import_reader_options(c->m, f);
    char *rest = must_have(arena_strdup(&c->m->arena, f->text));
    struct schedule_list ignored;

    while (rest) {
        const char *line = strsep(&rest, "\n"), *start = line + strspn(line, "# \t");

        if (start > line && strncmp(start, &CRONTAB_MIGRATED[1], strlen(CRONTAB_MIGRATED) - 1) == 0)
            start += strlen(CRONTAB_MIGRATED) - 1;
        must_print(&text, "%s\n", start + strspn(start, "# \t"));
    }
    o.on_entry = take_comment;
    o.arg = c;
    /* Most comments are not entries, so errors are expected. */
    (void) !crontab_read((const char *) text.data, text.len, &o, &c->m->arena, &ignored, &notes,
                         NULL);
}

struct schedule_list match_commented_out(struct import *m) {
    const struct schedule_list without_entry = import_deletions(m);
    struct comments c = {.m = m};
    struct schedule_list l = {0};

    for (size_t i = 0; without_entry.count > 0 && i < m->files.count; i++)
        read_comments(&c, &m->files.items[i]);
    for (size_t i = 0; i < without_entry.count; i++) {
        Chronos__V1__ScheduleSpec *s = without_entry.items[i];

        if (!match_is_paused(m, s) && !cron_entry_is_mirrored(s) &&
            bytesmap_get(&c.keys, key_of(m, s, SAME_USER_AND_COMMAND)))
            schedule_list_add(&l, s, "", SCHEDULE_PAUSE_UNSAID, &m->arena);
    }
    bytesmap_done(&c.keys);
    return l;
}

/* ---- overrides ------------------------------------------------------------------------------- */

/* Releases before 0.4.0 imported entries without these three fields. */
static void upgrade(Chronos__V1__JobSpec *job, const Chronos__V1__JobSpec *entry) {
    if (job->like_cron || job->leave_running)
        return;
    job->like_cron = entry->like_cron;
    job->leave_running =
        entry->leave_running && job->memory_bytes == 0 && job->cpu_milli == 0 && job->tasks == 0;
    if (job->queue_timeout_ms == 0)
        job->queue_timeout_ms = entry->queue_timeout_ms;
}

void match_keep_overrides(struct import *m, struct import_entry *e) {
    Chronos__V1__ScheduleSpec *spec = schedule_spec_copy(e->stored, &m->arena);

    must_do(cron_entry_take(spec, e->spec, &m->arena));
    upgrade(spec->job, e->spec->job);
    e->spec = spec;
}
