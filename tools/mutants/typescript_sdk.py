"""Bugs of the TypeScript SDK in retries, final failures, results, reports, fencing and checkpoints."""
from mutants import system_test

OUTCOME = "sdk/typescript/src/handler/outcome.ts"


def conformance(scenario: str, says: str) -> dict[str, object]:
    return system_test("typescript/test_typescript_conformance.py", scenario, says=says)


def checkpoints(says: str) -> dict[str, object]:
    return system_test("typescript/test_typescript_checkpoints.py", "test_cases", says=says)


MUTANTS = [
    ("typescript-final-failure-is-retried", OUTCOME,
     "printable(message, 1024), final, delayMs };", "printable(message, 1024), delayMs };",
     conformance("failures", "a final failure is not retried")),
    ("typescript-unserializable-result-is-retried", OUTCOME,
     "throw new Final((error as Error).message);", "throw new Error((error as Error).message);",
     conformance("invalid_data", "unserializable {} fails without a retry")),
    ("typescript-fencing-token-is-the-attempt", "sdk/typescript/src/handler/attempt.ts",
     "this.fencingToken = assignment.attempt.fencing_token;", "this.fencingToken = assignment.attempt.attempt;",
     conformance("basics", "the handler receives its attempt")),
    ("typescript-repeated-submit-has-no-key", "sdk/typescript/src/client/submitter.ts",
     '''submit.startsWith('"idempotency_key"') ?''', '''!submit.startsWith('"idempotency_key"') ?''',
     conformance("lost_responses", "repeated submits create each job once")),
    ("typescript-report-is-dropped-after-an-error", "sdk/typescript/src/worker/poller.ts",
     "    this.attempts.reports = reports.concat(this.attempts.reports);\n", "",
     system_test("sdk/test_lost_reports.py", "test_typescript", says="the report is sent again")),
    ("typescript-stage-loses-a-concurrent-save", "sdk/typescript/src/stages/checkpoint.ts",
     "withStage(this.latest, name, json", "withStage(this.stored, name, json",
     checkpoints("concurrent stages and saves keep each other")),
    ("typescript-drain-returns-a-job-that-runs-once", "sdk/typescript/src/handler/attempt.ts",
     "!this.assignment.at_most_once && ", "", checkpoints("a drain keeps a job that must not start twice")),
    ("typescript-last-report-overtakes-a-save", "sdk/typescript/src/worker/attempts.ts",
     "else if (this.saves.isPending(held.serial))", "else if (false)", checkpoints("the last report waits for saves")),
]
