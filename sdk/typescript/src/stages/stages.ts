// The saves and stages of one attempt, as its handler sees them. The worker and the test helpers share these rules.
//
// During a drain, the call of an unfinished stage in a resumable task throws Stopped, and the job is returned when the handler has
// ended. If other stages are running at a shutdown, the call is first *held* until they are saved. An immediate exception would make
// the handler release resources that those stages are using. From the first held call on, the job cannot complete. Any other task
// runs until the drain timeout, which stops it like a task without stages.
import { setImmediate as nextIteration } from 'node:timers/promises';
import { rejectHandles } from '../common/children';
import type { Context, StageOptions } from '../common/context';
import { checkSchema, type Schema, UnknownMember } from '../common/conversion';
import { current, type Place } from '../common/current';
import { CheckpointError, hasCode, InvalidStage, Stopped } from '../common/errors';
import { decode, encode, lostCollection } from '../common/json';
import type { Checkpoint } from '../common/schema';
import { checkOptions } from '../common/settings';
import { SHORT_GRACE_MS, TIMER_MS_MAX } from '../common/time';
import { checkExact, received, sendable } from '../common/values';
import { warnOnce } from '../common/warnings';
import { AttemptCheckpoint, type Details } from './checkpoint';
import { Cleanup } from './cleanup';
import { hasUncommittedChanges, type User, watchDrivers } from './open-transactions';

const STAGES_MAX = 1000;
const NAME_BYTES_MAX = 128;
const DEPTH_MAX = 128;
const STRING_OR_BRACKET = /"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}]/g;
const NAMES_SHOWN = 10;

/** The services that the stages need from their attempt. */
export interface StagesOwner {
  readonly context: Context;
  /** This is the task's option `resumable`. */
  readonly isResumable: boolean;
  /** This is the app's option `strict`. */
  readonly isStrict: boolean;
  /** Sends the JSON text of a checkpoint. `AttemptCheckpoint.acknowledge` must follow, for this save or a later one. */
  sendSave(number: number, checkpoint: string): void;
  /** Throws if the attempt was asked to stop. */
  throwIfStopped(): void;
  /** Returns true if the job must be returned instead of starting another stage. */
  wantsReturn(): boolean;
  /** Reports that the function of a stage starts, unless its duration is not recorded. The result must be called at its end, and returns that duration. */
  timeStage?(name: string): (() => number) | undefined;
  /** Returns true if a test interrupts the handler now that this stage has been saved. */
  interruptsAfter(name: string): boolean;
  /** Ends the attempt so that the job runs again. It aborts the signal and gives the handler its grace period. */
  returnJob(): void;
  /** Returns true if the attempt may have been lost without notice, for example while its process was suspended. */
  mayBeLost(): boolean;
  /** Returns true during a drain that has a timeout. An operator's drain has none. */
  isShuttingDown(): boolean;
  /** Writes a line to the worker's log and to the job's output. */
  warn(message: string): void;
  /** If true, uncommitted changes only cause a warning, because a test may have opened their transaction. */
  readonly allowsTransactions?: boolean;
}

function listed(names: readonly string[]): string {
  const others = names.length > NAMES_SHOWN ? ` and ${names.length - NAMES_SHOWN} more` : '';
  return `stage${names.length > 1 ? 's' : ''} ${names.slice(0, NAMES_SHOWN).map((name) => `"${name}"`).join(', ')}${others}`;
}

/** Returns a time for cleanup that leaves a part of the shortest grace period for the middleware and the report. */
function briefWaitMs(graceMs: number): number {
  return Math.min(graceMs, SHORT_GRACE_MS) / 2;
}

function isTooDeep(json: string): boolean {
  if (json.length <= 2 * DEPTH_MAX) return false;
  let depth = 0;
  for (const [token] of json.matchAll(STRING_OR_BRACKET)) {
    if (token === ']' || token === '}') depth--;
    else if (token.length === 1 && ++depth > DEPTH_MAX) return true;
  }
  return false;
}

/** Returns the error of an invalid value as a CheckpointError of this type, and any other error as it is. */
function asCheckpointError(error: unknown, Type = CheckpointError): unknown {
  return hasCode(error, 'INVALID_ARGUMENT') ? new Type(error.message) : error;
}

