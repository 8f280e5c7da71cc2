/* The parts of a world, for the files of sim/ only. */
#pragma once

#include "sim/world.h"

#include "base/timer_heap.h"
#include "sim/faults/atlas.h"
#include "sim/checkers/checker_divergence.h"
#include "sim/checkers/checker_progress.h"
#include "sim/checkers/conformance.h"
#include "sim/fakes/sim_client.h"
#include "sim/fakes/sim_kv.h"
#include "sim/fakes/sim_poller.h"
#include "sim/workload/broadcasts.h"
#include "sim/fakes/sim_worker.h"
#include "sim/workload/workload.h"

#include "chronos/v1/worker_service.pb-c.h"

struct world;

enum sim_event_type {
    SIM_NODE_WAKE,
    SIM_NODE_RESTART,
    SIM_DELIVER,
    SIM_LINK,
    SIM_LINK_DOWN,
    SIM_BULK,
    SIM_FLAP,
    SIM_DISK_RUN,
    SIM_DISK_DONE,
    SIM_BULK_RUN,
    SIM_BULK_DONE,
    SIM_OPERATOR,
    SIM_ACTOR,
    SIM_CLIENT,
    SIM_POLLER_WAKE,
    SIM_WORKER_WAKE,
    SIM_TO_WORKER,
    SIM_FROM_WORKER,
    SIM_FAULT,
    SIM_NODE_RESUME,
    SIM_SENT
};

#define SIM_ADDRESS_BYTES 24
/* b of a SIM_FAULT: this one, not a drawn one. */
#define SIM_FAULT_LEADER 1
#define SIM_FAULT_DISK 2 /* the menu of disks */
#define SIM_FAULT_ROOM 3 /* the disk of node a has room again */

/* What became of a frame on its way. */
enum sim_damage {
    SIM_INTACT,
    SIM_FLIPPED, /* other bytes than were sent */
    SIM_CUT      /* the connection ended in its midst */
};

struct sim_event {
    struct timer_entry timer;
    uint64_t seq; /* breaks ties, so that order never depends on memory */
    enum sim_event_type type;
    unsigned a, b;       /* nodes, worker or client */
    uint64_t generation; /* of the node's life, the link or the session: older ones are dropped */
    uint64_t append;     /* number of the AppendEntries inside on its link, 0 = none */
    enum sim_damage damage; /* not SIM_INTACT: payload is the frame, not the message in it */
    struct bytes *payload;
    struct sim_event *next; /* while it waits for a paused node */
};

/* Disk jobs of one thread of a node: one at a time, in order. */
struct sim_queue {
    struct disk_job *head, *tail; /* submitted, not yet done */
    bool running;                 /* a RUN or DONE event is on its way */
    unsigned gen;                 /* an older RUN event is void */
    bool ran;                     /* RUN happened, DONE not yet */
    uint64_t slow_until;
    uint64_t head_since; /* when the first job became the first */
    bool bulk;
};

/* What one node has towards another: its ordinary connection and its bulk connection. */
struct sim_link {
    bool peer; /* the node was told of the other by set_peer */
    char address[SIM_ADDRESS_BYTES], other_address[SIM_ADDRESS_BYTES];
    bool up, told_up;  /* what is, and what the node has been told */
    bool trying;       /* a connect is on its way */
    bool blocked;      /* by a partition: nothing gets through, */
    bool flap_down;    /* nor while a link that flaps is down, */
    bool broken;       /* nor where it is so for good */
    bool narrow;       /* it drops large packets, and a connection then times out */
    bool flap_in_step; /* with others: the time of a turn is exact */
    uint64_t flap_gen, flap_half_ns, flap_until;
    uint64_t slow_until, slow_extra_ns, slow_bytes_per_ms;
    uint64_t busy_until; /* while slow: the last byte that waits is through */
    uint64_t gen;        /* of the connection: messages of older ones are lost */
    /* Plus 1, 0 = none: an older one whose messages still arrive until a new one is taken. */
    uint64_t lingering;
    uint64_t last_at; /* arrival of the newest message, for order */
    uint64_t append_sent, append_got;
    uint64_t bulk_gen;
    uint64_t bulk_at;
    uint64_t bulk_down_until;
    unsigned bulk_queued;
};

