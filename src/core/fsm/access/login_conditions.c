/* See login_conditions.h. */
#include "core/fsm/access/login_conditions.h"

#include "base/patterns.h"
#include "base/words.h"

#include <stdio.h>
#include <string.h>

#define CONDITION_BYTES 257 /* see CreateLoginRuleRequest.claims */
#define POD_PREFIX "system:serviceaccount:"

/* The mistakes that providers are known to invite. A rule for such an issuer needs a condition
 * without a "*" on one of the claims in @safe. */
static const struct hazard {
    const char *issuer, *safe, *problem;
} hazards[] = {
    {"https://accounts.google.com", "hd sub email",
     "the rule admits personal Google accounts; add the claim hd=YOUR_DOMAIN"},
    {"https://login.microsoftonline.com/*", "groups roles oid sub tid",
     "Entra ID does not guarantee addresses and user names; match roles, groups, oid or tid"},
    {"https://token.actions.githubusercontent.com", "repository_id repository_owner_id",
     "a stranger can register the name in the rule once it is renamed or deleted; add the claim "
     "repository_id or repository_owner_id"},
    {"https://gitlab.com", "project_id namespace_id",
     "a stranger can register the name in the rule once it is renamed or deleted; add the claim "
     "project_id or namespace_id"},
};

static const struct hazard *hazard_of(const char *issuer) {
    for (size_t i = 0; issuer && i < ARRAY_LEN(hazards); i++)
        if (patterns_have(hazards[i].issuer, slice_of_text(issuer)))
            return &hazards[i];
    return NULL;
}

static bool is_one_of(const char *names, const char *name) {
    return words_have(names, ' ', name, strlen(name));
}

/* Returns true for a subject of GitHub that is fixed up to the id of the owner, as in
 * "repo:acme@1001/app". */
static bool has_owner_id(const char *name, const char *pattern) {
    const size_t len = strcspn(pattern, "/*");

    return strcmp(name, "sub") == 0 && strncmp(pattern, "repo:", 5) == 0 && pattern[len] == '/' &&
           memchr(pattern, '@', len);
}

static bool matches_every_namespace(const char *name, const char *pattern) {
    return strcmp(name, "sub") == 0 && strncmp(pattern, POD_PREFIX "*", sizeof(POD_PREFIX)) == 0;
}

/* Returns true if the condition limits a CI rule to the projects of one owner. A public CI service
 * issues tokens to everyone, with any audience and any branch name. */
static bool names_owner(const char *name, const char *pattern) {
    static const char owners[] =
        "sub repository repository_id repository_owner repository_owner_id project_path "
        "project_id namespace_path namespace_id";
    size_t parts = 0;

    if (strcmp(name, "kubernetes.io.namespace") == 0)
        return pattern[0] != '*';
    if (!is_one_of(owners, name) || matches_every_namespace(name, pattern))
        return false;
    for (; *pattern != '\0' && *pattern != '*'; pattern++)
        parts += *pattern == ':' || *pattern == '/';
    /* A subject starts with a fixed word, as in "repo:OWNER/". */
    return *pattern == '\0' || parts >= (strcmp(name, "sub") == 0 ? 2U : 1U);
}

/* Returns true if strangers can register an address that matches @pattern. */
static bool has_open_domain(const char *pattern) {
    const char *star = strrchr(pattern, '*');

    return star && !strchr(star, '@') && (star[1] != '.' || !strchr(star + 2, '.'));
}

bool login_conditions_check(const char *conditions, const char *issuer, bool is_ci,
                            struct errtext *reterr) {
    const struct hazard *hazard = hazard_of(issuer);
    bool has_owner = false, is_for_pods = false, selects = false, is_safe = !hazard;

    for (const char *p = conditions; p; p = strchr(p, '\n') ? strchr(p, '\n') + 1 : NULL) {
        char name[CONDITION_BYTES], *pattern;

        (void) snprintf(name, sizeof(name), "%.*s", (int) strcspn(p, "\n"), p);
        pattern = strchr(name, '=');
        if (!pattern || pattern == name || pattern[1] == '\0')
            return errtext_fail(reterr, false,
                                "\"%s\" must have the form CLAIM=VALUE, such as groups=ops", name);
        *pattern++ = '\0';
        if (strcmp(name, "email") == 0 && has_open_domain(pattern))
            return errtext_fail(reterr, false,
                                "\"email=%s\" also matches the domains of others; end it with your "
                                "domain, as in email=*@example.com",
                                pattern);
        has_owner |= names_owner(name, pattern);
        is_for_pods |= matches_every_namespace(name, pattern);
        selects |= pattern[strspn(pattern, "*")] != '\0' && !is_one_of("email_verified aud", name);
        is_safe |= has_owner_id(name, pattern) ||
                   (hazard && is_one_of(hazard->safe, name) && !strchr(pattern, '*'));
    }
    if (is_for_pods && !has_owner)
        return errtext_fail(reterr, false,
                            "the rule admits pods of every namespace of the Kubernetes cluster; "
                            "name a namespace, as in sub=" POD_PREFIX "ci:*");
    if (is_ci && !has_owner)
        return errtext_fail(reterr, false,
                            "the rule admits other customers of the CI service; add a condition "
                            "that names your organization, such as repository_owner_id=1001");
    if (!is_safe)
        return errtext_fail(reterr, false, "%s", hazard->problem);
    if (!selects)
        return errtext_fail(
            reterr, false,
            "the rule admits everyone who can log in at the provider; match a group "
            "or your domain. If only your organization has accounts there, use the "
            "claim iss=%.200s",
            issuer ? issuer : "ISSUER");
    return true;
}