export class Stages {
  readonly checkpoint: AttemptCheckpoint;
  /** This is true once a test has started a drain during the attempt. */
  imitatesDrain = false;
  /** The names of the stages that this attempt is running, has finished or has skipped. */
  private readonly used = new Set<string>();
  /** The names of the running stages. */
  private readonly running = new Set<string>();
  /** These functions are called when no stage is running. */
  private readonly onIdle: (() => void)[] = [];
  private isReturned = false;
  /** If true, the handler has thrown, and only the running stages may finish. */
  private isFinishing = false;
  /** The number of stages that have finished or are running. */
  private stageCount: number;
  /** It is set by the first held call, and is rejected when the running stages have ended. */
  private held: Promise<never> | undefined;
  /** A call of `stage` has thrown this interruption. If the handler swallows it, a cursor could skip work. */
  private interruption: Stopped | undefined;
  /** If true, the running stages have ignored the drain timeout, and nothing waits for them. */
  private isOverdue = false;
  /** These functions end the pending calls of `stage`. */
  private readonly calls = new Set<(error: unknown) => void>();
  /** This is true once the handler has had several pending calls at a time. */
  private hasBranches = false;
  private readonly cleanup: Cleanup;
  private endWaitMs = 0;
  /** It is set while a save waits for the check of its transactions. Later saves must not overtake that one. */
  private lastCheck: Promise<void> | undefined;
  private hasReportedTransaction = false;
  /** This is true if the handler has read the saved value outside of any stage. */
  private hasRead = false;

  constructor(
    private readonly task: string,
    stored: Checkpoint | null | undefined,
    private readonly owner: StagesOwner,
    countsSaves = false,
  ) {
    this.checkpoint = new AttemptCheckpoint(stored, owner.sendSave.bind(owner), countsSaves);
    this.stageCount = this.checkpoint.inherited.size;
    this.cleanup = new Cleanup(owner.context);
  }

  /** Fails the pending saves and all later ones. */
  close(error: Error): void {
    this.checkpoint.close(() => error);
  }

  /** It is called at the end of the attempt. After `awaitBranchesAtEnd`, it returns a promise for the end of the branches. */
  end(): Promise<void> | undefined {
    // The error is created only on demand, because a stack trace costs as much as a short job.
    this.checkpoint.close(() => new CheckpointError('the attempt has ended; await each save() and stage() in the handler', 'FAILED_PRECONDITION'));
    if (this.endWaitMs === 0) {
      this.cleanup.end();
      return undefined;
    }
    this.cleanup.interrupt(this.endWaitMs, this.endWaitMs);
    return this.cleanup.finished(true);
  }

  /** Calls the handler of a resumable task, so that an interruption can wait for its branches. */
  follow<Result>(handler: () => Result): Result {
    return this.cleanup.follow(handler);
  }

  /** Implements `TaskContext.saved`. */
  saved(): unknown {
    const store = current.getStore();
    if (store?.stage && this.running.has(store.stage.name)) store.stage.hasRead = true;
    else this.hasRead = true;
    return this.checkpoint.saved;
  }

  /**
   * Returns the caller's place, or undefined for the cleanup after an interruption, which the next attempt needs again. Only code
   * that has read the saved value can resume after a save. Any other code starts again, so its number of saves is 0.
   */
  place(): Place | undefined {
    const stage = current.getStore()?.stage;
    if (this.interruption && !stage && !this.hasBranches) return undefined;
    return [stage?.name ?? '', this.hasRead || stage?.hasRead ? this.checkpoint.saves : 0];
  }

  /** Implements `TaskContext.save`. It never throws, but rejects its promise. */
  save(value: unknown): Promise<void> {
    if (!this.interruption && (!this.held || this.isNested)) return this.saveNow(value);
    const rejected = nextIteration().then(() => (this.interruption ? Promise.reject(this.interruption) : this.held));
    rejected.catch(() => undefined); // A handler does not have to await its last save.
    return rejected;
  }

