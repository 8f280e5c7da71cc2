/* Reports the edits after which a pause, or a setting that suppresses runs, may apply to the wrong
 * job.
 *
 * No pairing can tell an edited entry from a replaced one, so a person must confirm the result. The
 * mirror overwrites the evidence when it updates the schedules, and therefore keeps it in labels.
 */
#include "crontab/import/crontab_import.h"

#include "base/words.h"
#include "cli/must.h"
#include "crontab/syntax/crontab_name.h"
#include "lib/job/job_payload.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

/* Marks a schedule whose pause or restriction needs confirmation, with one of the next values. */
#define EDITED_LABEL CRONTAB_LABEL_PREFIX "edited"
#define WHILE_PAUSED "while-paused"
#define WHILE_RESTRICTED "while-restricted"
#define BEFORE_MIRRORING "before-mirroring"
/* Marks an active schedule that may be the successor of a paused one. The value is a timestamp. */
#define APPEARED_LABEL CRONTAB_LABEL_PREFIX "appeared"
#define RUNNING_LISTED 5

/* The entries and schedules of one user in one file, or with one command or program. */
struct owner {
    int64_t until_ms;    /* an entry that appears before this time may replace a paused one */
    int64_t appeared_ms; /* when the earliest such entry appeared */
    const char *running; /* a list of the first such entries */
    size_t count;
    const char *file; /* for a command: the file that it has left, or "" if there are several */
};

enum sharing { SHARED_BY_SOME, SHARED_BY_ONLY_ENTRY, SHARED_BY_ALL };

struct review {
    struct import *m;
    struct bytesmap owners;   /* "FILE\nUSER" -> struct owner */
    struct bytesmap commands; /* "USER\nCOMMAND" -> struct owner */
    struct bytesmap programs; /* "USER\nPROGRAM" -> struct owner */
    struct bytesmap sharing;  /* "FILE\nVARIABLE" -> enum sharing */
};

/* Returns the value for "@file\n@name" in @map. A new value is zeroed, and sets *ret_is_new. */
static void *slot_of(struct review *v, struct bytesmap *map, const char *file, const char *name,
                     size_t bytes, bool *ret_is_new) {
    const struct slice key =
        slice_of_text(must_have(arena_printf(&v->m->arena, "%s\n%s", file, name)));
    void *value = bytesmap_get(map, key);

    *ret_is_new = !value;
    if (!value) {
        value = must_have(arena_zalloc(&v->m->arena, bytes));
        must_do(bytesmap_put(map, key, value));
    }
    return value;
}

static struct owner *owner_of(struct review *v, const Chronos__V1__ScheduleSpec *s) {
    bool is_new;

    return slot_of(v, &v->owners, match_file(v->m, s), match_user(s), sizeof(struct owner),
                   &is_new);
}

static struct owner *command_of(struct review *v, const Chronos__V1__ScheduleSpec *s) {
    bool is_new;

    return slot_of(v, &v->commands, match_user(s), crontab_command_text(s->job, &v->m->arena),
                   sizeof(struct owner), &is_new);
}

static struct owner *program_of(struct review *v, const Chronos__V1__ScheduleSpec *s) {
    struct arena *arena = &v->m->arena;
    bool is_new;

    return slot_of(v, &v->programs, match_user(s),
                   crontab_program_name(crontab_command_text(s->job, arena), arena),
                   sizeof(struct owner), &is_new);
}

/* ---- changes --------------------------------------------------------------------------------- */

static const char *variable_of(const Chronos__V1__ScheduleSpec *s, const char *name) {
    return job_payload_env(s->job, name, "\n"); /* no assignment has this value */
}

/* Counts @s if it is from @file. Returns false if its variable @name differs from *io_value. */
static bool agrees(const Chronos__V1__ScheduleSpec *s, const char *file, const char *name,
                   const char **io_value, size_t *io_count) {
    if (cron_entry_is_retired(s) || strcmp(schedule_spec_label(s, CRONTAB_FILE_LABEL), file) != 0)
        return true;
    if ((*io_count)++ == 0)
        *io_value = variable_of(s, name);
    return strcmp(*io_value, variable_of(s, name)) == 0;
}

