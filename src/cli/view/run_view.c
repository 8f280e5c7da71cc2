#include "cli/view/run_view.h"

#include "base/words.h"
#include "cli/specfile/schedule_text.h"
#include "cli/view/job_view.h"

#include <inttypes.h>
#include <stdarg.h>
#include <string.h>
#include <strings.h>

#define STATE(x) CHRONOS__V1__JOB_STATE__JOB_STATE_##x
#define REASON(x) CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_##x
#define DEPTH_MAX 5
#define NAMES_BYTES 32 /* further upstream steps are only counted */
#define DETAILS_BYTES 1024
#define RESULT_BYTES 200
#define FAILURES_SHOWN 5
#define FRAME_COLUMNS_MIN 72 /* at this width, the table never continues a row on another line */
#define FRAME_OTHER_ROWS 4   /* the summary, the titles, the note on omitted steps and the cursor */

/* Prints one line with its control characters escaped. */
_printf_(2, 3) static void print_line(FILE *out, const char *fmt, ...) {
    _cleanup_(freep) char *line = NULL;
    char raw[2 * DETAILS_BYTES];
    va_list ap;

    va_start(ap, fmt);
    (void) vsnprintf(raw, sizeof(raw), fmt, ap);
    va_end(ap);
    line = text_line(raw);
    fprintf(out, "%s\n", line);
}

/* ---- one step -------------------------------------------------------------------------------- */

const char *run_rule_text(char *const *after, size_t count, Chronos__V1__DependencyRule when,
                          bool if_cancelled, char out[RUN_RULE_BYTES]) {
    bool has_rule = when == CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ALL_DONE ||
                    when == CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ANY_FAILED;
    char names[128] = "";
    size_t len = 0, i = 0;

    for (; i < count && (i == 0 || len + strlen(after[i]) <= NAMES_BYTES); i++)
        len += (size_t) snprintf(names + len, sizeof(names) - len, "%s%.64s",
                                 i == 0 ? "after " : ", ", after[i]);
    if (i < count)
        (void) snprintf(names + len, sizeof(names) - len, " and %zu more", count - i);
    out[0] = '\0';
    if (count > 0 || has_rule)
        (void) snprintf(out, RUN_RULE_BYTES, " (%s%s%s%s)", names,
                        count > 0 && has_rule ? "; " : "",
                        has_rule ? schedule_dependency_rule_names[when] : "",
                        if_cancelled ? ", even if cancelled" : "");
    return out;
}

static bool is_skipped(const Chronos__V1__RunStep *s) {
    return s->skipped != CHRONOS__V1__STEP_SKIP__STEP_SKIP_NONE;
}

static bool has_items(const Chronos__V1__RunStep *s) {
    return s->batch && s->batch->closed;
}

bool run_step_awaits_approval(const Chronos__V1__RunStep *s) {
    return s->approval && s->approval->state == CHRONOS__V1__APPROVAL_STATE__APPROVAL_STATE_OPEN;
}

static const char *state_text(const Chronos__V1__RunStep *s) {
    if (has_items(s) && s->state == STATE(PENDING))
        return job_state_label(STATE(RUNNING));
    if (run_step_awaits_approval(s) ||
        (s->state == STATE(CANCELLED) &&
         s->failure_reason == CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_REJECTED && s->approval))
        return approval_state_label(s->approval->state);
    return s->reused ? "Reused" : is_skipped(s) ? "Skipped" : job_state_label(s->state);
}

static const char *took_text(const Chronos__V1__RunStep *s, int64_t age_ms, char out[32]) {
    if (s->started_at_ms == 0)
        return "-";
    return text_elapsed(s->duration_ms + (job_state_is_terminal(s->state) ? 0 : age_ms), out);
}

/* Returns the cause of a failure. For an exit code or a signal, the message adds nothing to the
 * reason. For the error of a task or HTTP job, the last line is the start of the message. */
static const char *failure_text(const Chronos__V1__RunStep *s, char *out, size_t bytes) {
    if ((s->failure_reason == REASON(ERROR) || has_items(s)) && s->last_line[0])
        return s->last_line;
    if (s->message[0] && s->failure_reason != REASON(EXIT_CODE) &&
        s->failure_reason != REASON(SIGNAL))
        return s->message;
    return failure_label(s->failure_reason, s->exit_code, s->term_signal, out, bytes);
}