  /**
   * It is called just before a deployment aborts the signal. The handler then has `graceMs` to end, or less after the drain timeout.
   *
   * Reports the stages that the drain timeout stops. Halfway through the time, their calls throw even if their functions ignore the
   * signal, so that the handler releases its locks before another worker starts the job.
   */
  onShutdown(graceMs: number): void {
    if (!this.owner.isResumable && !this.isReturned) return;
    const briefMs = briefWaitMs(graceMs);
    this.cleanup.interrupt(this.isReturned ? Math.min(graceMs / 2, TIMER_MS_MAX) : 1.5 * briefMs, briefMs);
    if (this.running.size === 0) return;
    const remedy = 'make the timeout longer than the longest stage';
    this.owner.warn(`the drain timeout has stopped ${listed([...this.running])} of job ${this.owner.context.jobId}, whose work will be repeated; ${remedy}`);
    setTimeout(() => {
      this.isOverdue = true;
      for (const reject of this.calls) reject(new Stopped('shutdown'));
      this.wakeIdle();
    }, briefMs).unref();
  }

  /**
   * Returns a promise for the time at which the attempt of an interrupted handler may end, or undefined if it may end now. With
   * `assumesBranches`, a job that is returned between stages also waits briefly if its stages have not overlapped. The test helpers
   * omit it, because a leftover promise would slow down each of their interruptions.
   */
  afterInterruption(assumesBranches: boolean): Promise<void> | undefined {
    const stages = this.afterStages();
    if (!this.hasBranches && !(assumesBranches && this.isReturned)) return stages;
    const cleanup = (): Promise<void> | undefined => this.cleanup.finished(this.hasBranches);
    return stages ? stages.then(cleanup) : cleanup();
  }

  /** Makes `end` wait for the other branches of a handler that has thrown. */
  awaitBranchesAtEnd(graceMs: number): void {
    if (!this.hasBranches && !this.owner.isResumable) return;
    this.endWaitMs = briefWaitMs(graceMs);
    this.cleanup.observe();
  }

  /** Warns of the saved stages that the completed handler has not called. */
  reportUnused(jobId: string): void {
    const saved = [...this.checkpoint.inherited.keys()];
    // A stage is saved after those that are nested in it, and skipping it skips them too.
    const lastSkipped = saved.map((name) => this.used.has(name)).lastIndexOf(true);
    const names = saved.filter((name, i) => !this.used.has(name) && !(i < lastSkipped && this.checkpoint.nested.has(name)));
    if (names.length === 0) return;
    const exceptions = 'this is expected for a stage whose item is no longer in its loop';
    this.owner.warn(`job ${jobId} has completed without using the saved ${listed(names)}; if a stage was renamed, its work has run twice; ${exceptions}`);
  }

  /** Prevents further stages. Returns a promise for the end of the running ones, or undefined if there are none. */
  finish(): Promise<void> | undefined {
    this.isFinishing = true;
    return this.running.size > 0 ? this.idle() : undefined;
  }

  /** Implements both forms of `TaskContext.stage`. */
  stage(name: string, second: unknown, third?: unknown): Promise<unknown> {
    const [options, body] = (third === undefined ? [{}, second] : [second, third]) as [StageOptions<unknown>, unknown];
    let end!: (error: unknown) => void;
    const call: Promise<unknown> = new Promise((resolve, reject) => {
      this.hasBranches ||= this.calls.size > 0 && !this.isNested;
      this.calls.add((end = reject));
      this.runStage(name, options, body).then(resolve, reject);
    })
      .catch(async (error: unknown) => {
        const { stop } = this;
        if (!stop) throw error;
        this.interruption = stop;
        call.catch(() => undefined); // The handler may have left before it awaits this call.
        await nextIteration(); // A handler that repeats the call in a loop must not block the other jobs.
        // A library converts the abort of the signal to its own error, which the handler would treat as a failure.
        throw stop.cause === 'shutdown' || stop.cause === 'lost' ? stop : error;
      })
      .finally(() => this.calls.delete(end));
    return call;
  }

  private saveNow(value: unknown): Promise<void> {
    const what = 'the saved value';
    try {
      const json = this.encode(value, what, this.owner.isStrict);
      const commit = (): Promise<void> => this.checkpoint.saveValue(json, what);
      return this.checkBeforeSave()?.then(commit) ?? commit();
    } catch (error) {
      return Promise.reject(asCheckpointError(error) as Error);
    }
  }

