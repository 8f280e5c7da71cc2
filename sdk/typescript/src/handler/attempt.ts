// One attempt in the process that runs its handler.
import { setImmediate as nextIteration } from 'node:timers/promises';
import { format } from 'node:util';
import { type Assignment, type AttemptEvent, isLast, type SaveReply } from '../common/assignment';
import type { Context, Outcome, TaskContext } from '../common/context';
import { UnknownMember } from '../common/conversion';
import { current, type Place } from '../common/current';
import { abortError, CheckpointError, type StopCause, Stopped } from '../common/errors';
import { camelCase, decode, toJSON } from '../common/json';
import { CHILDREN_LEVEL } from '../common/release';
import { DEFAULTS } from '../common/schema';
import { monotonicMs, stageMs, TIMER_MS_MAX } from '../common/time';
import { watchHandlers } from '../stages/open-transactions';
import { Stages, type StagesOwner } from '../stages/stages';
import { type Completion, describe, encodeProgress, outcomeOfError } from './outcome';
import { readPagedResults, withholdPagedResults } from './paged';
import { deferralOf, type Registry } from './registry';

const LOST_PROGRAM = "the worker's stop signal has terminated a program of the handler";

/** An assignment can arrive this late, which delays the worker's estimate of its total timeout. */
const EXPIRY_SLACK_MS = 250;
/** An attempt starts only if at least this fraction of its `lost_after_ms` remains. */
const START_VALID_FRACTION = 0.125;

/** The services that an attempt needs from its worker. */
export interface Link {
  /** This is true if the process runs one attempt at a time and has no other work. */
  readonly isIsolated: boolean;
  /** If true, the text that is printed in an attempt's asynchronous context becomes the job's output. */
  readonly capturesLogs: boolean;
  /** If true, checkpoints lack the durations of stages, so that a test can compare them. */
  readonly omitsDurations?: boolean;
  /** In a test, this object replaces the cluster. */
  readonly destination?: object;
  /** It reports whether a program has exited since the worker's stop signal, and since a value of `performance.now`. */
  readonly stopSignal?: { hasEndedProgram(time: number): boolean; awaitArrival(): Promise<void> };
  /** Calls `abort`, which aborts the signal of the attempt, and observes the programs that this terminates. */
  followAbort?(attempt: Attempt, abort: () => void): void;
  post(event: AttemptEvent): void;
  /** Delivers the pending requests to stop, without waiting for the event loop. */
  readStops(): void;
  /** Returns true if the worker is shutting down, or if an operator has drained it. */
  isDraining(): boolean;
  /** Returns true if the worker is shutting down. */
  isShuttingDown(): boolean;
  /** If this returns true when a stage has been saved, the next unfinished stage returns the job. Tests use it. */
  interruptsAfterStage?(): boolean;
  log(message: string): void;
}

/** Returns true if a request to stop that arrives now is due to the total timeout, which a node enforces as a cancellation. */
export function isExpiry(cause: StopCause, { ends_at_ms: endsAtMs = Infinity }: Assignment): boolean {
  return cause === 'cancelled' && Date.now() + EXPIRY_SLACK_MS >= endsAtMs;
}

function typedParam(name: string, text: string, type: string | undefined): Context['typedParams'][string] {
  if (!type) throw new Error(`the type of the parameter ${name} is unknown; declare it in the schedule, or read params`);
  if (!['integer', 'boolean', 'date'].includes(type)) return text;
  if (text === '') return null;
  if (type === 'integer') return decode(text, (digits) => Number.isSafeInteger(Number(digits))) as number | bigint;
  return type === 'boolean' ? text === 'true' : text;
}

class AttemptContext implements TaskContext {
  readonly jobId: string;
  readonly originId: string;
  readonly attempt: number;
  readonly failures: number;
  readonly fencingToken: number;
  readonly task: string;
  readonly queue: string;
  readonly labels: Record<string, string>;
  readonly schedule: string;
  readonly tickMs: number;
  readonly lastCompletedTickMs: number | undefined;
  readonly input: unknown;
  readonly inputs: Record<string, unknown>;
  readonly upstreamFailures: Context['upstreamFailures'];
  readonly params: Record<string, string>;
  readonly step: string;
  readonly runId: string;
  readonly item: unknown;
  readonly memberOf: string;
  readonly position: number;
  readonly traceparent: string;
  readonly tracestate: string;
  readonly #owner: Attempt;