static const char *details_text(const Chronos__V1__RunStep *s, char out[DETAILS_BYTES]) {
    const char *line = s->failure_reason == REASON(ERROR) ? "" : s->last_line;
    char failure[64], attempt[32] = "";

    if (has_items(s))
        return cli_batch_text(s->batch, out);
    if (s->attempt > 1)
        (void) snprintf(attempt, sizeof(attempt), "attempt %u ", s->attempt);
    if (s->state == STATE(FAILED))
        (void) snprintf(out, DETAILS_BYTES, "%s%s%s", failure_text(s, failure, sizeof(failure)),
                        line[0] ? ": " : "", line);
    else if (s->state == STATE(RUNNING) && !s->message[0])
        (void) snprintf(out, DETAILS_BYTES, "%son %s", attempt, s->worker_id);
    else if (is_skipped(s) && strncmp(s->message, "skipped ", strlen("skipped ")) == 0)
        return s->message + strlen("skipped "); /* the state is shown next to it */
    else
        return s->message[0] ? s->message : words_summary(s->last_line);
    return out;
}

void run_view_print_change(const Chronos__V1__Run *run, const Chronos__V1__RunStep *step,
                           int64_t at_ms, FILE *out) {
    char when[32], took[32], text[DETAILS_BYTES];
    const char *details = details_text(step, text);
    bool timed = step->started_at_ms > 0 && job_state_is_terminal(step->state) && !step->reused;
    size_t width = 0;

    for (size_t i = 0; i < run->n_steps; i++)
        width = MAX(width, strlen(run->steps[i]->name));
    print_line(out, "%s  %s  %-*s  %s%s%s%s%s", text_time(at_ms, when), step->job_id, (int) width,
               step->name, state_text(step), timed ? " after " : "",
               timed ? took_text(step, 0, took) : "", details[0] ? "  " : "", details);
}

/* ---- the tree -------------------------------------------------------------------------------- */

#define NO_PARENT UINT8_MAX

/* Steps are identified by their position in the run. */
struct tree {
    const Chronos__V1__Run *run;
    uint8_t parent[STEP_GRAPH_MAX]; /* the step below which a step is drawn, or NO_PARENT */
    uint8_t depth[STEP_GRAPH_MAX];
    uint8_t rows[STEP_GRAPH_MAX]; /* the steps from top to bottom */
};

/* Adds step @i as a new tree, or as the last child of its parent. Earlier steps have been added. */
static void tree_add(struct tree *t, size_t i) {
    const Chronos__V1__RunStep *s = t->run->steps[i];
    size_t row = 0;

    while (row < i && (s->n_after != 1 || t->depth[t->rows[row]] == DEPTH_MAX ||
                       strcmp(t->run->steps[t->rows[row]]->name, s->after[0]) != 0))
        row++;
    t->parent[i] = row < i ? t->rows[row] : NO_PARENT;
    t->depth[i] = row < i ? (uint8_t) (t->depth[t->rows[row]] + 1) : 0;
    if (row < i)
        row++;
    while (row < i && t->depth[t->rows[row]] >= t->depth[i])
        row++;
    memmove(t->rows + row + 1, t->rows + row, i - row);
    t->rows[row] = (uint8_t) i;
}

static struct tree tree_of(const Chronos__V1__Run *run) {
    struct tree t = {.run = run};

    ASSERT(run->n_steps <= STEP_GRAPH_MAX);
    for (size_t i = 0; i < run->n_steps; i++)
        tree_add(&t, i);
    return t;
}

/* Returns the part of the tree's lines at @depth in the row of step @i. */
static const char *branch_at(const struct tree *t, size_t i, size_t depth) {
    size_t k = i;

    while (t->depth[k] > depth)
        k = t->parent[k];
    if (memchr(t->parent + k + 1, t->parent[k], t->run->n_steps - k - 1)) /* a later sibling */
        return k == i ? "├─ " : "│  ";
    return k == i ? "└─ " : "   ";
}

static void add_row(const struct tree *t, size_t i, int64_t age_ms, struct table *table) {
    const Chronos__V1__RunStep *s = t->run->steps[i];
    char prefix[DEPTH_MAX * sizeof("├─ ")] = "", rule[RUN_RULE_BYTES], took[32];
    char text[DETAILS_BYTES];
    size_t len = 0;

    for (size_t depth = 1; depth <= t->depth[i]; depth++)
        len += (size_t) snprintf(prefix + len, sizeof(prefix) - len, "%s", branch_at(t, i, depth));
    table_add(table, NULL, "%s%s%s%s", prefix, s->name, s->for_each[0] ? "[]" : "",
              run_rule_text(s->after, t->depth[i] > 0 ? 0 : s->n_after, s->when,
                            s->run_if_cancelled, rule));
    table_add(table, is_skipped(s) ? "2" : cli_job_state_colour(s->state), "%s", state_text(s));
    table_add(table, NULL, "%s", took_text(s, age_ms, took));
    table_add(table, NULL, "%s", s->job_id);
    table_add(table, NULL, "%s", details_text(s, text));
}