/* Returns true if all entries of the file of @e share the variable @name, before and after the
 * edit. */
static bool is_shared(struct review *v, const struct import_entry *e, const char *name) {
    const char *file = schedule_spec_label(e->spec, CRONTAB_FILE_LABEL), *value = "";
    size_t before = 0, after = 0;
    bool is_new, same = true;
    enum sharing *known = slot_of(v, &v->sharing, file, name, sizeof(*known), &is_new);

    for (size_t i = 0; is_new && same && i < v->m->ours.count; i++)
        same = agrees(v->m->ours.items[i], file, name, &value, &before);
    for (size_t i = 0; is_new && same && i < v->m->count; i++)
        same = agrees(v->m->entries[i].spec, file, name, &value, &after);
    if (is_new && same)
        *known = MIN(before, after) > 1 ? SHARED_BY_ALL : SHARED_BY_ONLY_ENTRY;
    return words_have(CRONTAB_SETTINGS, ' ', name, strlen(name))
               ? *known != SHARED_BY_SOME
               : *known == SHARED_BY_ALL && !cron_entry_is_retired(e->stored);
}

/* Returns true if @other lacks a variable of @one or its value, and that variable is not shared. */
static bool lacks_variable(struct review *v, const struct import_entry *e,
                           const Chronos__V1__ScheduleSpec *one,
                           const Chronos__V1__ScheduleSpec *other) {
    for (size_t i = 0; i < one->job->n_env; i++) {
        const char *name = one->job->env[i]->key;

        if (strcmp(one->job->env[i]->value, variable_of(other, name)) != 0 &&
            !crontab_is_daemons_variable(one->job, i) && !is_shared(v, e, name))
            return true;
    }
    return false;
}

static bool has_changed(struct review *v, const struct import_entry *e) {
    const Chronos__V1__JobSpec *a = e->stored->job, *b = e->spec->job;
    struct arena *arena = &v->m->arena;

    return strcmp(match_user(e->stored), match_user(e->spec)) != 0 ||
           strcmp(crontab_command_text(a, arena), crontab_command_text(b, arena)) != 0 ||
           strcmp(crontab_input_text(a, arena), crontab_input_text(b, arena)) != 0 ||
           lacks_variable(v, e, e->stored, e->spec) || lacks_variable(v, e, e->spec, e->stored);
}

/* ---- pauses ---------------------------------------------------------------------------------- */

static void set_label(struct import *m, const struct import_entry *e, const char *key,
                      const char *value) {
    if (m->installation)
        import_set_label(m, e->spec, key, value);
}

/* While the cluster is paused, labels are set as if every schedule were paused, and are not
 * reported. */
static bool may_be_held(const struct import *m, const Chronos__V1__ScheduleSpec *stored) {
    return m->hides_pauses || match_is_held(m, stored);
}

/* Returns true if the schedule of @e is paused and stays so. migrate-cron resumes active lines. */
static bool stays_paused(const struct import *m, const struct import_entry *e) {
    if (!e->stored || (m->o->is_migration && !m->installation && !e->migrated))
        return false;
    return m->installation && !cron_entry_is_mirrored(e->stored) ? match_is_held(m, e->stored)
                                                                 : match_is_paused(m, e->stored);
}

/* Returns the name of a setting that suppresses some runs of @s, or NULL. */
static const char *restriction_of(const Chronos__V1__ScheduleSpec *s) {
    if (s->n_skip_days > 0)
        return "skip_days";
    if (s->n_exclude > 0)
        return "exclude";
    if (s->start_ms > cli_now_ms())
        return "start";
    if (s->day_match == CHRONOS__V1__DAY_MATCH__DAY_MATCH_AND && !cron_entry_sets_day_match(s))
        return "day_match";
    return s->max_runs > 0 ? "max_runs" : NULL;
}

