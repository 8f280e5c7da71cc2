// The types that a handler sees.
import type { ReturnedChild } from './children';
import type { Schema } from './conversion';
import type * as api from './schema';

/** An upstream job that failed or was cancelled, or whose result is omitted from the inputs. */
export interface UpstreamFailure extends api.UpstreamFailure {
  /** For a step with `forEach`, the plain JSON result of each item, or null if that item did not complete. */
  results?: readonly unknown[];
}

/** Information about the running attempt. Programs build such objects in their tests, so a new member must be optional, or belong to `TaskContext`. */
export interface Context {
  /** The job's id, which is the same in each attempt. */
  readonly jobId: string;
  /** The first job that this one repeats after a manual retry or a rerun of a failed step, or else `jobId`. */
  readonly originId: string;
  /** The attempt's number, starting at 1. Attempts that were snoozed, released or lost count too. */
  readonly attempt: number;
  /** The number of earlier attempts that failed. */
  readonly failures: number;
  /**
   * This is true if a failure of this attempt will not be retried. A lost worker or a snooze can still cause another
   * attempt.
   */
  readonly isLastAttempt: boolean;
  /** This number increases with each attempt of the job. Other systems can use it to reject a stale attempt. */
  readonly fencingToken: number;
  /** The task's name, which includes the app's namespace. */
  readonly task: string;
  /** The job's queue. */
  readonly queue: string;
  /** The job's labels. */
  readonly labels: Readonly<Record<string, string>>;
  /** The schedule that created the job, or "" for a submitted job. */
  readonly schedule: string;
  /** The timestamp of the schedule's tick, or 0 for a submitted job. */
  readonly tickMs: number;
  /**
   * The timestamp of the newest earlier tick of the schedule whose run has completed, or undefined if there is none. It is the
   * same for all attempts and steps of a run. An incremental job processes the time from here to `tickMs`.
   */
  readonly lastCompletedTickMs?: number | undefined;
  /** The job's input as plain JSON, before a schema has converted it. */
  readonly input: unknown;
  /**
   * The results of the job's completed dependencies, by step name, job name or job id. In a strict app,
   * each is converted by the `result` schema of its task.
   */
  readonly inputs: Readonly<Record<string, unknown>>;
  /** With the rule ALL_DONE or ANY_FAILED, the upstream jobs that failed, were cancelled or are omitted from `inputs`. */
  readonly upstreamFailures: readonly UpstreamFailure[];
  /** The parameters of the run. */
  readonly params: Readonly<Record<string, string>>;
  /**
   * The declared parameters with their types. An optional one without a value is null, and a date is a string. Reading
   * this field throws if the types are unknown.
   */
  readonly typedParams: Readonly<Record<string, string | number | bigint | boolean | null>>;
  /** The job's step, or "" if the job is not part of a workflow. */
  readonly step: string;
  /** The id of the workflow's run, or "". */
  readonly runId: string;
  /** The job's item as plain JSON if its step has `forEach`, or else null. */
  readonly item: unknown;
  /** The id of the job's batch or `forEach` step, or "" if the job is not a member. */
  readonly memberOf: string;
  /** With `memberOf`, the job's position among the members, starting at 0. */
  readonly position: number;
  /** The W3C trace context of the submit, or "". */
  readonly traceparent: string;
  /** The vendor data of the trace context, or "". */
  readonly tracestate: string;
  /**
   * This signal is aborted when the handler must stop, with `Stopped` or an uncaught error as the reason. It is
   * also aborted with an AbortError after the handler has thrown.
   */
  readonly signal: AbortSignal;
  /** Throws the reason of `signal` if the handler must stop. Unlike `signal`, it also works in code that blocks the event loop. */
  throwIfStopped(): void;
  /** Reports the fraction of the work that is done, from 0 to 1. It is sent with the next heartbeat. */
  progress(fraction: number, text?: string): void;
  /** Prints a line like `console.log`, and adds it to the job's output. */
  log(...values: unknown[]): void;
}

export interface StageOptions<Given, Result = Given> {
  /** This schema checks and converts the stage's result, like the option `result` of a task. */
  result?: Schema<Given, Result> | undefined;
}

/** The context that a handler receives. With its additional members, a long task resumes where it stopped. */
export interface TaskContext extends Context {
  /** The value of the last acknowledged `save` in this or an earlier attempt, as plain JSON, or null. */
  readonly saved: unknown;
  /** This is true during a shutdown or drain of the worker. The handler can then save, and return its job with `throw new Snooze(0)`. */
  readonly draining: boolean;
  /**
   * Stores a JSON value for later attempts, and waits until it is on the disks of a majority of the nodes. The value and the
   * stages may total 64 KiB. Throws CheckpointError, or Stopped if the attempt no longer belongs to the worker.
   */
  readonly save: (value: unknown) => Promise<void>;
  /**
   * Calls the function and saves its result, unless an earlier attempt has done so. In both cases, it returns the result
   * after a conversion to JSON and back. Without a schema, that turns `undefined` into `null`, which the return type does not show.
   * Each stage of an attempt needs its own name. Throws like `save`. If the task is resumable and its worker is draining, it
   * can throw Stopped to return the job before the stage.
   */
  readonly stage: {
    <Result>(name: string, body: () => Result | PromiseLike<Result>): Promise<Result>;
    <Given, Result = Given>(name: string, options: StageOptions<Given, Result>, body: () => Given | PromiseLike<Given>): Promise<Result>;
  };
}

/** A handler that needs only the members of `Context`. */
export type Handler<Input, Result> = (input: Input, context: Context) => Result | PromiseLike<Result>;

/** The function of a task. Every `Handler` is one too. */
export type TaskHandler<Input, Result> = (input: Input, context: TaskContext) => Result | PromiseLike<Result>;

/** @internal The message of an attempt whose handler has returned its job because of a drain. */
export const RETURNED_MESSAGE = 'its worker is draining';

/** The end of an attempt, as its handler decided it. */
export type Outcome<Result = unknown> =
  | { outcome: 'completed'; result: Result; child?: ReturnedChild }
  | { outcome: 'snoozed'; delayMs: number; isDraining?: true; deferral?: string }
  | { outcome: 'failed'; message: string; stack: string; final: boolean; delayMs: number };