/* Prints @count rows, starting with row @first. */
static void print_tree(const struct tree *t, size_t first, size_t count, int64_t age_ms,
                       size_t columns, FILE *out) {
    static const struct table_column titles[] = {
        {"STEP", TABLE_LEFT, true}, {"STATE", TABLE_LEFT, false},  {"TOOK", TABLE_RIGHT, false},
        {"JOB", TABLE_LEFT, false}, {"DETAILS", TABLE_LEFT, true},
    };
    _cleanup_(table_done) struct table table = TABLE_OF(titles, /* spare= */ NULL);

    for (size_t row = first; row < first + count; row++)
        add_row(t, t->rows[row], age_ms, &table);
    table_print_within(&table, columns, out);
}

/* ---- the run --------------------------------------------------------------------------------- */

const char *run_counts_text(const Chronos__V1__Run *run, char counts[RUN_COUNTS_BYTES]) {
    static const char *const kinds[] = {"reused",  "completed", "failed",  "rejected", "cancelled",
                                        "skipped", "running",   "waiting", "pending"};
    size_t len = 0;

    counts[0] = '\0';
    for (size_t k = 0; k < ARRAY_LEN(kinds); k++) {
        size_t n = 0;

        for (size_t i = 0; i < run->n_steps; i++)
            n += strcasecmp(state_text(run->steps[i]), kinds[k]) == 0;
        if (n > 0)
            len += (size_t) snprintf(counts + len, RUN_COUNTS_BYTES - len, "%s%zu %s",
                                     len > 0 ? ", " : "", n, kinds[k]);
    }
    return counts;
}

/* Prints a line such as "Run j11 of nightly: Failed after 2.1s (1 completed, 1 failed)". */
static void print_summary(const Chronos__V1__Run *run, int64_t age_ms, FILE *out) {
    bool finished = job_state_is_terminal(run->state);
    char counts[RUN_COUNTS_BYTES], took[32] = "";

    if (run->started_at_ms > 0)
        (void) text_elapsed(run->duration_ms + (finished ? 0 : age_ms), took);
    print_line(out, "Run %s of %s: %s%s%s (%s)", run->id, run->schedule,
               job_state_label(run->state),
               !took[0]   ? ""
               : finished ? " after "
                          : " for ",
               took, run_counts_text(run, counts));
}

static void print_failures(const Chronos__V1__Run *run, FILE *out) {
    size_t count = 0;

    for (size_t i = 0; i < run->n_steps; i++) {
        const Chronos__V1__RunStep *s = run->steps[i];
        char failure[64];

        if (s->state != STATE(FAILED) || ++count > FAILURES_SHOWN)
            continue;
        print_line(out, "Step %s failed: %s", s->name, failure_text(s, failure, sizeof(failure)));
        if (has_items(s))
            print_line(out, "To list them: chronos job members %s --state failed", s->job_id);
        else if (s->last_line[0] && s->failure_reason != REASON(ERROR))
            print_line(out, "  %s", s->last_line);
        if (s->attempt > 0)
            print_line(out, "To see its output: chronos job logs %s", s->job_id);
    }
    if (count > FAILURES_SHOWN)
        print_line(out, "Other failed steps: %zu", count - FAILURES_SHOWN);
}

static void print_results(const Chronos__V1__Run *run, FILE *out) {
    bool first = true;

    for (size_t i = 0; i < run->n_steps; i++) {
        const Chronos__V1__RunStep *s = run->steps[i];
        const bool whole = !s->result_omitted && strlen(s->result) < RESULT_BYTES;
        char result[RESULT_BYTES];
        const bool unusable = s->state == CHRONOS__V1__JOB_STATE__JOB_STATE_COMPLETED &&
                              s->message[0] && !s->approval;

        if (s->batch ? !has_items(s) : !s->result[0] && !s->result_omitted && !unusable)
            continue;
        if (first)
            fputc('\n', out);
        first = false;
        if (has_items(s))
            print_line(out, "Items of %s: see chronos job members %s", s->name, s->job_id);
        else if (unusable)
            print_line(out, "No result of %s: %s", s->name, s->message);
        else if (whole)
            print_line(out, "Result of %s: %s", s->name, s->result);
        else
            print_line(out, "Result of %s: %s%s(see chronos job get %s -o json)", s->name,
                       text_shorten(s->result, result, sizeof(result)), s->result[0] ? " " : "",
                       s->job_id);
    }
}