  constructor(assignment: Assignment, owner: Attempt) {
    this.#owner = owner;
    this.jobId = assignment.attempt.job_id;
    this.originId = assignment.origin_id?.length ? assignment.origin_id : this.jobId;
    this.attempt = assignment.attempt.attempt;
    this.failures = assignment.failures ?? 0;
    this.fencingToken = assignment.attempt.fencing_token;
    this.task = assignment.task;
    this.queue = assignment.queue;
    this.labels = assignment.labels ?? {};
    this.schedule = assignment.schedule ?? '';
    this.tickMs = assignment.tick_ms ?? 0;
    this.lastCompletedTickMs = assignment.last_completed_tick_ms === 0 ? undefined : assignment.last_completed_tick_ms;
    this.input = assignment.input ?? null;
    this.inputs = assignment.inputs ?? {};
    this.upstreamFailures = camelCase(assignment.upstream_failures ?? []) as Context['upstreamFailures'];
    this.params = assignment.params ?? {};
    this.step = assignment.step ?? '';
    this.runId = assignment.run_id ?? '';
    this.item = assignment.item ?? null;
    this.memberOf = assignment.member_of ?? '';
    this.position = assignment.position ?? 0;
    this.traceparent = assignment.traceparent ?? '';
    this.tracestate = assignment.tracestate ?? '';
    if (assignment.paged_results) withholdPagedResults(this, assignment.paged_results);
  }

  get signal(): AbortSignal {
    return this.#owner.signal;
  }

