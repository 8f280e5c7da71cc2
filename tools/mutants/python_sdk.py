"""Bugs of the Python SDK in retries, final failures, results, reports and fencing."""
from mutants import system_test

CALLS = "sdk/python/chronos_tasks/_client/calls.py"
EXECUTE = "sdk/python/chronos_tasks/_handler/execute.py"
HANDLER = "sdk/python/chronos_tasks/_handler/context.py"
STAGES = "sdk/python/chronos_tasks/_stages/stages.py"
WORKER = "sdk/python/chronos_tasks/_worker/worker.py"


def conformance(scenario: str, says: str) -> dict[str, object]:
    return system_test("python/test_python_conformance.py", scenario, says=says)


def checkpoints(part: str, says: str) -> dict[str, object]:
    return system_test("python/test_python_checkpoints.py", part, says=says)


MUTANTS = [
    ("python-final-failure-is-retried", HANDLER,
     "return failure(str(cause), output=output, **fields)", "return failure(str(cause), output=output)",
     conformance("failures", "a final failure is not retried")),
    ("python-snooze-has-no-delay", HANDLER,
     '"retry_after_ms": cause.delay_ms, **own}', '"retry_after_ms": 1, **own}',
     conformance("failures", "a snooze delays the job")),
    ("python-falsy-result-becomes-null", EXECUTE,
     'b"null" if value is None else', 'b"null" if not value else',
     conformance("basics", "survives the round trip")),
    ("python-unserializable-result-is-retried", EXECUTE,
     'raise Final(f"the result is not JSON', 'raise TypeError(f"the result is not JSON',
     conformance("invalid_data", "unserializable {} fails without a retry")),
    ("python-fencing-token-is-the-attempt", HANDLER,
     '["attempt"]["fencing_token"])', '["attempt"]["attempt"])',
     conformance("basics", "the handler receives its attempt")),
    ("python-repeated-submit-has-no-key", CALLS,
     '"spec": request.spec, "idempotency_key": key})', '"spec": request.spec})',
     conformance("lost_responses", "repeated submits create each job once")),
    ("python-report-is-dropped-after-an-error", WORKER,
     "                self._endpoints.failed(node)\n",
     "                self._endpoints.failed(node)\n                self._reports.clear()\n",
     system_test("sdk/test_lost_reports.py", "test_python", says="the report is sent again")),
    ("python-stage-returns-before-its-save", STAGES,
     "            await self._commit_async(store, name, data)\n",
     "            asyncio.get_running_loop().call_later(0.2, self._send, store, name, data, bool)\n",
     system_test("sdk/test_stage_ledger.py", says="no acknowledged save is lost")),
    ("python-drain-ignores-running-stages", STAGES,
     "            if not self._running:\n                raise self._interruption()\n",
     "            raise self._interruption()\n",
     checkpoints("test_drain", "not interrupted while a stage runs")),
    ("python-drain-returns-a-job-that-is-not-resumable", STAGES,
     "context._is_resumable and store.is_draining()", "store.is_draining()",
     system_test("sdk/test_resumable.py", "test_not_resumable", says="a task that is not resumable starts further")),
    ("python-report-overtakes-its-save", WORKER,
     "if key in self._reporting or key in self._saver.busy:", "if key in self._reporting:",
     checkpoints("test_stops", "the report waits for that save")),
]