/* What a leader has to do, and since when that is so without anything being on its way. */
struct sim_duty {
    uint64_t key; /* 0 = nothing */
    uint64_t since;
    unsigned seen; /* how often it was looked at closely */
};

#define SIM_NOTIFIERS 2
#define SIM_LETTERS 8 /* under way from one node, including those to deleted notifiers */

/* A message on its way to a receiver; done NULL: none. */
struct sim_letter {
    env_sent_fn done;
    void *arg;
    uint64_t address_hash;
    enum env_sent_code answer;
};

/* What a receiver of messages remembers. */
struct sim_receiver {
    struct u64map by_id;
    struct sim_received *messages; /* owned; in the order of their first arrival */
    size_t count, cap;
    uint64_t outage_end_ns; /* it fails or rejects everything until then */
    enum env_sent_code outage_answer;
    bool has_rejected;
    bool has_failed_alarm; /* of a queue */
};

struct sim_node {
    struct world *world;
    unsigned slot; /* id - 1 */
    bool up;
    uint64_t life; /* grows with each start */
    struct replica *replica;
    struct sim_disk *disk;
    struct sim_kv *kv;
    struct logger log;
    int64_t wall_offset_ms; /* its wall clock against the world's; see sim_clock.c */
    int64_t drift_ppm, strobe_ms;
    uint64_t drift_since, strobe_until;
    uint64_t strobe_period_ns;
    uint64_t mono_at, mono_since; /* its monotonic clock, and when of the world's it showed that */
    int64_t mono_ppm;             /* how much faster it runs since */
    bool paused;
    bool leads;                                /* it said so last */
    uint64_t paused_at, resumed_at, paused_ns; /* the last: of all pauses that are over */
    uint64_t pauses;
    struct sim_event *held_first, *held_last; /* owned: what waits for it while it is paused */
    uint32_t feature_max;                     /* newest level its program knows */
    char version[16];                         /* the release of that level */
    uint64_t clock_odd_until; /* it may have gone back between a plan and its stamp */
    uint64_t wake_at;         /* ns of the wake-up that is armed */
    uint64_t wake_gen;
    struct sim_queue disk_jobs, bulk_jobs;
    uint64_t sync_ns;           /* each sync takes from half of this time to all of it */
    uint64_t disk_stalled_life; /* the last life in which its disk has hung or been very slow */
    struct sim_letter letters[SIM_LETTERS];
    bool fresh;             /* not of the first configuration: starts with join */
    bool wiped;             /* its disk was erased: what it was is forgotten */
    bool gone;              /* stopped for good */
    bool broken;            /* not healed at the end, see liveness.c */
    bool joined;            /* some configuration was seen that has it */
    unsigned address;       /* number of moves */
    uint64_t isolated_term; /* when it was cut off from all others, 0 = it is not */
    uint64_t isolated_life;
    /* what the checkers remember */
    uint64_t grown_term;              /* in which its log got an entry last */
    uint64_t sent_term;               /* the highest any message promised; survives crashes */
    uint64_t acked_index, acked_term; /* newest entry it acknowledged; survives crashes */
    uint64_t last_in_memory;          /* at the crash */
    uint64_t seen_term, seen_commit, seen_applied;
    uint64_t told_durable;          /* in the trace */
    struct raft_config seen_config; /* when seen_config_index != 0 */
    uint64_t seen_config_index, seen_config_at;
    uint64_t seen_flushes, seen_base;
    unsigned installs;   /* finished, in all lives */
    uint64_t installing; /* raft has begun anew after this entry, the state is not there yet */
    uint64_t receiving;  /* number of the transfer that is coming in, 0 = none */
    uint64_t sent_transfer, sent_sequence; /* newest block sent */
    uint64_t events_cursor;
    int64_t events_at_ms; /* of the newest transition that it told, */
    uint64_t events_at;   /* and its index */
    bool seen_leader;
    uint64_t seen_backlog; /* entries that were not committed */
    uint64_t registered_index[SIM_WORKERS_MAX], registered_at[SIM_WORKERS_MAX]; /* by worker */
    uint32_t registered_running[SIM_WORKERS_MAX][2]; /* in the ordinary and the HTTP slots */
    uint64_t leads_term, leads_at;                   /* 0 = it does not lead; of its clock */
    uint64_t heard_at[SIM_WORKERS_MAX];              /* by worker: as leader, of its clock */
    struct sim_duty waits, hands_over, silent[SIM_WORKERS_MAX], exited[SIM_POLLERS];
    struct sim_exit exits[SIM_POLLERS]; /* the last one of each polling worker */
    struct ghost_entry *chain;          /* owned: its log as last looked at, by index */
    size_t chain_cap;
    uint64_t chain_last;
    struct atlas_node atlas;
    struct divergence_watch divergence;
    uint64_t seen_durable, durable_at; /* of its clock: when that last changed, or was all */
    uint64_t durable_paused_ns;
    uint64_t followers_ns, followers_since;   /* see time_followers() */
    uint64_t reopen_index, controllers_at_ns; /* when checker_memory() checks it next */
};