  get isLastAttempt(): boolean {
    return isLast(this.#owner.assignment);
  }

  get typedParams(): Context['typedParams'] {
    const types = new Map(Object.entries(this.#owner.assignment.param_types ?? {}));
    return Object.fromEntries(Object.entries(this.params).map(([name, text]) => [name, typedParam(name, text, types.get(name))]));
  }

  get saved(): unknown {
    return this.#owner.stages.saved();
  }

  get draining(): boolean {
    return this.#owner.isDraining;
  }

  toJSON(): unknown {
    return toJSON.call(this);
  }

  // These are properties, so that a handler can destructure its context.
  readonly throwIfStopped = (): void => {
    this.#owner.throwIfStopped();
  };

  readonly save = (value: unknown): Promise<void> => this.#owner.stages.save(value);

  readonly stage = (name: string, second: unknown, third?: unknown): Promise<never> =>
    this.#owner.stages.stage(name, second, third) as Promise<never>;

  readonly progress = (fraction: number, text = ''): void => {
    this.#owner.progress(fraction, text);
  };

  readonly log = (...values: unknown[]): void => {
    const text = format(...values);
    this.#owner.write(`${text}\n`);
    // Outside of the attempt, the text is not captured a second time.
    current.run(undefined, console.log, '%s', text);
  };
}

export class Attempt implements StagesOwner {
  /** After the end of a failed attempt in a handler process, this promise is fulfilled when its other branches have ended. */
  branches: Promise<void> | undefined;
  readonly context: TaskContext;
  /** This is true once the attempt has an outcome. */
  ended = false;
  /** This is true from the call of the handler until it has returned or thrown. */
  isRunning = false;
  /** This is true if the attempt has posted output, which its outcome must not overtake. */
  hasOutput = false;
  isResumable = false;
  isStrict = false;
  hasLostProgram = false;
  /** After an error of the handler, this promise is fulfilled when the process has handled its pending signals. */
  signalsRead: Promise<void> | undefined;
  /** If the handler has returned a promise, this one is fulfilled when that has settled. */
  private pendingHandler: Promise<void> | undefined;
  /** This is true if a request to stop or an uncaught error has interrupted the handler. */
  private wasInterrupted = false;
  /** This promise keeps the order of the saves that wait for the worker's stop signal. */
  private delayedSaves: Promise<void> | undefined;
  private readonly graceMs: number;
  /** It is created on demand, because it costs more than the rest of a short attempt. */
  private controller: AbortController | undefined;
  /** Ends the wait for the handler. It is set only during that wait. */
  private reject: ((error: unknown) => void) | undefined;
  /** After an uncaught error or the return of the job, this timer ends the wait for the handler. */
  private graceTimer: NodeJS.Timeout | undefined;
  /** This is false if this object exists only for hooks, and lacks the attempt's saves. */
  private runsHandler = false;
  /** They are created on demand, because most handlers have no checkpoint. */
  private openedStages: Stages | undefined;
  /** After the handler has thrown, this timer ends the wait for its running stages. */
  private stagesTimer: NodeJS.Timeout | undefined;
  private runAt = 0;
  /** The last response to a save shows that the attempt is not lost before this value of `monotonicMs`. */
  private validUntilMs: number | undefined;
  private lastProgress = '';
  private waits = 0;
  /** This is true if the total timeout caused the first request to stop. */
  private hasExpired: boolean | undefined;
  /** This is true once the failure hooks have started, which a request to stop does not interrupt. */
  private isFailing = false;

  constructor(
    readonly serial: number,
    readonly assignment: Assignment,
    readonly link: Link,
  ) {
    this.context = new AttemptContext(assignment, this);
    this.graceMs = assignment.kill_grace_ms ?? 0;
  }

  get signal(): AbortSignal {
    return (this.controller ??= new AbortController()).signal;
  }

  get isDraining(): boolean {
    return this.link.isDraining() || this.openedStages?.imitatesDrain === true;
  }

  get stages(): Stages {
    if (this.openedStages) return this.openedStages;
    const opened = new Stages(this.assignment.task, this.assignment.checkpoint, this, this.hasChildrenLevel);
    const reason = this.stopReason;
    if (this.ended || !this.runsHandler) void opened.end();
    else if (reason instanceof Stopped && reason.cause === 'lost') opened.close(reason);
    return (this.openedStages = opened);
  }

  /** This is true if a submit in the attempt's asynchronous context has its job as the parent. */
  get mayHaveChildren(): boolean {
    return this.hasChildrenLevel && !this.ended;
  }

  private get hasChildrenLevel(): boolean {
    return (this.assignment.level ?? 0) >= CHILDREN_LEVEL;
  }

  /** Returns the caller's place, or undefined if its submit must not be merged with that of another attempt. */
  placeOfSubmit(): Place | undefined {
    if (!this.runsHandler || this.isFailing) return undefined;
    return this.openedStages ? this.openedStages.place() : ['', 0];
  }

  /** This is the reason of the signal, if that has been aborted. */
  get stopReason(): unknown {
    return this.controller?.signal.reason as unknown;
  }

  /** Runs the handler with its middleware, and calls `onEnd` once, possibly before it returns. */
  run(registry: Registry, onEnd: (outcome: Outcome<string>) => void): void {
    const { context } = this;
    const inputTasks = this.assignment.inputs ? (this.assignment.input_tasks ?? 'unknown') : undefined;
    this.runsHandler = true;
    this.isStrict = registry.schemas.isStrict;
    this.isResumable = registry.tasks.get(context.task)?.isResumable === true;
    watchHandlers();
    // The time limit includes the delay with which a new handler process receives its first attempt.
    const { sent_at_ms: sentAtMs, level = Infinity, paging } = this.assignment;
    this.runAt = performance.now() - (sentAtMs ? monotonicMs() - sentAtMs : 0);
    const end = (outcome: Outcome<string>): void => {
      if (this.assignment.checkpoint && outcome.outcome === 'completed') this.stages.reportUnused(context.jobId);
      this.ended = true;
      this.branches = this.openedStages?.end();
      onEnd(outcome);
    };
    const fail = (error: unknown): void => {
      const outcome = registry.outcomeOf(error, context.task, this.stopReason instanceof Stopped);
      const endFailed = (): void => {
        // The middleware and the failure hooks have finished, so they could still use the signal.
        this.abort(abortError(error));
        end(outcome.outcome === 'snoozed' && outcome.delayMs === 0 && this.isDraining ? { ...outcome, isDraining: true } : outcome);
      };
      const reported = this.reportFailure(registry, error, outcome);
      if (reported) void reported.then(endFailed);
      else endFailed();
    };
    current.run({ context, attempt: this }, () => {
      // This case creates no promises of its own, because the asynchronous context makes each of them expensive.
      const handler = paging ? undefined : registry.plainHandler(context.task, inputTasks);
      if (handler) {
        const complete = (result: unknown): void => {
          let completion: Completion;
          try {
            completion = registry.completionOf(result, context.task, level);
          } catch (error) {
            fail(error);
            return;
          }
          end(completion);
        };
        this.call(() => handler(context.input as never, context), complete, fail);
        return;
      }
      const invoke = (body: () => unknown): Promise<unknown> =>
        new Promise(this.call.bind(this, paging ? () => readPagedResults(context, this.assignment).then(body) : body));
      registry.execute(context, inputTasks, invoke, level).then(end, fail);
    });
  }

  /** Calls the task's failure hooks if the job fails permanently. Returns undefined if there is nothing to wait for. */
  reportFailure(registry: Registry, error: unknown, outcome: Outcome<never>): Promise<void> | undefined {
    const { context, assignment, link } = this;
    const task = registry.tasks.get(context.task);
    if (!task?.failureHooks.length) return undefined;
    // After a request to stop, its cause decides the outcome. Final only prevents the retry of a timeout.
    const reason = this.stopReason;
    const stop = reason instanceof Stopped ? reason : undefined;
    const isTimeout = this.hasExpired === true || stop?.cause === 'timeout';
    const isFinal = outcome.outcome === 'failed' && outcome.final;
    const fails = isTimeout
      ? this.hasExpired === true || isFinal || isLast(assignment) || !task.retriesTimeouts
      : !stop && outcome.outcome === 'failed' && (isFinal || isLast(assignment, outcome.delayMs));
    if (!fails) return undefined;
    this.isFailing = true;
    link.post(isTimeout ? { type: 'timedOut', serial: this.serial, isFinal } : { type: 'failed', serial: this.serial, outcome });
    const reported = isTimeout ? stop : error;
    return current.run({ context, attempt: this }, () => registry.reportFailure(reported, context, link.log.bind(link)));
  }

  /** Calls the task's success hooks with the JSON text of the stored result. It never throws. */
  reportSuccess(registry: Registry, result: string): Promise<void> {
    const { context, link } = this;
    this.ended = true;
    return current.run({ context, attempt: this }, () => registry.reportSuccess(result, context, link.log.bind(link)));
  }

  /** Asks the handler to stop. */
  stop(cause: StopCause, hasExpired = isExpiry(cause, this.assignment)): void {
    // Without a lease, a save would wait for longer than the handler may run.
    if (cause === 'lost') this.openedStages?.close(new Stopped(cause));
    if (this.isFailing) return;
    if (cause === 'shutdown' && !this.wasInterrupted) this.openedStages?.onShutdown(this.graceMs);
    this.hasExpired ??= hasExpired;
    this.wasInterrupted = true;
    this.abort(new Stopped(cause));
  }

  /** Returns the promises of the handler and of its stages, if they still run although a deployment has ended the attempt. */
  remainingWork(): Promise<void>[] {
    const reason = this.stopReason;
    if (!(reason instanceof Stopped && reason.cause === 'shutdown')) return [];
    return [this.pendingHandler, this.openedStages?.finish()].filter((work) => work !== undefined);
  }

  /** Stops waiting for a handler that was asked to stop. */
  abandon(cause: StopCause): void {
    this.stop(cause);
    this.reject?.(this.stopReason);
  }

  /**
   * Asks the handler to stop because of an error that it did not catch. The attempt fails when the handler has ended or
   * its grace period has passed. Returns false if the attempt no longer waits for the handler.
   */
  fail(error: unknown): boolean {
    if (!this.reject) return false;
    this.graceTimer ??= setTimeout(this.reject, Math.min(this.graceMs, TIMER_MS_MAX), error);
    this.wasInterrupted = true;
    this.abort(error);
    return true;
  }

  /** Implements `Context.throwIfStopped`. */
  throwIfStopped(): void {
    this.link.readStops();
    this.controller?.signal.throwIfAborted();
  }

  timeStage(name: string): (() => number) | undefined {
    if (this.link.omitsDurations) return undefined;
    const startedAt = performance.now();
    this.link.post({ type: 'stage', serial: this.serial, name, isRunning: true });
    return () => {
      this.link.post({ type: 'stage', serial: this.serial, name, isRunning: false });
      return stageMs(performance.now() - startedAt);
    };
  }

  isShuttingDown(): boolean {
    return this.link.isShuttingDown();
  }

  warn(message: string): void {
    this.write(`${message}\n`);
    current.run(undefined, this.link.log.bind(this.link), message); // Outside of the attempt, the text is not captured a second time.
  }

  progress(fraction: number, text: string): void {
    const progress = encodeProgress(fraction, text);
    const previous = this.lastProgress;
    this.lastProgress = `${progress.done_milli} ${progress.text}`;
    if (this.lastProgress !== previous) this.link.post({ type: 'progress', serial: this.serial, progress });
  }

  sendSave(number: number, checkpoint: string): void {
    const send = (): void => {
      this.link.post({ type: 'save', serial: this.serial, number, checkpoint });
    };
    const { stopSignal } = this.link;
    if (!this.hasLostProgram || !stopSignal) {
      send();
      return;
    }
    // Like a result, the checkpoint may have been computed from the incomplete output of a program.
    this.delayedSaves = Promise.all([this.delayedSaves, stopSignal.awaitArrival()]).then(() => {
      if (stopSignal.hasEndedProgram(this.runAt)) this.openedStages?.close(new Error(LOST_PROGRAM));
      else send();
    });
  }

  receiveSaveReply({ number, isStale, problem, validUntilMs = Infinity }: SaveReply): void {
    this.validUntilMs = validUntilMs;
    if (isStale) this.stop('lost');
    // After a suspension of the process, the next attempt may already have run the stages that follow this save.
    else if (monotonicMs() >= validUntilMs) this.openedStages?.checkpoint.repeat();
    else this.openedStages?.checkpoint.acknowledge(number, problem);
  }

  wantsReturn(): boolean {
    return this.isResumable && this.link.isDraining() && this.mayReturn();
  }

  interruptsAfter(): boolean {
    return this.link.interruptsAfterStage?.() === true && this.mayReturn();
  }

  returnJob(): void {
    this.link.post({ type: 'returning', serial: this.serial });
    this.isRunning = false;
    this.stop('shutdown');
    // The next attempt may need a lock that the handler releases in its cleanup.
    this.fail(this.stopReason);
  }

  mayBeLost(): boolean {
    const { lost_after_ms: lostAfterMs = 0 } = this.assignment;
    if (this.validUntilMs !== undefined) return monotonicMs() >= this.validUntilMs;
    return lostAfterMs > 0 && performance.now() - this.runAt >= lostAfterMs * START_VALID_FRACTION;
  }

  /** Adds text to the job's output. */
  write(text: string): void {
    if (this.ended) return;
    this.hasOutput = true;
    this.link.post({ type: 'output', serial: this.serial, text });
  }

  /** Records that the handler waits for another job until the promise settles. */
  async waitFor<T>(promise: Promise<T>): Promise<T> {
    if (this.waits++ === 0) this.link.post({ type: 'waiting', serial: this.serial, waiting: true });
    try {
      return await promise;
    } finally {
      if (--this.waits === 0) this.link.post({ type: 'waiting', serial: this.serial, waiting: false });
    }
  }

  /** Returns false if the job must not start twice, or if something else already decides the outcome. */
  private mayReturn(): boolean {
    return !this.assignment.at_most_once && this.isRunning && !this.wasInterrupted;
  }

  /** Returns the time for which the running stages may delay an error. It ends shortly before the time limit, so the error stands. */
  private timeForStagesMs(error: unknown): number {
    const { run_timeout_ms: limitMs = 0 } = this.assignment;
    const leftMs = limitMs > 0 ? this.runAt + limitMs - Math.min(limitMs / 10, 1000) - performance.now() : DEFAULTS.JobSpec.runTimeoutMs;
    const outcome = outcomeOfError(error);
    return Math.max(0, Math.min(leftMs, outcome.outcome === 'failed' && outcome.final ? this.graceMs : Infinity, TIMER_MS_MAX));
  }

  private abort(reason: unknown): void {
    const hasListeners = this.controller?.signal.aborted === false;
    const controller = (this.controller ??= new AbortController());
    // An exception in one of the signal's listeners belongs to this attempt.
    const abort = (): void => {
      current.run({ context: this.context, attempt: this }, controller.abort.bind(controller), reason);
    };
    if (hasListeners && this.link.followAbort) this.link.followAbort(this, abort);
    else abort();
  }

  /** Returns the job if the worker's stop signal may have caused the handler's error by terminating a program. */
  private async excuse(error: unknown): Promise<void> {
    // After execSync(), the signals are still pending. The first iteration may already have passed its poll for events.
    await nextIteration();
    await nextIteration();
    if (this.hasLostProgram) await this.link.stopSignal?.awaitArrival();
    if (!this.reject || this.wasInterrupted || !this.link.stopSignal?.hasEndedProgram(this.runAt)) return;
    this.warn(`job ${this.context.jobId} is requeued, because it has failed after a program exited during the worker's shutdown: ${describe(error)}`);
    this.link.post({ type: 'returning', serial: this.serial });
    this.stop('shutdown');
  }

  /** Returns true if `excuse` applies to an error of the handler. */
  private mayExcuse(error: unknown): boolean {
    if (!this.link.stopSignal || this.wasInterrupted || this.assignment.at_most_once) return false;
    return outcomeOfError(error).outcome === 'failed';
  }

  /**
   * Returns a Deferral if the handler has failed because a saved stage has a member that its schema lacks. An unknown member in
   * another job's result is an ordinary failure, because a deferral would repeat the handler's work.
   */
  private deferralFor(error: unknown): Error | undefined {
    const isNewer = error instanceof CheckpointError && error.cause instanceof UnknownMember;
    return isNewer && !this.assignment.at_most_once && !this.wasInterrupted ? deferralOf(this.context, 'checkpoint', error.message) : undefined;
  }

  /** Calls a handler, and then exactly one of the two callbacks. */
  private call(handler: () => unknown, resolve: (result: unknown) => void, reject: (error: unknown) => void): void {
    const settle = (callback: (value: unknown) => void, value: unknown): void => {
      if (!this.reject) return;
      this.reject = undefined;
      clearTimeout(this.graceTimer);
      clearTimeout(this.stagesTimer);
      callback(value);
    };
    const conclude = (callback: (value: unknown) => void, value: unknown): void => {
      // If the handler has blocked the event loop beyond its time limit, its remaining work must stop too.
      this.link.readStops();
      // An interrupted handler cannot succeed, and an uncaught error takes precedence over its consequences.
      if (this.graceTimer || (callback === resolve && this.wasInterrupted)) settle(reject, this.stopReason);
      else settle(callback, value);
    };
    const onResult = (result: unknown): void => {
      const { stopSignal } = this.link;
      if (!this.hasLostProgram || !stopSignal) {
        acceptResult(result);
        return;
      }
      // A program that a signal terminates has no exit code, so the handler may have taken its output for complete.
      void stopSignal.awaitArrival().then(() => {
        if (stopSignal.hasEndedProgram(this.runAt)) onError(new Error(LOST_PROGRAM));
        else acceptResult(result);
      });
    };
    const acceptResult = (result: unknown): void => {
      this.isRunning = false;
      this.pendingHandler = undefined;
      const stages = this.openedStages?.afterInterruption(!this.link.interruptsAfterStage);
      if (stages) void stages.then(conclude.bind(undefined, resolve, result));
      // Node.js reports the handler's unhandled rejections before it runs an immediate.
      else if (this.link.isIsolated) setImmediate(conclude, resolve, result);
      else conclude(resolve, result);
    };
    const onError = (error: unknown): void => {
      this.isRunning = false;
      this.pendingHandler = undefined;
      if (this.mayExcuse(error)) this.signalsRead = this.excuse(error).then(failAfterStages.bind(undefined, error));
      else failAfterStages(error);
    };
    const failAfterStages = (error: unknown): void => {
      const fail = conclude.bind(undefined, reject, this.deferralFor(error) ?? error);
      // The other stages of a failed Promise.all() may finish, so that the retry neither repeats nor overlaps them.
      const interrupted = this.openedStages?.afterInterruption(!this.link.interruptsAfterStage);
      const stages = this.wasInterrupted || interrupted ? undefined : this.openedStages?.finish();
      // An isolated process ends after a failure, which would cut off the cleanup of those branches.
      if (this.link.isIsolated && !this.wasInterrupted && !interrupted) this.openedStages?.awaitBranchesAtEnd(this.graceMs);
      if (interrupted) {
        void interrupted.then(fail);
      } else if (stages) {
        this.stagesTimer = setTimeout(fail, this.timeForStagesMs(error));
        void stages.then(fail);
      } else {
        fail();
      }
    };
    this.reject = (error) => {
      settle(reject, error);
    };
    this.isRunning = true;
    let result: unknown;
    try {
      this.controller?.signal.throwIfAborted();
      result = this.isResumable ? this.stages.follow(handler) : handler();
      if (typeof (result as Partial<PromiseLike<unknown>> | null | undefined)?.then === 'function') {
        this.pendingHandler = Promise.resolve(result).then(onResult, onError);
        return;
      }
    } catch (error) {
      onError(error);
      return;
    }
    onResult(result);
  }
}
