/* One control group of version 2: what a job may use, and a fence around its processes.
 *
 * What it is: the files of one directory below a cgroup2 file system. What it is not: the decision
 * where groups may be made (worker/cgroups.h).
 * Thread: any; no state. */
#pragma once

#include "base/err.h"

#include <stdint.h>

/* 0 = no limit of that kind. */
struct cgroup_limits {
    uint64_t memory_bytes; /* without swap */
    uint32_t cpu_milli;    /* thousandths of a processor */
    uint32_t tasks;        /* processes and threads */
};

/* Make the group @path, empty, with these limits. 0; -errno, *reterr names limit or group. */
int cgroup_make(const char *path, const struct cgroup_limits *l,
                struct errtext *reterr) _must_check_;
/* SIGKILL to all that is in it, whatever is started meanwhile. Nothing when it is gone. */
void cgroup_kill(const char *path);
/* Whether no process lives in it; also when it is gone. */
bool cgroup_is_empty(const char *path) _must_check_;
/* Whether something in it was killed because it needed more memory than it may use. */
bool cgroup_ran_out_of_memory(const char *path) _must_check_;
/* 0 or -errno; one that is gone is fine. */
int cgroup_remove(const char *path) _must_check_;

/* A file of the group: its content, cut to fit, without the last line's end. 0 or -errno. */
int cgroup_read(const char *path, const char *file, char *out, size_t bytes) _must_check_;
int cgroup_write(const char *path, const char *file, const char *text) _must_check_;