  /** Throws if an unfinished stage must not start, or returns a promise that replaces the stage. */
  private beforeStage(name: string): Promise<never> | undefined {
    if (this.held && !this.isNested) return this.held;
    this.throwIfClosed(name);
    if (this.isNested || !(this.imitatesDrain || this.owner.wantsReturn())) return undefined;
    if (this.running.size === 0) this.returnJob();
    // A running stage may depend on a held one, and only the drain timeout ends that wait.
    if (this.imitatesDrain || this.owner.isShuttingDown()) this.held = this.idle().then(() => this.returnJob());
    return this.held;
  }

  /** Throws if a request to stop or the end of the handler prevents a stage. */
  private throwIfClosed(name: string): void {
    this.owner.throwIfStopped();
    // A running stage may wait for a nested one, so that must start.
    if (this.isFinishing && !this.isNested) throw new CheckpointError(`the stage "${name}" cannot start after its handler has thrown`, 'FAILED_PRECONDITION');
    if (this.checkpoint.closedBy) throw this.checkpoint.closedBy();
  }

  /** This is true if the caller is inside a running stage. */
  private get isNested(): boolean {
    return this.running.size > 0 && current.getStore()?.stage !== undefined;
  }

  private async runStage(name: string, options: StageOptions<unknown>, body: unknown): Promise<unknown> {
    this.checkName(name);
    if (typeof body !== 'function') throw new TypeError(`the last argument of the stage "${name}" must be a function, such as () => work()`);
    checkOptions('a stage', options, ['result']);
    checkSchema(options.result, `the option result of the stage "${name}"`);
    const what = `the result of the stage "${name}"`;
    const json = this.checkpoint.inherited.get(name);
    if (json !== undefined) {
      this.used.add(name);
      return this.read(json, options.result, what).catch((error: unknown) => {
        const thrown = asCheckpointError(error);
        throw error instanceof UnknownMember ? Object.assign(thrown as Error, { cause: error }) : thrown;
      });
    }

    const held = this.beforeStage(name);
    if (held) return held;
    if (this.stageCount >= STAGES_MAX) {
      throw new InvalidStage(`the stage "${name}" exceeds the limit of ${STAGES_MAX} stages; use save() with a cursor instead`);
    }
    const nested = this.isNested;
    this.used.add(name);
    this.stageCount++;
    this.running.add(name);
    const store = current.getStore();
    let result: unknown;
    try {
      // Another attempt may already have run the stage. A save finds that out.
      if (this.owner.mayBeLost()) await this.checkpoint.confirm(what);
      const stopTiming = this.owner.timeStage?.(name);
      watchDrivers();
      const user: User = new Set();
      const stages = [...(store?.stages ?? []), user];
      const stage = { name, hasRead: store?.stage?.hasRead === true };
      let given: unknown, durationMs: number | undefined;
      try {
        given = await current.run(store && { ...store, stage, stages }, body as () => unknown);
      } finally {
        durationMs = stopTiming?.();
      }
      const check = this.rejectChanges(user, InvalidStage, `the stage "${name}"`, 'commit inside the stage, and open no transaction around it');
      if (check) await check;
      result = await this.finishStage(name, given, options.result, what, { duration_ms: durationMs, nested });
    } catch (error) {
      this.used.delete(name);
      this.stageCount--;
      throw error;
    } finally {
      this.running.delete(name);
      if (this.running.size === 0) this.wakeIdle();
    }
    this.imitatesDrain ||= this.owner.interruptsAfter(name);
    return result;
  }

  private idle(): Promise<void> {
    return new Promise((resolve) => this.onIdle.push(resolve));
  }

  /** Ends the waits of `idle`. The handler sees the end of its stage before they do. */
  private wakeIdle(): void {
    for (const wake of this.onIdle.splice(0)) setImmediate(wake);
  }

  /** Returns the job unless that has happened, and then throws Stopped. */
  private returnJob(): never {
    if (!this.isReturned) {
      this.owner.throwIfStopped();
      if (this.checkpoint.closedBy) throw this.checkpoint.closedBy();
      this.isReturned = true;
      this.close(new Stopped('shutdown'));
      this.owner.returnJob();
    }
    throw new Stopped('shutdown');
  }