struct ghost_entry {
    uint64_t term;
    uint64_t hash;         /* of this entry and all before it */
    uint64_t config_index; /* of the newest configuration up to here; 0 = not known */
    uint64_t committed_in; /* the ghost's: a term in which it was committed, perhaps a later one */
};

struct checker {
    struct u64map leader_of_term;  /* term -> id */
    struct ghost_entry *committed; /* by index */
    size_t committed_cap;
    uint64_t committed_count;    /* highest index known committed */
    struct u64map votes;         /* node and term -> candidate, from sent replies */
    struct u64map voters;        /* term and candidate -> bits of the nodes that voted for it */
    struct u64map digests;       /* applied index -> digest's low half, never 0 */
    struct u64map entry_content; /* index and term -> hash of type and data */
    struct u64map entry_chain;   /* index and term -> hash of the whole log up to there */
    struct u64map candidates;    /* term -> first candidate; term and id -> its last entry */
    struct u64map contested;     /* terms counted as such */
    struct u64map old_terms;     /* terms whose leader has a program below FEATURE_LEVEL_MIN */
    struct u64map unrepeatable;  /* origins that were forwarded without REPLICA_RETRY_SAFE */
    struct u64map applied_at;    /* such an origin -> the index at which it was applied */
    struct u64map events_hash;   /* index -> hash of the events it made */
    struct u64map started;       /* job and token -> worker and incarnation that runs it */
    struct u64map declarations;  /* index and term of entries that declare a worker lost */
    struct u64map job_state;     /* job -> struct job_ghost */
    uint64_t acked_index;        /* highest index acknowledged to any client */
    struct u64map configs;       /* index and term -> struct raft_config, owned */
    struct schedule_model *schedules;
    struct checker_model *model; /* of jobs */
    /* Bit sets of node ids: of the newest committed configuration, gone from one, and what
     * operators were told or asked for. */
    uint64_t ids_members, ids_removed;
    const struct raft_config *committed_config; /* the newest; NULL = none was seen yet */
    uint64_t ids_told_added, ids_told_removed, ids_asked_to_leave;
};

struct job_ghost {
    uint64_t token;
    uint64_t index; /* of the last event seen */
    uint64_t assigned_index;
    char worker[32];       /* of the newest assignment */
    uint64_t cancel_index; /* of an acknowledged cancel, 0 = none */
    uint64_t result_token; /* whose result was acknowledged to its worker, 0 = none */
    int result_outcome, result_reason;
    int state;
    uint64_t assigned_at; /* when it was first told */
};

/* The greatest that anybody was ever given. */
struct sim_numbers {
    uint64_t job, token;
};

/* Entries of changes that somebody asked for, and was told of: the newest. */
struct sim_asked {
    uint64_t index[64];
    size_t count; /* ever */
};

