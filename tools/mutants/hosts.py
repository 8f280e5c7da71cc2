"""Bugs in the handling of interruptions, goodbyes, places and retired schedules (ADR-0088)."""

UPDATE = "src/core/fsm/jobs/apply_update_job_status.c"
SESSION = "src/core/controllers/workers/worker_session.c"
HEALTH = "src/core/fsm/schedules/schedule_health.c"
MAIL = "src/core/controllers/notify/mail_server.c"
# The model disagrees about a transition or about a job's record.
JOB = "transition|counts [0-9]+ jobs|counts of attempts|counts for only|goes from"


def workload(says: str, test: str) -> dict[str, object]:
    return {"says": says, "sim": ["--scenario", "workload"], "else": [test]}


MUTANTS = [
    ("hosts-interruptions-have-no-limit", UPDATE,
     "(uint32_t) FSM_INTERRUPTIONS_MAX)", "UINT32_MAX)",
     workload(JOB + "|test_interruption_limit", "test_fsm_hosts")),
    ("hosts-interruptions-ignore-max-attempts", UPDATE,
     "MAX(rec->max_attempts, (uint32_t) FSM_INTERRUPTIONS_MAX)", "FSM_INTERRUPTIONS_MAX",
     workload(JOB + "|test_interruption_limit", "test_fsm_hosts")),
    ("hosts-interrupted-job-is-reported-as-lost", UPDATE,
     " ||\n             rec->max_attempts == 1)) {", ")) {",
     workload(JOB + "|test_interruption_limit", "test_fsm_hosts")),
    ("hosts-unstarted-attempt-is-an-interruption", UPDATE,
     "FSM_HOSTS_LEVEL && s->started &&", "FSM_HOSTS_LEVEL &&",
     workload(JOB + "|test_interruption_limit", "test_fsm_hosts")),
    ("hosts-repeated-interruption-is-stale", UPDATE,
     "               (is_interruption(f, s) && rec->failure_reason == s->reason) ||\n", "",
     # A worker repeats a report only if its stream ends before the acknowledgement.
     {"says": "test_interruption_limit", "by": ["test_fsm_hosts"]}),
    ("hosts-interruption-counts-at-level-4", UPDATE,
     "f->feature_level >= FSM_HOSTS_LEVEL && s->started", "s->started",
     # Below level 5, the simulated nodes remove the reason before they propose the report.
     {"says": "test_interruption_at_level_4", "by": ["test_fsm_hosts"]}),
    ("hosts-goodbye-is-an-ordinary-loss", "src/core/fsm/workers/apply_lose_worker.c",
     "w->stopped = s->stopped && f->feature_level >= FSM_HOSTS_LEVEL;", "w->stopped = false;",
     workload("worker .* is not as it must be|test_stopped_worker", "test_fsm_hosts")),
    ("hosts-goodbye-outlives-a-registration", "src/core/fsm/workers/apply_register_worker.c",
     "w->lost = w->stopped = false;", "w->lost = false;",
     workload("worker .* is not as it must be|test_stopped_worker", "test_fsm_hosts")),
    ("hosts-goodbye-raises-an-alarm", "src/lib/diagnosis/alarm.c",
     "w->stopped && now_ms - w->silent_since_ms < REBOOT_MS;", "w->stopped && now_ms < REBOOT_MS;",
     # The simulator does not check the delay of an alarm.
     {"says": "test_goodbye", "by": ["test_node_hosts"]}),
    ("hosts-copy-takes-over-a-live-worker", "src/core/controllers/workers/session_hello.c",
     "return is_elsewhere && w->directory == s->directory;", "return false;",
     workload("in another place takes over|test_place", "test_node_hosts")),
    ("hosts-retired-schedule-is-failing", HEALTH,
     "(facts.failed || s->stalled) && !rec->retired;", "facts.failed || s->stalled;",
     workload("broken|test_retire_and_revive", "test_fsm_hosts")),
    ("hosts-retired-schedule-is-unhealthy", HEALTH,
     "rec->retired ? 0 : (uint8_t)", "(uint8_t)",
     workload("does not count as healthy|test_retire_and_revive", "test_fsm_hosts")),
    ("hosts-revived-schedule-stays-retired", "src/core/fsm/schedules/apply_put_schedule.c",
     "rec->retired = s->retired &&", "rec->retired |= s->retired &&",
     workload("broken|ticks without a success|test_retire_and_revive", "test_fsm_hosts")),
    ("hosts-mail-alarm-ignores-new-notifiers", MAIL,
     "BODY_SET_NOTIFIER)", "BODY_SETTLE_NOTICES)",
     # The simulator has no email notifiers.
     {"says": "test_mail_server", "by": ["test_node_hosts"]}),
]
