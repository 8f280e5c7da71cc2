/* See job_users.h. src/worker/scope_users.c has the worker's side of these rules. */
#include "core/fsm/workers/job_users.h"

#include "base/words.h"
#include "lib/job/author_scope.h"

#include <string.h>

#define NAME_BYTES (SCHEMA_JOB_SPEC_USER_BYTES_MAX + 1)

static bool has(const struct fsm_worker *w, const char *word) {
    return w->abilities && words_have(w->abilities, ' ', word, strlen(word));
}

/* Returns true if @w reports that its default user is root, or can read the files of a node. */
static bool is_privileged(const struct fsm_worker *w) {
    return has(w, "privileged") || has(w, "as:root");
}

/* Copies the account as which @w runs the jobs of @author to @out, where "" is the default user.
 * Returns false if the scope gets a user of its own instead. */
static bool account_of(const struct fsm_worker *w, struct job_author author, char out[NAME_BYTES]) {
    char map[AUTHOR_SCOPE_MAP_BYTES], usual[NAME_BYTES] = "";
    struct slice mapped;

    out[0] = '\0';
    if (author.scope.len == 0 || author.kind == JOB_AUTHOR_NAMED ||
        !words_value(w->abilities, "scope_users:", map, sizeof(map)))
        return true;
    mapped = author_scope_user(map, author.scope);
    if (mapped.len == 0)
        return !is_privileged(w) &&
               (author.kind == JOB_AUTHOR_CONTAINED || author_scope_is_default(author.scope));
    if (mapped.len < NAME_BYTES &&
        !(words_value(w->abilities, "as:", usual, sizeof(usual)) && slice_is(mapped, usual)))
        *(char *) mempcpy(out, mapped.data, mapped.len) = '\0';
    return true;
}

bool job_users_admit(const struct fsm_worker *w, struct job_author author) {
    const bool is_exposed = is_privileged(w) || has(w, FSM_NODE_USER_WORD);
    char reach[AUTHOR_SCOPE_BYTES], account[NAME_BYTES];

    if (author.scope.len == 0 || has(w, "trusted_jobs"))
        return true;
    if (has(w, "pam")) { /* the worker runs as root */
        if (author.kind == JOB_AUTHOR_NAMED || !account_of(w, author, account) || account[0])
            return true;
        if (author.kind == JOB_AUTHOR_CONTAINED)
            return !is_privileged(w);
        return !is_exposed && (author_scope_is_default(author.scope) ||
                               words_value(w->abilities, "scope_users:", reach, sizeof(reach)));
    }
    /* All jobs of this worker share one user, which can read the worker's credentials. */
    if (author.kind == JOB_AUTHOR_CONTAINED)
        return !has(w, "as:root");
    if (!words_value(w->abilities, FSM_REACH_PREFIX, reach, sizeof(reach)))
        (void) stpcpy(reach, "*");
    return !is_exposed && author_scope_covers(author.scope, slice_of_text(reach));
}

bool job_users_are_equal(const struct fsm_worker *w, struct job_author a, struct job_author b) {
    char x[NAME_BYTES], y[NAME_BYTES];

    return slice_equal(a.scope, b.scope) ||
           (account_of(w, a, x) && account_of(w, b, y) && strcmp(x, y) == 0);
}