struct world {
    struct sim_options o;
    struct sim_result *result;
    struct rng rng;
    uint64_t now_ns;
    struct timer_heap heap;
    uint64_t next_seq;
    unsigned same_instant; /* events since time last moved */
    unsigned first_count;  /* members of the first configuration: slots 0 .. first_count - 1 */
    unsigned nodes_count;  /* slots in use */
    struct sim_node nodes[SIM_SLOTS_MAX];
    struct sim_link links[SIM_SLOTS_MAX][SIM_SLOTS_MAX]; /* from, to */
    unsigned workers_count;
    struct sim_worker workers[SIM_WORKERS_MAX];
    bool elastic; /* there is an additional, ephemeral worker */
    struct sim_poller pollers[SIM_POLLERS];
    struct sim_channel channels[SIM_CHANNELS];
    unsigned clients_count;
    struct sim_client clients[SIM_CLIENTS_MAX];
    struct sim_op ops[SIM_OPS_MAX];
    unsigned ops_count;
    struct arena ops_arena; /* their specifications */
    unsigned keys_before;   /* numbers of keys that earlier operations had */
    unsigned ops_pending;
    unsigned changes_pending; /* of them those of the operator */
    uint64_t operator_gap_ns; /* 0 = there is none */
    bool wipes_early;         /* its first deed; late_node is cut off until then */
    unsigned late_node;
    struct sim_call *calls_first, *calls_last;
    /* faults */
    uint64_t healed_seq; /* the first job that was created in the liveness phase */
    bool healing;        /* the liveness phase: no new faults */
    bool calm;           /* a scenario is played: no faults but its own */
    bool busy;           /* and clients ask as often as ever, not a tenth of it */
    bool idle;           /* and clients ask for nothing */
    bool faithful;       /* and workers change their node exactly as the real ones do */
    unsigned topology;   /* 1 + its place in the table; 0 = none */
    /* Bit sets of node ids: voters that were ever asked to go, nodes that were to be voters. */
    uint64_t ids_may_leave, ids_may_come;
    uint32_t loss_permille, dup_permille, slow_permille;
    unsigned damage_one_in, cut_one_in; /* frames; 0 = none */
    uint64_t delay_max_ns, disk_max_ns;
    uint64_t fault_interval_ns;
    uint64_t disk_menu, disk_interval_ns; /* see faults_disk.c */
    uint64_t bulk_delay_max_ns, bulk_disk_max_ns;
    unsigned bulk_queue_max; /* messages */
    /* drawn settings of the nodes */
    struct replica_options node_options;
    uint64_t lease_ns, beat_ns, commit_timeout_ns;
    uint64_t client_gap_ns;
    uint64_t slow_ns;       /* at most, of a message that is slow */
    uint64_t hang_until_ns; /* until then, some attempts do not finish */
    uint32_t outage_code;   /* if not 0, attempts fail with this exit code */
    uint32_t long_permille; /* of attempts that may outlive a lease */
    uint64_t lost_after_ns; /* a silence borne, of jobs that do not say it */
    bool old_workers;       /* programs of the release before are among them */
    unsigned journals_lost; /* workers that do not know any more what they began */
    unsigned stream_max;    /* messages that a stream to a worker takes; 0 = any number */
    bool orderly;           /* workers mostly stop in good order */
    bool unlike;            /* not every worker can start every job */
    /* Answers to heartbeats and TimeoutNow are often late, nodes start again at once, and reads go
     * by leases: what was true when a message was sent is not when it comes. */
    bool late_answers;
    bool late;               /* what is being sent is such a message */
    bool late_forwards;      /* forwarded proposals and their results can take several terms */
    bool sends_forward;      /* the message that is being sent contains one of them */
    bool in_order;           /* links keep their order, as TCP does; else messages overtake */
    int key_digits;          /* of idempotency keys */
    uint32_t burst_permille; /* clients that submit many at once */
    uint64_t menu;           /* which faults are likely, see faults.c */
    uint64_t crash_one_in;   /* events: the node of one is killed right after it; 0 = none */
    uint64_t tail_until;     /* a long tail is being overtaken: no other partition until then */
    bool rolling;            /* the first members begin with an older program */
    uint32_t first_level;    /* with rolling: the feature level of that program */
    uint64_t upgrade_at;     /* unless 0, the nodes below FEATURE_LEVEL_MIN are then replaced */
    bool has_replaced_all;   /* no node starts with such a program any more */
    uint32_t mono_ppm_max;   /* no two monotonic clocks differ by more than twice that */
    int64_t wall_base_ms;    /* of the wall clocks that are right, when the world begins */
    unsigned schedules;      /* names in use; 0 = there are none */
    unsigned schedule_keys;
    uint32_t schedule_permille; /* of what clients do */
    uint32_t features;          /* bits of enum sim_feature */
    bool all_features;
    bool cron_hosts;   /* a worker starts crontab entries itself (sim_cron.h) */
    bool plants_nodes; /* the scenario adds node records to the states of some nodes */
    bool records_history;
    bool no_history;       /* the scenario makes calls that a history does not record */
    bool keys_are_dropped; /* so early that only the model can judge a repeated request */
    uint64_t batch_keys;   /* keyed items of batches so far */
    struct sim_receiver receivers[SIM_NOTIFIERS];
    uint64_t notifier_changes, join_tokens; /* counters for unique addresses and secrets */
    struct checker checker;
    struct sim_progress progress;
    struct conformance *conformance; /* owned */
    struct sim_asked asked;
    struct sim_numbers numbers, numbers_before; /* before: the newest restore */
    bool restored;                              /* from a backup: see checker_numbers.c */
    uint64_t restored_index;
    int64_t restore_resumed_ms; /* when an operator first asked to resume since then, or 0 */
    bool failed;
    bool no_memory;
    struct arena arena;
};