/* Returns true if @e has changed, now or in an earlier pass, while its runs were suppressed. */
static bool has_inherited_restriction(struct review *v, const struct import_entry *e) {
    const char *label = v->m->installation ? schedule_spec_label(e->stored, EDITED_LABEL) : "";

    return restriction_of(e->stored) &&
           ((label[0] && strcmp(label, BEFORE_MIRRORING) != 0) || has_changed(v, e));
}

/* Returns the value of EDITED_LABEL for @e, or "" if nothing needs confirmation. */
static const char *doubt_about(struct review *v, const struct import_entry *e) {
    const struct import *m = v->m;

    if (!e->stored || e->named)
        return "";
    if (!may_be_held(m, e->stored) || (!m->hides_pauses && !stays_paused(m, e)))
        return has_inherited_restriction(v, e) ? WHILE_RESTRICTED : "";
    if (strcmp(schedule_spec_label(e->stored, EDITED_LABEL), WHILE_RESTRICTED) == 0)
        return WHILE_PAUSED;
    if (has_changed(v, e))
        return WHILE_PAUSED;
    if (!m->installation)
        return "";
    /* Release 0.4.0 gave no reason when it paused a schedule to leave its entry to cron. */
    return !cron_entry_is_mirrored(e->stored) && !e->migrated
               ? BEFORE_MIRRORING
               : schedule_spec_label(e->stored, EDITED_LABEL);
}

/* Returns the time until which a new entry may be the successor of @s, which has no entry. */
static int64_t replaceable_until(const Chronos__V1__ScheduleSpec *s) {
    return cron_entry_is_retired(s) ? s->end_ms + MATCH_EDIT_MS : INT64_MAX;
}

static void add_running(struct import *m, struct owner *o, const struct import_entry *e) {
    if (o->count++ < RUNNING_LISTED)
        o->running = must_have(arena_printf(&m->arena, "%s%s%s (%s)", o->running ? o->running : "",
                                            o->running ? ", " : "", e->place, e->spec->name));
}

/* Records that the paused schedule @s has no entry in its file. */
static void note_departure(struct review *v, const Chronos__V1__ScheduleSpec *s) {
    struct owner *o = command_of(v, s), *program = program_of(v, s);
    const char *file = match_file(v->m, s);

    o->file = !o->file || strcmp(o->file, file) == 0 ? file : "";
    program->until_ms = MAX(program->until_ms, replaceable_until(s));
}

/* Adds @e to the list of its command if it runs, and a paused entry with that command has left
 * another file. The age of @e does not matter, because a line can be copied before it is deleted.
 */
static void note_copy(struct review *v, const struct import_entry *e) {
    struct owner *o = command_of(v, e->spec);

    if (o->file && strcmp(o->file, match_file(v->m, e->spec)) != 0 && !stays_paused(v->m, e))
        add_running(v->m, o, e);
}

/* Adds @e to the list of @o if it runs, and may be the successor of a paused entry. */
static void note_running(struct review *v, const struct import_entry *e, struct owner *o) {
    struct import *m = v->m;
    int64_t ms;

    if (o->until_ms == 0 || stays_paused(m, e))
        return;
    ms = e->stored ? strtoll(schedule_spec_label(e->stored, APPEARED_LABEL), NULL, 10) : 0;
    if (ms <= 0 && (!e->stored || cron_entry_is_retired(e->stored) || has_changed(v, e)))
        ms = cli_now_ms();
    if (ms <= 0 || ms >= o->until_ms)
        return;
    set_label(m, e, APPEARED_LABEL, must_have(arena_printf(&m->arena, "%" PRId64, ms)));
    o->appeared_ms = o->count == 0 ? ms : MIN(o->appeared_ms, ms);
    add_running(m, o, e);
}

static void print_running(const struct owner *o, struct buf *out) {
    if (o->count > 0)
        must_print(out, ", but %s%s %s", o->running, o->count > RUNNING_LISTED ? " and others" : "",
                   o->count > 1 ? "run" : "runs");
}