void run_view_print_request(const Chronos__V1__RunStep *s, FILE *out) {
    if (s->approval->prompt[0])
        print_line(out, "Step %s asks: %s", s->name, s->approval->prompt);
    for (size_t i = 0; i < s->approval->n_warnings; i++)
        print_line(out, "Warning: %s", s->approval->warnings[i]->text);
    if (s->approval->cannot_approve[0])
        print_line(out, "You cannot approve it: %s", s->approval->cannot_approve);
    else
        print_line(out, "To approve it: chronos workflow approve %s %s", s->approval->run_id,
                   s->name);
    print_line(out, "To reject it: chronos workflow reject %s %s", s->approval->run_id, s->name);
}

/* Prints the next command for a run that has been rerun or did not complete. */
static void print_advice(const Chronos__V1__Run *run, FILE *out) {
    for (size_t i = 0; i < run->n_steps; i++) {
        const Chronos__V1__RunStep *s = run->steps[i];

        if (run_step_awaits_approval(s))
            run_view_print_request(s, out);
        else /* a cancelled approval step names the runs that may supersede this one */
            for (size_t k = 0; s->approval && k < s->approval->n_warnings; k++)
                print_line(out, "Warning: %s", s->approval->warnings[k]->text);
    }
    if (run->rerun_as[0])
        print_line(out, "To see the rerun of this run: chronos workflow get %s", run->rerun_as);
    else if (!job_state_is_terminal(run->state))
        print_line(out, "To follow the run: chronos workflow follow %s", run->id);
    else if (run->state != STATE(COMPLETED))
        print_line(out, "To rerun the steps that did not complete: chronos workflow rerun %s",
                   run->id);
}

void run_view_print_outcome(const Chronos__V1__Run *run, FILE *out) {
    print_summary(run, 0, out);
    print_failures(run, out);
    print_advice(run, out);
}

void run_view_print(const Chronos__V1__Run *run, FILE *out) {
    const struct tree t = tree_of(run);
    char when[32], value[200];

    print_summary(run, 0, out);
    print_line(out, "Tick        %s, %s%s%s%s%s", text_time(run->tick_ms, when),
               tick_reason_label(run->reason), run->rerun_of[0] ? " of " : "", run->rerun_of,
               run->started_by[0] ? ", by " : "", run->started_by);
    if (run->schedule_revision > 0)
        print_line(out, "Revision    %" PRIu64, run->schedule_revision);
    for (size_t i = 0; i < run->n_params; i++)
        print_line(out, "%-11s %s=%s", i == 0 ? "Parameters" : "", run->params[i]->key,
                   text_shorten(run->params[i]->value, value, sizeof(value)));
    fputc('\n', out);
    print_tree(&t, 0, run->n_steps, 0, text_terminal_columns(out), out);
    print_results(run, out);
    if (run->state != STATE(COMPLETED) || run->rerun_as[0])
        fputc('\n', out);
    print_failures(run, out);
    print_advice(run, out);
}

/* Returns the first row whose step has @state, or the number of rows. */
static size_t first_row_in(const struct tree *t, Chronos__V1__JobState state) {
    size_t row = 0;

    while (row < t->run->n_steps && t->run->steps[t->rows[row]]->state != state)
        row++;
    return row;
}

size_t run_view_print_frame(const Chronos__V1__Run *run, int64_t age_ms, size_t rows,
                            size_t columns, FILE *out) {
    const struct tree t = tree_of(run);
    size_t count = MIN(run->n_steps, rows > FRAME_OTHER_ROWS ? rows - FRAME_OTHER_ROWS : 1);
    size_t first = first_row_in(&t, STATE(RUNNING));

    if (first == run->n_steps)
        first = first_row_in(&t, STATE(PENDING));
    first = MIN(first - MIN(first, count / 4), run->n_steps - count);
    print_summary(run, age_ms, out);
    print_tree(&t, first, count, age_ms, MAX(columns, (size_t) FRAME_COLUMNS_MIN), out);
    if (count == run->n_steps)
        return count + 2;
    print_line(out, "(not shown: %zu above, %zu below)", first, run->n_steps - first - count);
    return count + 3;
}