/* No new faults: a scenario is played, or the end has come. */
static inline bool sim_faultless(const struct world *w) {
    return w->healing || w->calm;
}

static inline bool sim_has(const struct world *w, enum sim_feature feature) {
    return w->features >> feature & 1;
}

static inline void sim_count(struct world *w, enum sim_stat stat) {
    w->result->stats[stat]++;
}

/* world.c */
void sim_fail(struct world *w, const char *fmt, ...) _printf_(2, 3);
void sim_trace(struct world *w, const char *fmt, ...) _printf_(2, 3);
/* The event, for what is not said by the arguments; NULL when memory is out. */
struct sim_event *sim_push(struct world *w, uint64_t delay_ns, enum sim_event_type type, unsigned a,
                           unsigned b, uint64_t generation, struct bytes *payload);

/* Do what the event says, and free it. */
void sim_dispatch(struct world *w, struct sim_event *e);

bool sim_world_may_step(const struct world *w);
void sim_world_step(struct world *w);

/* sim_notices.c */
void sim_notices_done(struct world *w);
void sim_notices_env(struct sim_node *n, struct env *env);
/* sim_secrets.c */
void sim_secrets_env(struct sim_node *n, struct env *env);
/* Checks the values of the secrets in an assignment that a worker has received. */
void sim_secrets_received(struct world *w, const Chronos__V1__Assignment *a);
void sim_notices_sent(struct sim_node *n, unsigned letter);
/* Nothing waits, as @n has it. */
bool sim_notices_are_held(const struct sim_node *n); /* for a group of one cause */
bool sim_notices_settled(const struct sim_node *n);
void sim_notices_final(struct world *w, struct sim_node *n);

/* liveness.c */
/* All faults end, every node is up. */
void liveness_end_faults(struct world *w);
/* The same for good, perhaps but for a minority. */
void liveness_heal(struct world *w);
/* False: a change that was under way has cost the quorum, and there is no end to be judged. */
bool liveness_check(struct world *w);
/* Those of @core, a bit for each id, whose votes can be relied on. */
uint64_t liveness_sure_voters(const struct world *w, uint64_t core);
/* A leader whose majority needs a follower that must be sent the state first takes its time. */
bool liveness_sends_snapshot(const struct world *w, const struct raft *r);
/* A member with the disk it came with, and healed: what the end is judged by. */
bool sim_world_counts(const struct world *w, const struct sim_node *n);

