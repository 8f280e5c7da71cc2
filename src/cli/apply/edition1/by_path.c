/* See by_path.h. Frozen with edition 1. */
#include "cli/apply/edition1/by_path.h"

#include "cli/apply/edition1/schedule_prune.h"
#include "cli/must.h"

#include <inttypes.h>

int by_path_prepare(const struct apply_request *request, struct arena *arena,
                    const struct claims **ret) {
    const struct schedule_files *files = &request->files;
    struct source_path *paths = must_have(arena_zalloc(arena, files->count * sizeof(*paths)));
    const struct claims c = {.paths = paths,
                             .count = files->count,
                             .labels = request->labels,
                             .prune = request->prune,
                             .check = request->check,
                             .prunes = request->prune || request->check,
                             .all = request->all,
                             .take_over = request->take_over};
    int r = 0;

    for (size_t i = 0; r == 0 && i < files->count; i++)
        r = source_locate(&files->arguments[i], arena, &paths[i]);
    if (r == 0)
        *ret = must_have(arena_memdup(arena, &c, sizeof(c)));
    return r;
}

static const char *claim_advice(const char *source) {
    return source_has_name(source)
               ? ""
               : "; if this is a copy without .git, apply from a checkout, or always use the same "
                 "name in the key \"source\" or in --source";
}

const struct prune *by_path_start(const struct claims *c, uint64_t pipe_id,
                                  struct apply_round *round) {
    struct prune *p = must_have(arena_zalloc(round->arena, sizeof(*p)));

    ASSERT(round->plan.guard && round->plan.prune == c->prunes);
    p->claims = c;
    p->arena = round->arena;
    p->guard = round->plan.guard;
    p->wanted = round->wanted;
    p->pipe = must_have(arena_printf(p->arena, PIPE_PREFIX "%016" PRIx64, pipe_id));
    round->plan.arg = p;
    round->plan.before_plan = prune_survey;
    round->plan.claim = prune_claim;
    round->plan.claim_advice = claim_advice;
    round->plan.may_prune = prune_judge;
    round->plan.show_left = prune_show_left;
    round->plan.before_changes = prune_mark_left;
    return p;
}

size_t by_path_report(const struct prune *p) {
    prune_report(p);
    return p->left;
}
