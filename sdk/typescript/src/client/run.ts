// The handle for one run of a workflow.
import type * as api from '../common/schema';
import { checkOptions } from '../common/settings';
import type { WaitOptions } from './job';

/** Selects the steps and the definition of a rerun. */
export type RerunOptions = Omit<api.Input<api.RerunWorkflowRequest>, 'id'>;

/** The state of an approval step at one moment. */
export type ApprovalInfo = Required<api.ApprovalStatus>;

export interface RejectOptions {
  /** The audit trail records this text, and later steps receive it. */
  reason?: string | undefined;
}

export interface ApproveOptions extends RejectOptions {
  /** Later steps receive this value, which must be plain JSON. */
  value?: unknown;
}

/** The result of an approved step. The steps after it find it in `context.inputs`, under the step's name. */
export interface ApprovalResult<Value = unknown> {
  approver: string;
  reason: string;
  /** This is null if the approver gave no value. */
  value: Value | null;
}

/** The methods of the client that a run's handle calls. */
interface RunCalls {
  runCall(method: 'GetRun' | 'RerunWorkflow' | 'CancelRun', request: { id: string }): Promise<api.Run>;
  waitForRun(id: string, options?: WaitOptions): Promise<api.Run>;
  decide(method: 'ApproveStep' | 'RejectStep', request: ApproveOptions & { id: string; step: string }): Promise<ApprovalInfo>;
}

/** A reference to a run of a workflow. */
export class Run {
  readonly #client: RunCalls;

  /** @internal */
  constructor(client: RunCalls, id: string) {
    this.#client = client;
    this.id = id;
  }

  readonly id: string;

  /** Returns the current state of the run and its steps. */
  info(): Promise<api.Run> {
    return this.#client.runCall('GetRun', { id: this.id });
  }

  /** Waits until all steps have finished, and returns the run in any final state. Throws WaitTimeout. */
  wait(options?: WaitOptions): Promise<api.Run> {
    return this.#client.waitForRun(this.id, options);
  }

  /** Starts a new run that repeats the failed steps and those after them. If there already is one, it is returned. */
  async rerun(options?: RerunOptions): Promise<Run> {
    return new Run(this.#client, (await this.#client.runCall('RerunWorkflow', { ...options, id: this.id })).id);
  }

  /** Cancels all unfinished steps, except those with `runIfCancelled`. */
  cancel(): Promise<api.Run> {
    return this.#client.runCall('CancelRun', { id: this.id });
  }

  /**
   * Completes an open approval step. `step` may be omitted if the run has one approval step. The same caller can safely repeat
   * the call. Throws FAILED_PRECONDITION if the step is not open yet, has expired, was cancelled or has another decision.
   */
  async approve(step = '', options: ApproveOptions = {}): Promise<ApprovalInfo> {
    checkOptions('an approval', options, ['value', 'reason']);
    return this.#client.decide('ApproveStep', { ...options, id: this.id, step });
  }

  /** Fails an open approval step. The rules of `approve` apply. */
  async reject(step = '', options: RejectOptions = {}): Promise<ApprovalInfo> {
    checkOptions('a rejection', options, ['reason']);
    return this.#client.decide('RejectStep', { ...options, id: this.id, step });
  }
}

/** @internal Describes the run of a schedule without steps. Its one step has the schedule's name. */
export function runOfJob(job: api.Job): api.Run {
  const { id, schedule, state, tickMs, createdAtMs, startedAtMs, finishedAtMs: endedAtMs, params, scheduleRevision } = job;
  const { attempt, workerId, failureReason, exitCode, termSignal, result } = job;
  const times = { startedAtMs, endedAtMs, durationMs: startedAtMs && (endedAtMs || Date.now()) - startedAtMs };
  const step: api.RunStep = {
    name: schedule, jobId: id, state, ...times, attempt, workerId, failureReason, exitCode, termSignal, result,
    message: job.failureMessage || job.resultError, after: [], when: 'DEPENDENCY_RULE_ALL_SUCCESS', skipped: 'STEP_SKIP_NONE',
    reused: false, lastLine: '', runIfCancelled: false, resultOmitted: false, forEach: '',
  };
  return {
    id, schedule, state, tickMs, createdAtMs, ...times, params, scheduleRevision, steps: [step], startedBy: job.submittedBy,
    reason: 'TICK_REASON_UNSPECIFIED', paramsDeclared: false, rerunOf: job.retryOf, rerunAs: job.retriedAs,
  };
}
