/* Raises an alarm on the leader for each stored login rule that CreateLoginRule would reject. Such
 * a rule stays in effect, because it also admits the intended callers. Thread: the loop. */
#include "core/controllers/controllers.h"
#include "core/fsm/access/login_conditions.h"
#include "core/fsm/access/logins.h"

static void alarms(struct replica *r, const struct alarm_sink *out) {
    const struct fsm_login_rule *rules[FSM_LOGIN_RULES_MAX];
    const size_t count = replica_leads(r) ? fsm_login_rules(replica_fsm(r), rules) : 0;

    for (size_t i = 0; i < count; i++) {
        const struct fsm_login_rule *rule = rules[i];
        const bool is_ci = rule->issuer[0] != '\0';
        struct errtext why;
        struct alarm x;

        if (login_conditions_check(
                rule->claims, is_ci ? rule->issuer : replica_settings(r)->oidc_issuer, is_ci, &why))
            continue;
        alarm_set(&x, ALARM_LOGIN_RULE, rule->grant->name, "the login rule %s is unsafe: %.350s",
                  rule->grant->name, why.s);
        /* A leader of the previous release would report a recovery. */
        if (fsm_feature_level(replica_fsm(r)) < FSM_ACCESS_ALARMS_LEVEL)
            x.state = ALARM_QUIET;
        alarm_emit(out, &x);
    }
}

const struct controller login_rules_controller = {.alarms = alarms};
