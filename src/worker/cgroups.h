/* Where this worker may make control groups, one for each attempt with limits.
 *
 * That is the directory of the setting, or the worker's own group when it was delegated: by systemd
 * (Delegate=yes), or because nobody manages groups here, as in a container. Groups with limits may
 * not stand beside processes in their parent, so before the first one is made the worker moves
 * itself, and what else is in its own group, one level down. Nothing is touched before a job asks.
 * Thread: the loop. */
#pragma once

#include "base/buf.h"
#include "base/err.h"
#include "platform/process/cgroup.h"

#include <limits.h>

#define CGROUPS_CONTROLLERS 3

struct cgroups {
    char base[PATH_MAX]; /* "" = none can be made here: */
    struct errtext why;
    const char *instance; /* borrowed: names this worker's groups */
    bool own;             /* base is the worker's own group */
    bool ready;           /* asked before: */
    bool has[CGROUPS_CONTROLLERS];
};

/* Look where groups could be made. @dir: the setting, "" = none. @keep_jobs: jobs outlive the
 * worker's service. */
void cgroups_init(struct cgroups *c, const char *dir, bool keep_jobs, const char *instance);

/* For nodes: "memory cpus tasks ", as far as the host gives these limits, appended to @out. 0 or
 * -ENOMEM. */
int cgroups_tell(const struct cgroups *c, struct buf *out) _must_check_;

enum { CGROUPS_E_REFUSED = 1 };

/* The group of the attempt @key into @path; its keeper makes it. What of @limits cannot be had is
 * set to 0 when they are @optional; then @path may be "".
 * 0; CGROUPS_E_REFUSED with a sentence for the report. */
int cgroups_place(struct cgroups *c, struct cgroup_limits *limits, bool optional, const char *key,
                  char path[PATH_MAX], struct errtext *reterr) _must_check_;
/* The keeper of @key is dead: kill what it left. Whether nothing is left; then the group is gone.
 */
bool cgroups_clear(const struct cgroups *c, const char *key);
/* The same, without waiting, for the groups of all attempts that are not alive. */
void cgroups_tidy(const struct cgroups *c, bool (*is_alive)(void *arg, const char *key), void *arg);