/* faults.c */
void faults_draw(struct world *w, bool swarm);
/* As much as anything else. */
void faults_prefer_clocks(struct world *w);
/* Not at all. */
void faults_spare_clocks(struct world *w);
void faults_next(struct world *w);
void faults_crash_leader(struct world *w);

/* faults_network.c */
void faults_heal_network(struct world *w);
void faults_isolate(struct world *w, unsigned a);
void faults_partition(struct world *w);
void faults_cut_leader(struct world *w);
void faults_partial_links(struct world *w);
void faults_break_link(struct world *w);
void faults_flap_link(struct world *w);
void faults_slow_link(struct world *w);
/* The node that leads, by its own belief; NULL when none does. Of several the one drawn. */
struct sim_node *faults_leader(struct world *w);

void faults_crash(struct world *w, struct sim_node *n, bool power_cut);
/* Before the clocks are drawn. */
void faults_late_draw(struct world *w);

/* faults_time.c */
/* All nodes are off, until somebody starts them; and it lasts so long. */
void faults_outage_begins(struct world *w);
void faults_outage_lasts(struct world *w, int64_t ms);
int64_t faults_draw_outage_ms(struct world *w);
/* By how much a clock is off for a moment. */
int64_t faults_draw_leap_ms(struct world *w);

/* faults_process.c */
void faults_process_draw(struct world *w);
/* After each event. */
void faults_after(struct world *w, const struct sim_event *e);
void faults_pause(struct world *w);
/* True when the event has to wait, because its node is paused. */
bool faults_hold(struct world *w, struct sim_event *e);
void faults_long_tail(struct world *w);
void faults_resume(struct sim_node *n);
void faults_on_resume(struct world *w, const struct sim_event *e);
/* It was killed in a pause, perhaps. */
void faults_pause_killed(struct sim_node *n);
/* How long it was paused in all its lives. */
uint64_t faults_paused_ns(const struct sim_node *n);
bool faults_leads_beside(const struct world *w, const struct sim_node *n);
/* The newest level that the program knows which starts now. */
uint32_t faults_feature_max(struct sim_node *n);
/* Kills the nodes whose program is below FEATURE_LEVEL_MIN, and starts the newest one for each. */
void faults_upgrade_all(struct world *w);
/* Upgrades @n and returns true if it runs an older program, and the cluster was formed without it.
 */
bool faults_upgrade_late_founder(struct sim_node *n);

/* faults_disk.c */
void faults_disk_start(struct world *w);
void faults_disk_next(struct world *w);
void faults_disk_room(struct sim_node *n);
/* All disks are as fast and as large as they should be. */
void faults_disk_heal(struct world *w);

/* sim_node.c */
bool sim_node_start(struct sim_node *n);
void sim_node_crash(struct sim_node *n, bool power_cut);
void sim_node_turn(struct sim_node *n);
/* A slot with an empty disk. False: memory. */
bool sim_node_make(struct world *w, unsigned slot);
void sim_node_deliver(struct sim_node *n, unsigned from, struct bytes *payload);
void sim_node_free(struct sim_node *n);

/* sim_jobs.c */
void sim_jobs_env(struct sim_node *n, struct env *env);
void sim_jobs_run(struct sim_node *n, struct sim_queue *q);
void sim_jobs_done(struct sim_node *n, struct sim_queue *q);
/* The disk is fast again, also for the job that has begun. */
void sim_jobs_hurry(struct sim_node *n, struct sim_queue *q);
/* Nothing of the queue ends before @until, what has begun included. */
void sim_jobs_hang(struct sim_node *n, struct sim_queue *q, uint64_t until);
/* Jobs in flight end against a dead disk, so that their memory comes back. */
void sim_jobs_abandon(struct sim_queue *q);

/* sim_net.c */
void sim_net_env(struct sim_node *n, struct env *env);
/* Connects of and to a node that has just started. */
void sim_net_started(struct sim_node *n);
/* All its connections break: it died, or (@to >= 0) the one to @to alone. */
void sim_net_died(struct sim_node *n);
void sim_net_break(struct sim_node *n, unsigned to);
/* Breaks the connections on which a slow link still has seconds of work. The arrival of a large
 * message is fixed when it is sent, so the fault would outlast its healing. */