static void report_entry(struct review *v, const struct import_entry *e, const char *doubt,
                         struct buf *out) {
    const char *name = e->stored->name, *setting = restriction_of(e->stored);

    if (strcmp(doubt, WHILE_RESTRICTED) == 0) {
        if (!setting) /* the start time has just passed */
            return;
        must_print(
            out,
            "%s: the entry has changed, and may not run because %s has the setting %s; remove "
            "the setting, or keep it with the comment \"# chronos: %s\" above the entry\n",
            e->place, name, setting, name);
        return;
    }
    must_print(out, "%s: the entry %s because %s is paused", e->place,
               strcmp(doubt, WHILE_PAUSED) == 0 ? "has changed, and does not run"
                                                : "is taken over, and does not run",
               name);
    print_running(owner_of(v, e->spec), out);
    must_print(out,
               "; run \"chronos schedule resume %s\", or keep the pause with the comment \"# "
               "chronos: %s\" above the entry\n",
               name, name);
}

static void report_removal(struct review *v, const Chronos__V1__ScheduleSpec *s, struct buf *out) {
    const struct owner *o = owner_of(v, s);

    if (o->count == 0 || o->appeared_ms >= replaceable_until(s))
        o = command_of(v, s);
    if (o->count == 0)
        o = program_of(v, s);
    if (o->count == 0 || o->appeared_ms >= replaceable_until(s))
        return;
    must_print(out, "the paused schedule %s has lost its entry and does not run", s->name);
    print_running(o, out);
    must_print(out, "; pause what must not run");
    if (v->m->installation)
        must_print(out, ", or confirm with \"chronos schedule %s %s\"",
                   cron_entry_is_mirrored(s) ? "resume" : "delete", s->name);
    must_print(out, "\n");
}

void import_review_pauses(struct import *m, bool creates_paused, struct buf *out) {
    const struct schedule_list removed = import_deletions(m);
    const char **doubts = must_have(arena_zalloc(&m->arena, (m->count + 1) * sizeof(*doubts)));
    struct review v = {.m = m};

    for (size_t i = 0; i < removed.count; i++) {
        struct owner *o = may_be_held(m, removed.items[i]) ? owner_of(&v, removed.items[i]) : NULL;

        if (o)
            o->until_ms = MAX(o->until_ms, replaceable_until(removed.items[i]));
        if (o && m->installation && cron_entry_is_mirrored(removed.items[i]))
            note_departure(&v, removed.items[i]);
    }
    for (size_t i = 0; i < m->count; i++) {
        doubts[i] = doubt_about(&v, &m->entries[i]);
        if (doubts[i][0])
            set_label(m, &m->entries[i], EDITED_LABEL, doubts[i]);
        if (strcmp(doubts[i], WHILE_PAUSED) == 0)
            owner_of(&v, m->entries[i].spec)->until_ms = INT64_MAX;
    }
    for (size_t i = 0; v.owners.count > 0 && i < m->count; i++)
        if (m->entries[i].stored || !creates_paused)
            note_running(&v, &m->entries[i], owner_of(&v, m->entries[i].spec));
    for (size_t i = 0; v.commands.count > 0 && i < m->count; i++) {
        note_copy(&v, &m->entries[i]);
        note_running(&v, &m->entries[i], program_of(&v, m->entries[i].spec));
    }
    for (size_t i = 0; !m->hides_pauses && i < m->count; i++)
        if (doubts[i][0])
            report_entry(&v, &m->entries[i], doubts[i], out);
    for (size_t i = 0; i < removed.count; i++)
        if (match_is_held(m, removed.items[i]))
            report_removal(&v, removed.items[i], out);
    bytesmap_done(&v.owners);
    bytesmap_done(&v.commands);
    bytesmap_done(&v.programs);
    bytesmap_done(&v.sharing);
}

void import_warn_about_pauses(struct import *m, bool creates_paused) {
    _cleanup_(buf_done) struct buf notes = {.max = SCHEDULE_ARENA_BYTES};

    import_review_pauses(m, creates_paused, &notes);
    if (notes.len > 0)
        (void) fwrite(notes.data, 1, notes.len, stderr);
}
