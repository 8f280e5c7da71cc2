"""The scenarios that test_eager.py runs on a node and inside the eager() of each SDK.

A scenario is a list of steps, which driver.py and driver.mjs interpret. Each job runs the same task, whose input has
one action for each attempt; the last one repeats. An action is a word, or a list of steps that the handler performs,
optionally followed by a word. A job is referred to by its name in the scenario, and the running job by "self".
"""

HOUR_MS = 3_600_000
BOTH = ("python", "typescript")
SCENARIOS = []


def scenario(title, *steps, states, declined_by=(), error=None, ordered=False, waits=True):
    """Adds a scenario.

    `states` has the state in which the node leaves each job. The fakes in `declined_by` must raise an error that names
    eager() and matches the pattern `error`. If `ordered` is true, the order of all attempts is compared. Unless `waits`
    is false, all jobs are awaited.
    """
    SCENARIOS.append(
        {
            "title": title,
            "steps": steps,
            "states": states,
            "declined_by": declined_by,
            "error": error,
            "ordered": ordered,
            "waits": waits,
        }
    )


def job(label, /, *actions, **options):
    return {"op": "submit", "label": label, "actions": actions or ["ok"], **options}


def many(*jobs, **options):
    return {"op": "many", "jobs": jobs, **options}


def batch(label, members, callback=None, **options):
    return {"op": "batch", "label": label, "jobs": members, "callback": callback, **options}


def on(op, label):
    return {"op": op, "label": label}


# Attempts and retries.
scenario("a result", job("a", "context", labels={"team": "x"}), on("result", "a"), states="a=completed")
scenario("a failure without a policy", job("a", "throw"), on("result", "a"), states="a=failed")
scenario("a retry that succeeds", job("a", "throw", "context", retry=2), states="a=completed")
scenario("the last attempt", job("a", "throw", "context", retry=1), states="a=completed")
scenario("all retries fail", job("a", "throw", retry=2), states="a=failed")
scenario("a policy with jitter", job("a", "throw", "context", retry=1, jitter=1), states="a=completed")
scenario("Final", job("a", "final", retry=2), states="a=failed")
scenario("an error outside retry_on", job("a", "throw", "other", retry=5), states="a=failed")
scenario("RetryAfter", job("a", "later", "context", retry=1), job("b", "later"), states="a=completed b=failed")
scenario("a snooze uses no retry", job("a", "snooze", "snooze", "context"), states="a=completed")
scenario("a result that is too large", job("a", "huge", retry=1), states="a=failed")
scenario("progress", job("a", "progress"), states="a=completed")
scenario("an invalid option", job("a", retry=2000), states="")
scenario("a handler awaits a job", job("a", [job("b"), on("result", "b")]), states="a=completed b=completed")

# Dependencies.
for rule, after_success, after_failure in (
    ("all_success", "completed", "cancelled"),
    ("all_done", "completed", "completed"),
    ("any_failed", "cancelled", "completed"),
):
    scenario(
        f"{rule} after a success",
        job("a"),
        job("b", "context", after=["a"], when=rule),
        states=f"a=completed b={after_success}",
    )
    scenario(
        f"{rule} after a failure",
        many(job("a", "throw"), job("b", "context", after=["#0"], when=rule)),
        states=f"a=failed b={after_failure}",
    )
    scenario(
        f"{rule} after a job that has already failed",
        job("a", "throw"),
        on("wait", "a"),
        job("b", "context", after=["a"], when=rule),
        states=f"a=failed b={after_failure}",
    )
    scenario(
        f"{rule} after a cancellation",
        many(job("a", "throw"), job("b", after=["#0"]), job("c", "context", after=["#1"], when=rule)),
        states=f"a=failed b=cancelled c={after_failure}",
    )
scenario(
    "the keys of inputs",
    many(
        job("a", name="one"),
        job("b", name="two"),
        job("c", name="two"),
        job("d"),
        job("e", "context", after=["#0", "#1", "#2", "#3"]),
    ),
    states="a=completed b=completed c=completed d=completed e=completed",
)
scenario(
    "a name that a failed upstream job shares",
    many(job("a", name="one"), job("b", "throw", name="one"), job("c", "context", after=["#0", "#1"], when="all_done")),
    states="a=completed b=failed c=completed",
)
scenario(
    "a repeated dependency",
    job("a", name="one"),
    job("b", "context", after=["a", "a"]),
    states="a=completed b=completed",
)
scenario("a later position", many(job("a", after=["#1"]), job("b")), states="b=completed")
scenario("the position of a rejected job", many(job("a", retry=2000), job("b", after=["#0"])), states="")
scenario("an unknown upstream job", job("a", after=["j5zzzzz"]), states="")
scenario(
    "a job after the running job",
    job("a", [job("b", "context", after=["self"])]),
    states="a=completed b=completed",
    ordered=True,
)
scenario(
    "a chain after the running job",
    job("a", [job("b", after=["self"]), job("c", after=["b"]), "throw"]),
    states="a=failed b=cancelled c=cancelled",
)
scenario(
    "any_failed does not wait for the other jobs",
    job("a", [job("b", "throw"), job("c", after=["self", "b"], when="any_failed"), on("result", "c")]),
    states="a=completed b=failed c=completed",
)
scenario(
    "all_success does not wait for the other jobs",
    job("a", [job("b", "throw"), job("c", after=["self", "b"]), on("result", "c")]),
    states="a=completed b=failed c=cancelled",
)
scenario(
    "inputs above 1 MiB",
    many(*(job(f"m{i}", "large") for i in range(18)), job("a", after=[f"#{i}" for i in range(18)])),
    states=" ".join([*(f"m{i}=completed" for i in range(18)), "a=failed"]),
    declined_by=BOTH,
    error="exceed the limit of 1 MiB",
)