void sim_net_drop_backlogs(struct world *w);
/* The receiver has ended the connection of @from to @to. */
void sim_net_closed_by_receiver(struct world *w, unsigned from, unsigned to);
/* Nothing gets through at present, for whatever reason. */
bool sim_net_closed(const struct sim_link *l);
/* The direction goes down and up again every @half_ns, until @until_ns. */
void sim_net_flap(struct world *w, unsigned a, unsigned b, uint64_t half_ns, uint64_t until_ns);
/* The same with all links of @a at once, for ever. */
void sim_net_flap_node(struct world *w, unsigned a, uint64_t half_ns);
void sim_net_flap_end(struct sim_link *l);
void sim_net_on_flap(struct world *w, const struct sim_event *e);
void sim_net_break_bulk(struct world *w, unsigned from, unsigned to);
void sim_net_address(const struct sim_node *n, char ret[SIM_ADDRESS_BYTES]);
void sim_net_on_connect(struct world *w, const struct sim_event *e);
void sim_net_on_down(struct world *w, const struct sim_event *e);
void sim_net_on_deliver(struct world *w, struct sim_event *e);
void sim_net_on_bulk(struct world *w, struct sim_event *e);

/* sim_frame.c */
void sim_frame_draw(struct world *w, bool swarm);
/* What is sent of @payload (borrowed): a reference of it, or with *ret_damage a damaged frame. */
struct bytes *sim_frame_send(struct world *w, struct bytes *payload, enum sim_damage *ret_damage);
/* It arrived: the production codec must not take it for a message. */
void sim_frame_damaged(struct world *w, const struct sim_event *e);

/* checker.c */
void checker_init(struct checker *c);
void checker_done(struct checker *c);
void checker_node(struct world *w, struct sim_node *n);
void checker_restarted(struct world *w, struct sim_node *n);
bool checker_installing(const struct sim_node *n);
void checker_crashed(struct world *w, struct sim_node *n);
/* Remember @value under @key, or compare with what was remembered. False on difference. */
bool checker_remember(struct world *w, struct u64map *m, uint64_t key, uint64_t value);
uint64_t checker_entry_key(uint64_t index, uint64_t term);
uint64_t checker_content_hash(uint32_t type, struct slice data);

/* checker_members.c */
bool checker_quorum(const struct raft_config *c, uint64_t bits); /* bit of a node: 1 << id */
bool checker_quorum_of(const struct sim_node *n, uint64_t bits);
void checker_config_entry(struct world *w, struct sim_node *n, const struct raft_entry *e);
void checker_config_committed(struct world *w, struct sim_node *n, uint64_t index);
void checker_members(struct world *w, struct sim_node *n);
void checker_hello(struct world *w, struct sim_node *n, const struct sim_node *other,
                   const struct replica_hello *h, int rc, bool final);
void checker_stopped(struct world *w, struct sim_node *n, const char *why);
const struct raft_config *checker_config(const struct world *w);
void checker_members_final(struct world *w);

/* sim_operator.c */
/* A node that was never there before, with an empty disk. NULL: no room, or it did not start. */
struct sim_node *sim_operator_new_node(struct world *w);
/* Ask @n to change the membership; a node to be added is the one of that id. */
void sim_operator_ask(struct world *w, const struct sim_node *n, enum replica_change_kind kind,
                      uint64_t id, uint64_t within_ns);
void sim_operator_start(struct world *w);
void sim_operator_act(struct world *w);
/* Too few disks are left for some configuration a node goes by: nothing can be promised. */
bool sim_operator_quorum_lost(const struct world *w);
/* Draws a member, and asks for its removal if its disk is lost. */
void sim_operator_remove_lost(struct world *w);

/* checker_wire.c */
/* True when an AppendEntries is inside. */
bool checker_sent(struct world *w, struct sim_node *n, struct slice payload);

