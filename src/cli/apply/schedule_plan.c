/* Runs the stages of a plan. See schedule_plan.h. */
#include "cli/apply/plan_internal.h"

#define SINGLE_READS_MAX 200 /* For more schedules, a listing is faster. */

int schedule_each_of(struct client *client, const struct schedule_list *l,
                     int (*each)(void *arg, const Chronos__V1__Schedule *s), void *arg) {
    int r = 0;

    if (!l || l->count > SINGLE_READS_MAX)
        return schedule_each(client, &(struct schedule_filter){0}, each, arg);
    for (size_t i = 0; r == 0 && i < l->count; i++) {
        _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *res = NULL;
        struct client_error e;

        r = schedule_try_get(client, l->items[i]->name, &res, &e);
        r = r == 0 ? each(arg, res->schedule)
            : r == RPC_NOT_FOUND || r == RPC_INVALID_ARGUMENT || r == RPC_PERMISSION_DENIED
                ? 0
                : cli_fail_in_file(l->places[i], &e);
    }
    return r;
}

/* Makes all steps. If definitions are invalid, it prints the errors of all of them. Returns 0 or
 * the exit code. */
static int make_plan(struct plan *p) {
    size_t rejected = 0;
    int code = 0;
    int r = p->o->before_plan ? p->o->before_plan(p->o->arg, p->client) : 0;

    for (size_t i = 0; r == 0 && i < p->wanted->count; i++) {
        r = plan_add_definition(p, i);
        if (r == EXIT_CODE_USAGE || p->steps[i].failed) {
            code = code == EXIT_CODE_USAGE ? code : r;
            rejected++;
            r = 0;
        }
    }
    if (r == 0 && rejected > 0) {
        fprintf(stderr, "chronos: %zu of %zu schedules were rejected; nothing was changed\n",
                rejected, p->wanted->count);
        return code;
    }
    if (r == 0 && p->o->prune)
        r = plan_add_deletions(p);
    return r == 0 ? plan_order(p) : r;
}

int schedule_carry_out(const struct schedule_plan_options *o, const struct schedule_list *l,
                       struct arena *arena) {
    _cleanup_(client_freep) struct client *c = NULL;
    struct schedule_list wanted = schedule_list_sorted(l, NULL, arena);
    struct plan p = {.o = o, .arena = arena, .wanted = &wanted};
    int r = cli_connect(o->common, &c);

    ASSERT(!o->repeats || o->ret_raced);
    if (r != 0)
        return r;
    p.client = c;
    r = make_plan(&p);
    job_hosts_done(&p.hosts);
    if (r != 0 || o->check_only)
        return r;
    p.is_rejected = o->guard && prune_guard_rejects(o->guard);
    if (o->common->output == CLI_TABLE && !o->quiet)
        plan_print_table(&p);
    if (!p.is_rejected)
        plan_print_warnings(&p);
    if (o->guard)
        prune_guard_print(o->guard);
    if (o->ret_changes)
        *o->ret_changes = p.count - plan_count(&p, ACTION_NONE);
    if (o->only_print && !o->dry_run)
        return 0;
    if (!o->dry_run && !p.is_rejected)
        plan_execute(&p);
    if (o->common->output == CLI_JSON && !(o->repeats && *o->ret_raced))
        plan_print_json(&p);
    return p.is_rejected ? EXIT_CODE_USAGE : p.worst;
}