# Idempotency keys.
scenario("a repeated key", job("a", key="k"), job("a", key="k"), states="a=completed")
scenario("a key with another request", job("a", key="k"), job("b", "context", key="k"), states="a=completed")
scenario(
    "the key of a failed job",
    job("a", "throw", key="k"),
    on("wait", "a"),
    job("a", "throw", key="k"),
    states="a=failed",
)
scenario(
    "the key of a bulk submit",
    many(job("a"), job("b"), key="k"),
    many(job("a"), job("b"), key="k"),
    many(job("a"), job("c"), key="k"),
    states="a=completed b=completed",
)
scenario(
    "a key in a retried handler",
    job("a", [job("b", key="k"), "throw"], [job("b", key="k")], retry=1),
    states="a=completed b=completed",
)

# Unique keys. A handler's own job is the holder, because it is certain to be unfinished.
scenario(
    "a free unique key", job("a", unique="u"), on("wait", "a"), job("b", unique="u"), states="a=completed b=completed"
)
scenario("a held unique key", job("a", [job("a", unique="u")], unique="u"), states="a=completed")
scenario(
    "a unique key in another queue", job("a", [job("a", unique="u", queue="other")], unique="u"), states="a=completed"
)
scenario("refuse", job("a", [job("b", unique="u", conflict="refuse")], unique="u"), states="a=completed")
scenario(
    "an idempotency key that met a holder",
    job("a", [job("b", unique="u", key="k")], unique="u"),
    on("wait", "a"),
    job("b", unique="u", key="k"),
    states="a=completed b=completed",
)
scenario(
    "replace waits for a running holder",
    job("a", [job("b", unique="u", conflict="replace"), "throw"], "ok", unique="u", retry=1),
    states="a=completed b=completed",
    ordered=True,
)
scenario(
    "replace cancels a waiting job",
    job("a", [job("b", unique="u", conflict="replace"), job("c", unique="u", conflict="replace")], unique="u"),
    on("wait", "a"),
    on("result", "b"),
    states="a=completed b=cancelled c=completed",
    ordered=True,
)
scenario(
    "wait keeps the order",
    job(
        "a",
        [job("b", "throw", "ok", unique="u", conflict="wait", retry=1), job("c", unique="u", conflict="wait")],
        unique="u",
        conflict="wait",
    ),
    states="a=completed b=completed c=completed",
    ordered=True,
)
scenario(
    "existing returns one of several holders",
    job("a", [job("b", unique="u", conflict="wait"), job("c", unique="u")], unique="u", conflict="wait"),
    states="a=completed b=completed c=completed",
)
scenario(
    "wait cannot be mixed with replace",
    job(
        "a",
        [job("b", unique="u", conflict="wait"), job("c", unique="u", conflict="replace")],
        unique="u",
        conflict="wait",
    ),
    states="a=completed b=completed",
)
scenario(
    "replace cannot be mixed with wait",
    job("a", [job("b", unique="u", conflict="wait")], unique="u", conflict="replace"),
    states="a=completed",
)
for rule in ("wait", "replace"):
    scenario(
        f"{rule} needs the holder's queue",
        job("a", [job("b", unique="u", conflict=rule, queue="other")], unique="u", conflict=rule),
        states="a=completed",
    )
scenario(
    "one unique key twice in a bulk submit",
    many(job("a", unique="u"), job("b", unique="u")),
    states="a=completed b=completed",
    declined_by=BOTH,
    error="would still hold",
)