/* checker_jobs.c */
void checker_jobs(struct world *w, struct sim_node *n);
void checker_started(struct world *w, const struct sim_worker *wk, uint64_t seq, uint32_t attempt,
                     uint64_t token);
unsigned checker_worker_slot(const char *id);
/* A worker is told to end an attempt that it does not have: it had it once. */
void checker_known(struct world *w, const struct sim_worker *wk, uint64_t seq, uint64_t token);
/* The node says that a worker's lease is over. */
void checker_worker_lost(struct world *w, struct sim_node *n, const char *fields);
void checker_result_acked(struct world *w, const struct sim_attempt *a);
void checker_cancelled(struct world *w, uint64_t seq, uint64_t index);
void checker_final(struct world *w);

/* checker_silence.c */
/* @e: the job fails, for its worker is lost. */
void checker_given_up(struct world *w, const struct job_ghost *g, const struct replica_event *e);
/* The @command of an entry that some node has in its log; @key: checker_entry_key(). */
void checker_note_declaration(struct world *w, uint64_t key, struct slice command);

/* checker_duties.c */
void checker_duties(struct world *w, struct sim_node *n);
/* A sign of life of the worker has come to @n; what a node forwards may have some. */
void checker_heard(struct sim_node *n, unsigned worker);
void checker_heard_from(struct world *w, struct sim_node *n, struct slice payload);
void checker_duties_final(struct world *w);

/* checker_places.c */
/* Job @seq waits for what may never come; and all that wait do. */
bool checker_in_vain(const struct world *w, const struct fsm *f, uint64_t seq);
bool checker_all_in_vain(const struct world *w, const struct fsm *f);
/* A job that no worker may have waits for its time to run out. */
bool checker_any_times_out(const struct fsm *f);

/* sim_clock.c */
/* Its monotonic clock; and how long of the world's time until it shows @at. */
struct mono sim_clock_mono(const struct sim_node *n);
uint64_t sim_clock_until(const struct sim_node *n, struct mono at);
/* The clock of a worker's host: one rate for the whole world, as far from the others' as a node's
 * may be. The same for it: its time, and how long until it shows @at. */
void sim_clock_worker_boot(struct sim_worker *wk);
struct mono sim_clock_worker(const struct sim_worker *wk);
uint64_t sim_clock_worker_until(const struct sim_worker *wk, struct mono at);
/* What @ns of a node's time may take longer, at most, of the world's. */
uint64_t sim_clock_slack(const struct world *w, uint64_t ns);
void sim_clock_boot(struct sim_node *n);
void sim_clock_draw(struct world *w);
struct wall sim_clock_wall(const struct sim_node *n);
void sim_clock_fault(struct sim_node *n);
void sim_clock_leap(struct world *w);
/* Its wall clock is set to be off by that; @told: the host has it noticed at once. */
void sim_clock_set(struct sim_node *n, int64_t off_ms, bool told);
void sim_clock_heal(struct sim_node *n);
void sim_clock_env(struct env *env);

/* checker_audit.c */
/* A change that somebody asked for by name is answered. */
void checker_audit_done(struct world *w, const struct replica_proposed *res);
void checker_audit_final(struct world *w, struct sim_node *n);

/* checker_schedules.c */
/* @all: its whole history, not only what is new. */
void checker_schedules(struct world *w, struct sim_node *n, bool all);
/* Everything due has its outcome, as far as can be told. */
bool checker_schedules_settled(struct world *w, uint64_t applied);
/* For the trace. */
void checker_schedules_tell(struct world *w);
void checker_schedules_end(struct world *w);
/* Nodes and clocks are right since @since_ms (of a clock that is): each schedule that had a tick
 * since then has decided it within @within_ms. */
void checker_schedules_go_on(struct world *w, int64_t since_ms, int64_t within_ms);
void checker_schedules_final(struct world *w, struct sim_node *n);

/* Returns true if tokens make the queue "mail" that of a team, whose notices can pass others. */
static inline bool sim_has_teams(const struct world *w) {
    return w->o.seed % 4 == 1;
}