  private checkName(name: unknown): void {
    // The API cannot represent an unpaired surrogate.
    if (typeof name !== 'string' || !/^[^\p{Cc}\p{Cs}]+$/u.test(name) || Buffer.byteLength(name) > NAME_BYTES_MAX) {
      const shown = typeof name === 'string' ? JSON.stringify(name.slice(0, NAME_BYTES_MAX)) : `of the type ${typeof name}`;
      const rule = `use a string with 1 to ${NAME_BYTES_MAX} bytes of valid Unicode and no control characters`;
      throw new InvalidStage(`the stage name ${shown} is invalid; ${rule}`);
    }
    if (this.used.has(name)) {
      throw new InvalidStage(`the stage name "${name}" is used twice in one attempt; give each stage its own name, and in a loop, add the id of the item`);
    }
  }

  /** Saves the result of a stage's function, and returns it as a later attempt would receive it. */
  private async finishStage(name: string, given: unknown, schema: Schema | undefined, what: string, details: Details): Promise<unknown> {
    // Like a handler, a function that was asked to stop may have returned a partial result.
    this.owner.throwIfStopped();
    const { isStrict } = this.owner;
    try {
      const json = this.encode(schema ? await sendable(schema, given, { what, task: this.task, isStrict }) : given, what, isStrict && !schema);
      const result = schema ? await this.read(json, schema, what) : decode(json);
      if (schema) this.owner.throwIfStopped(); // A handler that has seen a stop meanwhile may be undoing this stage.
      await this.checkpoint.saveStage(name, json, details, what);
      return result;
    } catch (error) {
      throw asCheckpointError(error, InvalidStage);
    }
  }

  private async read(json: string, schema: Schema | undefined, what: string): Promise<unknown> {
    return schema ? await received(schema, json, what, this.owner.isStrict) : decode(json);
  }

  private encode(value: unknown, what: string, isExact: boolean): string {
    const json = encode(value, what);
    rejectHandles(value, json, what);
    if (isTooDeep(json)) throw new CheckpointError(`${what} is nested more than ${DEPTH_MAX} levels deep; save a flatter value`);
    if (isExact) checkExact(value, what);
    const lost = lostCollection(value, json);
    if (lost) warnOnce(`in task ${this.task}, ${what} has a ${lost}, which becomes {}; use an array instead`, `${this.task} checkpoint`);
    return json;
  }

  /** Throws if the value must not be saved now, or returns a promise that delays the save. */
  private checkBeforeSave(): Promise<void> | undefined {
    watchDrivers();
    const own = this.rejectChanges(undefined, CheckpointError, 'the value', 'save after the commit');
    if (!own && !this.lastCheck) return undefined;
    const all = Promise.allSettled([this.lastCheck, own]).then(() => own);
    const check: Promise<void> = all.finally(() => {
      // The save is sent a few microtasks later.
      setImmediate(() => this.lastCheck === check && (this.lastCheck = undefined));
    });
    return (this.lastCheck = check);
  }

  private rejectChanges(user: User | undefined, Type: typeof CheckpointError, what: string, remedy: string): Promise<void> | undefined {
    const decide = (hasChanges: boolean): undefined => {
      if (!hasChanges || this.hasReportedTransaction) return;
      this.owner.throwIfStopped();
      const message = `cannot save ${what}: a database transaction has uncommitted changes, which a deployment or failure would roll back; ${remedy}`;
      if (!this.owner.allowsTransactions) throw new Type(message);
      this.hasReportedTransaction = true;
      this.owner.warn(`unless the test has opened the transaction, a worker ${message}`);
    };
    const found = hasUncommittedChanges(!user && !this.owner.allowsTransactions, user);
    if (typeof found !== 'boolean') return found.then(decide);
    decide(found);
    return undefined;
  }

  private afterStages(): Promise<void> | undefined {
    if (this.isOverdue) return undefined;
    if (this.held && !this.isReturned && !this.stop) return this.held.catch(() => undefined);
    return this.stop && this.running.size > 0 ? current.run(undefined, this.idle.bind(this)) : undefined;
  }

  /** This is the request to stop that the attempt has received, if any. */
  private get stop(): Stopped | undefined {
    try {
      this.owner.throwIfStopped();
    } catch (reason) {
      if (reason instanceof Stopped) return reason;
    }
    return undefined;
  }
}
