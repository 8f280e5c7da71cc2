/* What a worker and the keeper of an attempt tell each other, over a local SOCK_SEQPACKET socket.
 *
 * The two may be of different versions: a worker that was upgraded goes on with the keepers of the
 * one before. So numbers keep their meaning, fields are only added at the end, and whoever receives
 * a shorter message than it knows reads the rest as 0. */
#pragma once

#include <stdint.h>

#define KEEPER_NAME "chronos-keeper"
/* The only variable of a keeper's own environment: which data directory and attempt it belongs to,
 * as "<instance>/<key>". The next worker finds it by that. */
#define KEEPER_ENV "CHRONOS_KEEPER"
/* A keeper writes the key there and into its argument itself. It is started with this many spaces
 * in both places. */
#define KEEPER_KEY_ROOM 72
/* In the worker's data directory: sockets of keepers that have lost their worker. */
#define KEEPER_SOCKETS "keepers"

/* What a keeper is started with. */
#define KEEPER_CHANNEL_FD 3
#define KEEPER_DATA_FD 4

#define KEEPER_NEVER UINT64_MAX /* of a time limit */

/* Why an attempt is ended before its main process ends by itself. A later, larger one replaces an
 * earlier one as long as the main process lives. */
enum keeper_cause {
    KEEPER_CAUSE_NONE = 0,
    KEEPER_CAUSE_TIMEOUT = 1,  /* it ran longer than its time limit */
    KEEPER_CAUSE_SILENCE = 2,  /* no contact to the cluster: another worker may have the job soon */
    KEEPER_CAUSE_RELEASED = 3, /* the worker or the host stops */
    KEEPER_CAUSE_CANCELLED = 4, /* a client or an overlap rule */
    KEEPER_CAUSE_DISCARDED = 5  /* no longer this worker's: nobody wants the result */
};

/* ---- from the worker ---- */

enum keeper_order_type {
    KEEPER_STOP = 1,    /* SIGTERM, and SIGKILL after the grace */
    KEEPER_KILL = 2,    /* SIGKILL */
    KEEPER_CONTACT = 3, /* the cluster knows that the worker lived at contact_ns */
    KEEPER_DONE = 4,    /* the end is recorded: the keeper may go */
    KEEPER_STAY = 5     /* as DONE, but another plan may follow. Only to a keeper of this worker */
};

struct keeper_order {
    uint32_t type;
    uint32_t cause;      /* STOP, KILL */
    uint64_t grace_ms;   /* STOP: at most so long; the job's own grace when that is shorter */
    uint64_t contact_ns; /* CLOCK_BOOTTIME */
};

/* ---- from the keeper ---- */

enum keeper_news {
    KEEPER_RUNS = 1,    /* the program has been started; not said of one that ends at once */
    KEEPER_TROUBLE = 2, /* output cannot be kept: error */
    KEEPER_ENDED = 3, /* nothing of it runs any more; behind the head come the last bytes written */
    KEEPER_SPARE = 4  /* the answer to STAY: it waits for a plan. Has only the type */
};

#define KEEPER_FLAG_TRUNCATED 1U      /* more was written than is in the file */
#define KEEPER_FLAG_OWN_DIRECTORY 2U  /* it had a private directory */
#define KEEPER_FLAG_DIRECTORY_LEFT 4U /* and there is something in it: the worker removes it */
/* Nothing was started, for the job asks for what it cannot have: behind the head comes why, in
 * words. */
#define KEEPER_FLAG_REASON 8U
#define KEEPER_FLAG_OUT_OF_MEMORY 16U /* something of it was killed at its memory limit */

struct keeper_state {
    uint32_t type;
    uint32_t head_bytes; /* sizeof(struct keeper_state) of the sender */
    uint32_t cause;
    int32_t pid;   /* of the main process; 0 = none was started */
    uint32_t step; /* ENDED without a process: enum spawn_step, and ... */
    int32_t error; /* ... why */
    int32_t exit_code;
    int32_t term_signal;
    uint32_t flags;
    uint32_t reserved;
    int64_t started_ms; /* wall clock */
    int64_t finished_ms;
    uint64_t start_ticks; /* of the main process: with the pid it names it for good */
    uint64_t run_timeout_ms;
    uint64_t lost_after_ms;
    uint64_t output_total;
    uint64_t output_stored; /* bytes of the file */
    uint64_t memory_bytes;  /* its memory limit; 0 = none */
};
