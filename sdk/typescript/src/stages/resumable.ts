// The checkpoint of a resumable task, for which an interruption is an exception.
//
// During a drain, the call of an unfinished stage throws Stopped, and the job is returned when the handler has ended. If other
// stages are running at a shutdown, the call is first *held* until they are saved. An immediate exception would make the handler
// release resources that those stages are using. From the first held call on, the job cannot complete.
import { setImmediate as nextIteration } from 'node:timers/promises';
import type { Context, StageOptions } from '../common/context';
import { current } from '../common/current';
import { CheckpointError, InvalidStage, Stopped } from '../common/errors';
import { SHORT_GRACE_MS, TIMER_MS_MAX } from '../common/time';
import { AttemptCheckpoint, type CheckpointOwner } from './checkpoint';
import { Cleanup } from './cleanup';
import { hasUncommittedChanges, type User, watchDrivers } from './open-transactions';

const NAMES_SHOWN = 10;

export interface ResumableOwner extends CheckpointOwner {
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

export class ResumableCheckpoint extends AttemptCheckpoint {
  /** This is true once a test has started a drain during the attempt. */
  imitatesDrain = false;
  declare protected readonly owner: ResumableOwner;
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
  private cleanup: Cleanup | undefined;
  /** It is set while a save waits for the check of its transactions. Later saves must not overtake that one. */
  private lastCheck: Promise<void> | undefined;
  private hasReportedTransaction = false;

  override close(error: Error): void {
    super.close(error);
    if (!(error instanceof Stopped)) this.cleanup?.end(); // The attempt has ended.
  }

  override save(value: unknown): Promise<void> {
    if (!this.interruption && (!this.held || this.isNested)) return super.save(value);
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
  onShutdown(context: Context, graceMs: number): void {
    const shortGraceMs = Math.min(graceMs, SHORT_GRACE_MS);
    this.cleanup ??= new Cleanup(context, this.isReturned ? Math.min(graceMs / 2, TIMER_MS_MAX) : shortGraceMs * 0.75);
    if (this.running.size === 0) return;
    const remedy = 'make the timeout longer than the longest stage';
    this.owner.warn(`the drain timeout has stopped ${listed([...this.running])} of job ${context.jobId}, whose work will be repeated; ${remedy}`);
    setTimeout(() => {
      this.isOverdue = true;
      for (const reject of this.calls) reject(new Stopped('shutdown'));
      this.wakeIdle();
    }, shortGraceMs / 2).unref();
  }

  /** Returns a promise for the time at which the attempt of an interrupted handler may end, or undefined if it may end now. */
  afterInterruption(): Promise<void> | undefined {
    const stages = this.afterStages();
    if (!this.hasBranches) return stages;
    return stages ? stages.then(() => this.cleanup?.finished()) : this.cleanup?.finished();
  }

  /** Warns of the saved stages that the completed handler has not called. */
  reportUnused(jobId: string): void {
    const saved = [...this.inherited.keys()];
    // A stage is saved after those that are nested in it, and skipping it skips them too.
    const lastSkipped = saved.map((name) => this.used.has(name)).lastIndexOf(true);
    const names = saved.filter((name, i) => !this.used.has(name) && !(i < lastSkipped && this.nested.has(name)));
    if (names.length === 0) return;
    const exceptions = 'this is expected for a stage whose item is no longer in its loop';
    this.owner.warn(`job ${jobId} has completed without using the saved ${listed(names)}; if a stage was renamed, its work has run twice; ${exceptions}`);
  }

  protected callStage(name: string, options: StageOptions<unknown>, body: unknown): Promise<unknown> {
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

  protected beforeStage(name: string): Promise<never> | undefined {
    if (this.held && !this.isNested) return this.held;
    this.throwIfClosed(name);
    if (this.isNested || !(this.imitatesDrain || this.owner.wantsReturn(true))) return undefined;
    if (this.running.size === 0) this.returnJob(true);
    // A running stage may depend on a held one, and only the drain timeout ends that wait.
    if (this.imitatesDrain || this.owner.isShuttingDown()) this.held = this.idle().then(() => this.returnJob(true));
    return this.held;
  }

  protected afterStage(name: string): void {
    this.imitatesDrain ||= this.owner.interruptsAfter(name);
  }

  protected override watchStage(): User {
    watchDrivers();
    return new Set();
  }

  protected override checkStage(name: string, user: User): Promise<void> | undefined {
    return this.rejectChanges(user, InvalidStage, `the stage "${name}"`, 'commit inside the stage, and open no transaction around it');
  }

  protected override beforeSave(): Promise<void> | undefined {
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