# Batches.
scenario(
    "a batch",
    batch("x", [job("a", "context"), job("b", "context")], job("c", "results"), name="rows"),
    on("results", "x"),
    states="x=completed a=completed b=completed c=completed",
)
scenario(
    "the inputs of a callback",
    batch("x", [job("a")], job("c", "context"), name="rows"),
    states="x=completed a=completed c=completed",
)
scenario("an empty batch", batch("x", [], job("c", "results")), states="x=completed c=completed")
scenario(
    "a failed member",
    batch("x", [job("a"), job("b", "throw")], job("c")),
    on("results", "x"),
    on("members", "x"),
    states="x=failed a=completed b=failed c=cancelled",
)
scenario(
    "a callback for failures",
    batch("x", [job("a"), job("b", "throw")], job("c", "context", when="any_failed")),
    states="x=failed a=completed b=failed c=completed",
)
scenario(
    "a repeated batch", *[batch("x", [job("a")], job("c"), key="k")] * 2, states="x=completed a=completed c=completed"
)
for title, members, callback, state in (
    ("the same batch", [job("b")], job("c"), "completed"),
    ("other members", [job("d")], job("c"), "failed"),
    ("another callback", [job("b")], job("d"), "failed"),
):
    scenario(
        f"a retried planner with {title}",
        job("a", [batch("x", [job("b")], job("c")), "throw"], [batch("x", members, callback)], retry=1),
        states=f"a={state} x=completed b=completed c=completed",
    )

# The handles of jobs.
scenario(
    "cancelling a finished job",
    job("a"),
    on("wait", "a"),
    on("cancel", "a"),
    states="a=completed",
    declined_by=["typescript"],
    error="cancel is not possible",
)
scenario(
    "cancelling a cancelled job",
    many(job("a", "throw"), job("b", after=["#0"])),
    on("wait", "b"),
    on("cancel", "b"),
    states="a=failed b=cancelled",
    declined_by=["typescript"],
    error="cancel is not possible",
)
scenario(
    "cancelling a waiting job",
    job("a", [job("b", after=["self"]), on("cancel", "b")]),
    states="a=completed b=cancelled",
    declined_by=["typescript"],
    error="cancel is not possible",
)
scenario(
    "cancelling a running job",
    job("a", [on("cancel", "self"), "sleep"]),
    states="a=cancelled",
    declined_by=BOTH,
    error="cannot cancel job|cancel is not possible",
)
scenario(
    "a list of jobs",
    job("a", labels={"list": "1"}),
    job("b"),
    on("list", "1"),
    states="a=completed b=completed",
    declined_by=["typescript"],
    error="GET /v1/jobs.* is not possible",
)
scenario(
    "reopening a batch",
    batch("x", [job("a", "throw")]),
    on("wait", "x"),
    on("reopen", "x"),
    states="x=failed a=failed",
    declined_by=BOTH,
    error="RetryJobs (needs a cluster|is not possible)",
)
scenario(
    "a task of another program",
    job("a", remote=True),
    on("briefly", "a"),
    states="a=pending",
    declined_by=BOTH,
    error="runs only the",
    waits=False,
)

# Time, which does not pass inside eager().
scenario(
    "an awaited delay",
    job("a", delay_ms=1, unique="u"),
    on("wait", "a"),
    job("b", unique="u"),
    states="a=completed b=completed",
)
scenario(
    "a delayed holder",
    job("a", delay_ms=HOUR_MS, unique="u"),
    job("a", unique="u"),
    states="a=pending",
    declined_by=BOTH,
    error="would still hold",
    waits=False,
)
scenario(
    "a debounce",
    *(job(label, delay_ms=HOUR_MS, unique="u", conflict="replace") for label in "ab"),
    states="a=cancelled b=pending",
    declined_by=BOTH,
    error="would still hold",
    waits=False,
)
scenario(
    "cancelling a delayed job",
    job("a", delay_ms=HOUR_MS),
    on("cancel", "a"),
    states="a=cancelled",
    declined_by=BOTH,
    error="ran before its delay|cancel is not possible",
)
scenario(
    "run_now",
    job("a", delay_ms=HOUR_MS),
    on("run_now", "a"),
    states="a=completed",
    declined_by=BOTH,
    error="RunJobsNow needs a cluster|run-now is not possible",
)
scenario(
    "a time limit",
    job("a", "sleep", timeout_ms=20),
    states="a=failed",
    declined_by=BOTH,
    error="not stopped at its time limit",
)
scenario("a retry within the total timeout", job("a", "throw", "ok", retry=1, total_ms=HOUR_MS), states="a=completed")
scenario(
    "a retry after the total timeout",
    job("a", "throw", "ok", retry=1, retry_delay_ms=2 * HOUR_MS, total_ms=HOUR_MS),
    states="a=failed",
    declined_by=BOTH,
    error="exceed its total timeout",
)
scenario(
    "a timeout that retry_on excludes",
    job("a", "sleep", timeout_ms=20, retry=2),
    states="a=failed",
    declined_by=BOTH,
    error="not stopped at its time limit",
)
